//! Reads the columns that an `ALTER TABLE` renames or drops. The dictionary shows only the result,
//! in which a rename looks like a drop and an addition.

use super::ddl_words::{Word, words};

/// The effect of a statement on the identity of columns.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum ColumnEdit {
    /// The statement renames and drops nothing.
    #[default]
    None,
    Rename {
        from: String,
        to: String,
    },
    /// These columns are dropped or set unused.
    Drop(Vec<String>),
    /// Columns become visible or invisible, which changes their order.
    Reorder,
}

impl ColumnEdit {
    pub(crate) fn read(sql: &str) -> Self {
        let all: Vec<Word> = words(sql).collect();
        let name = |word: &Word| word.clone().into_name()?.pop();
        let mut dropped = Vec::new();
        for start in 0..all.len() {
            match &all[start..] {
                [verb, column, from, _, to, ..] if verb.is("RENAME") && column.is("COLUMN") => {
                    let names = name(from).zip(name(to));
                    return names.map_or(Self::None, |(from, to)| Self::Rename { from, to });
                }
                [verb, column, one, ..]
                    if verb.is_any(&["DROP", "UNUSED"]) && column.is("COLUMN") =>
                {
                    dropped.extend(name(one));
                }
                [verb, Word::Open, list @ ..] if verb.is_any(&["DROP", "UNUSED"]) => {
                    dropped.extend(list.iter().map_while(name));
                }
                _ => {}
            }
        }

        if !dropped.is_empty() {
            Self::Drop(dropped)
        } else if all.iter().any(|word| word.is_any(&["VISIBLE", "INVISIBLE"])) {
            Self::Reorder
        } else {
            Self::None
        }
    }

    /// Returns true if the DDL statement drops or renames the column named `column`.
    pub(crate) fn frees(&self, column: &str) -> bool {
        match self {
            Self::Rename { from, .. } => from == column,
            Self::Drop(dropped) => dropped.iter().any(|name| name == column),
            Self::None | Self::Reorder => false,
        }
    }
}

//! Replaces the positions and stored bytes in a statement with names and literals.

use std::collections::BTreeMap;

use super::stored_value;
use crate::schema::is_system_column;
use crate::statement::{Literal, Quoting, read_row};
use crate::{ColumnLayout, TableStorage, Verb};

/// A table's columns by their stored positions.
#[derive(Debug)]
pub(super) struct ColumnPositions {
    storage: TableStorage,
    columns: BTreeMap<String, ColumnLayout>,
    /// The columns that are NULL unless an insert has them. Oracle stores no trailing NULL.
    optional: Vec<String>,
}

impl ColumnPositions {
    /// `known` are the columns of the stored version with which the rows are delivered.
    pub(super) fn new(
        storage: TableStorage,
        present: Vec<ColumnLayout>,
        known: &[ColumnLayout],
    ) -> Self {
        let optional =
            known.iter().filter(|it| it.is_nullable && !it.has_pieces() && present.contains(it));
        let optional = optional.map(|it| it.name.clone()).collect();
        let columns = present.into_iter().map(|it| (it.name.clone(), it)).collect();

        Self { storage, columns, optional }
    }

    /// Returns `None` unless every value can be read.
    pub(super) fn rewrite(&self, sql: &str) -> Option<String> {
        let mut row = read_row(sql, Quoting::Strict).ok()?;
        for (label, value) in row.before.iter_mut().chain(&mut row.after) {
            let position = label.strip_prefix("COL ")?.parse().ok()?;
            let name = self.storage.positions.get(&position)?;
            *value = self.literal(name, value)?;
            *label = name.clone().into();
        }

        if row.verb == Verb::Insert {
            for name in &self.optional {
                if row.after.iter().all(|(given, _)| given != name) {
                    row.after.push((name.clone().into(), Literal::Null));
                }
            }
        }
        Some(row.to_sql())
    }

    fn literal(&self, name: &str, stored: &Literal<'_>) -> Option<Literal<'static>> {
        match (self.columns.get(name), stored) {
            // An unused column may hold the values of an excluded one.
            (None, _) if is_system_column(name) => Some(Literal::Unsupported),
            // In a required column, NULL stands for a default that only the dictionary has.
            (Some(column), Literal::Null) if column.is_nullable => Some(Literal::Null),
            (Some(column), Literal::Raw(hex)) => {
                let bytes = base16ct::mixed::decode_vec(hex.as_bytes()).ok()?;
                stored_value::literal(column, &bytes, &self.storage)
            }
            _ => None,
        }
    }
}

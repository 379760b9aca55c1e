//! Recognizes an index or constraint that somebody has replaced with another of the same name. No I/O.
//!
//! An OID cannot tell that: MySQL has none, and PostgreSQL assigns a new one when a column's type changes.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::definitions::model::{DefinedTable, IndexOrConstraint, ObjectKind};
use crate::definitions::text::mentions;

/// An index or constraint as the target has printed it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(in crate::definitions) struct PrintedObject {
    /// The digest of the definition.
    text: String,
    /// The digest of each column that it uses. A migration of one of them can change the text.
    columns: Vec<String>,
}

impl PrintedObject {
    pub(super) fn of(table: &DefinedTable, object: &IndexOrConstraint) -> Self {
        let is_used = |name: &String| {
            object.columns.contains(name)
                || object.columns.is_empty() && mentions(&object.definition, name)
        };
        let columns = table.columns.iter().zip(column_digests(table));
        let used = columns.filter(|(column, _)| is_used(&column.name)).map(|(_, digest)| digest);
        Self { text: text_digest(object), columns: used.collect() }
    }

    /// Returns true if `object` has another definition, and no migration of `table` explains that.
    pub(super) fn is_replaced_by(&self, table: &DefinedTable, object: &IndexOrConstraint) -> bool {
        if self.text == text_digest(object) {
            return false;
        }
        let columns = column_digests(table);
        self.columns.iter().all(|column| columns.contains(column))
    }
}

fn digest(text: &str) -> String {
    base16ct::lower::encode_string(&Sha256::digest(without_schemas(text))[..6])
}

fn text_digest(object: &IndexOrConstraint) -> String {
    match object.kind {
        // The definition also names the parent, which the sink can rename.
        ObjectKind::ForeignKey => digest(&(object.columns.join(",") + &object.actions)),
        _ => digest(object.definition.trim_end_matches(" NOT VALID")),
    }
}

/// Digests the position, the name and the type of each column. The position reveals swapped names.
fn column_digests(table: &DefinedTable) -> Vec<String> {
    let columns = table.columns.iter().enumerate();
    columns
        .map(|(at, it)| digest(&format!("{at} {} {}{}", it.name, it.declared, it.collation)))
        .collect()
}

/// Removes the qualifiers of names, which PostgreSQL prints or omits by the session's `search_path`.
fn without_schemas(text: &str) -> String {
    let mut result = String::new();
    for piece in text.split_inclusive('.') {
        let start = match piece.strip_suffix('.') {
            None => piece,
            Some(before) => match before.strip_suffix('"') {
                Some(quoted) => quoted.rsplit_once('"').map_or("", |(start, _)| start),
                None => {
                    let start =
                        before.trim_end_matches(|it: char| it.is_alphanumeric() || it == '_');
                    let is_number =
                        before[start.len()..].starts_with(|it: char| it.is_ascii_digit());
                    if is_number { piece } else { start }
                }
            },
        };
        result.push_str(start);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::model::DefinedColumn;

    fn table(columns: &str) -> DefinedTable {
        let column = |text: &str| {
            let (name, declared) = text.split_once(' ').unwrap();
            DefinedColumn {
                name: name.into(),
                declared: declared.into(),
                ..DefinedColumn::default()
            }
        };
        DefinedTable {
            columns: columns.split(", ").map(column).collect(),
            ..DefinedTable::default()
        }
    }

    fn check(definition: &str) -> IndexOrConstraint {
        IndexOrConstraint { definition: definition.into(), ..IndexOrConstraint::default() }
    }

    #[test]
    fn only_a_change_that_no_migration_explains_is_a_replacement() {
        let printed = PrintedObject::of(&table("a int, b int"), &check("(s1.f(a) > 1.5)"));
        for (columns, definition, expected) in [
            ("a int, b int", "(f(a) > 1.5)", false),
            ("a int, b int", "(\"My schema\".f(a) > 1.5) NOT VALID", false),
            ("c int, b int", "(f(c) > 1.5)", false),
            ("b int, a int", "(f(b) > 1.5)", false),
            ("a text, b int", "(f((a)::int) > 1.5)", false),
            ("a int, b int", "(f(a) > 2.5)", true),
            ("a int, b text, c int", "(f(b) > 1.5)", true),
        ] {
            let is_replaced = printed.is_replaced_by(&table(columns), &check(definition));
            assert_eq!(is_replaced, expected, "{columns}: {definition}");
        }
    }
}

//! Builds the SQL condition that selects many rows by their keys, at a bounded cost for each row.
//!
//! A server searches an `IN` list by bisection or hashing. It evaluates an `OR` list from its start
//! for every row, even if an index has found the row, so such a list must be short.

use super::{Column, join};
use crate::shared::types::{Engine, SqlType};

/// The most keys in one condition. MariaDB turns a list of 1,000 values into a subquery, and MySQL
/// ignores the index if the ranges need too much memory.
pub(crate) const MAX_KEYS: usize = 500;

/// The most keys in an `OR` list for which an index exists.
const MAX_ALTERNATIVES: usize = 100;

/// A column of a key.
pub(super) struct KeyListColumn {
    /// The quoted name, with the table's alias if it has one.
    name: String,
    /// Whether `IN` compares the column's values exactly as `=` does.
    is_listable: bool,
}

impl KeyListColumn {
    pub(super) fn new(engine: Engine, name: String, column: Option<&Column>) -> Self {
        // MySQL's IN does not support JSON, and converts times and bits by rules of its own.
        let is_plain = |column: &Column| {
            matches!(
                column.kind,
                SqlType::Integer(_)
                    | SqlType::Decimal(_)
                    | SqlType::Text(_)
                    | SqlType::Binary(_)
                    | SqlType::Uuid
            )
        };
        Self { name, is_listable: engine == Engine::Postgres || column.is_some_and(is_plain) }
    }
}

/// The columns by which a statement finds its rows.
pub(super) struct KeyList {
    pub(super) engine: Engine,
    pub(super) columns: Vec<KeyListColumn>,
    /// Whether the columns are known to have an index.
    pub(super) is_indexed: bool,
}

impl KeyList {
    /// Returns the number of keys from which a statement should be split.
    pub(super) fn capacity(&self) -> usize {
        if self.is_indexed && self.sole_column().is_none() { MAX_ALTERNATIVES } else { MAX_KEYS }
    }

    /// Returns the condition that a row has one of `keys`, each of which has an SQL literal for
    /// every column.
    pub(super) fn condition(&self, keys: &[Vec<String>]) -> String {
        if let Some(column) = self.sole_column() {
            return format!("({})", in_list(column, 0, keys));
        }

        if self.engine == Engine::Postgres {
            let names = join(&self.columns, ", ", |column| column.name.clone());
            let rows = join(keys, ", ", |key| format!("({})", key.join(", ")));
            return format!("(({names}) IN (VALUES {rows}))");
        }

        // MySQL's IN on rows would not convert a literal to the column's character set.
        let alternatives = join(keys, " OR ", |key| {
            let pairs = self.columns.iter().zip(key);
            join(pairs, " AND ", |(column, value)| format!("{} = {value}", column.name))
        });
        if self.is_indexed || !self.columns.iter().any(|column| column.is_listable) {
            return format!("({alternatives})");
        }

        // In a table scan, the IN lists reject most rows before the OR list. IF hides them from the
        // optimizer, which would build a range for every combination of their values.
        let listable = self.columns.iter().enumerate().filter(|(_, column)| column.is_listable);
        let lists = join(listable, " AND ", |(at, column)| in_list(column, at, keys));
        format!("(IF({lists}, 1, 0) AND ({alternatives}))")
    }

    fn sole_column(&self) -> Option<&KeyListColumn> {
        match &self.columns[..] {
            [column] if column.is_listable => Some(column),
            _ => None,
        }
    }
}

/// Returns the condition that `column` has the value at index `at` of one of `keys`.
fn in_list(column: &KeyListColumn, at: usize, keys: &[Vec<String>]) -> String {
    let values = keys.iter().filter_map(|key| key.get(at));
    format!("{} IN ({})", column.name, join(values, ", ", String::clone))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALTERNATIVES: &str = "a = 1 AND b = 2 OR a = 3 AND b = 4";

    fn plan(engine: Engine, listable: &[bool], is_indexed: bool) -> (String, usize) {
        let mut columns = Vec::new();
        for (name, is_listable) in ["a", "b"].into_iter().zip(listable) {
            columns.push(KeyListColumn { name: name.to_owned(), is_listable: *is_listable });
        }

        let list = KeyList { engine, columns, is_indexed };
        let keys = [["1", "2"], ["3", "4"]].map(|key| key.map(String::from).to_vec());
        (list.condition(&keys), list.capacity())
    }

    #[test]
    fn a_long_key_list_is_never_searched_from_its_start() {
        let single = "(a IN (1, 3))".to_owned();
        assert_eq!(plan(Engine::MySql, &[true], true), (single, MAX_KEYS));

        let unlistable = "(a = 1 OR a = 3)".to_owned();
        assert_eq!(plan(Engine::MySql, &[false], true), (unlistable, MAX_ALTERNATIVES));

        let indexed = format!("({ALTERNATIVES})");
        assert_eq!(plan(Engine::MySql, &[true, true], true), (indexed, MAX_ALTERNATIVES));

        let scanned = format!("(IF(a IN (1, 3), 1, 0) AND ({ALTERNATIVES}))");
        assert_eq!(plan(Engine::MySql, &[true, false], false), (scanned, MAX_KEYS));

        let joined = "((a, b) IN (VALUES (1, 2), (3, 4)))".to_owned();
        assert_eq!(plan(Engine::Postgres, &[true, true], false), (joined, MAX_KEYS));
    }
}

//! The order in which a snapshot reads a table's rows, and SQL conditions on it.

use highwater_database::standard_literal;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::quoted;

/// The text of each key column of a row, by column name.
pub(crate) type Key = BTreeMap<String, String>;

/// One column of a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct KeyColumn {
    pub(crate) name: String,
    /// The type under its domains, as SQL.
    pub(crate) base_type: String,
    /// The collation, as SQL.
    pub(crate) collation: Option<String>,
}

/// The columns of a key, in the order of its index.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeyOrder(pub(crate) Vec<KeyColumn>);

impl KeyOrder {
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|column| column.name.as_str())
    }

    /// Returns true if `key` has exactly these columns.
    pub(crate) fn fits(&self, key: &Key) -> bool {
        key.len() == self.0.len() && self.names().all(|name| key.contains_key(name))
    }

    /// Returns a key as an SQL row value.
    pub(crate) fn values(&self, key: &Key) -> String {
        self.row(|column| {
            let text = standard_literal(key.get(&column.name).map_or("", String::as_str));
            let collation = column.collation.as_ref().map(|it| format!(" COLLATE {it}"));
            format!("{text}::{}{}", column.base_type, collation.unwrap_or_default())
        })
    }

    /// Returns the condition for the rows after one key and up to another. `None` is unbounded.
    pub(crate) fn range(&self, after: Option<&Key>, through: Option<&Key>) -> String {
        let bound = |operator, key: Option<&Key>| match key {
            Some(key) => format!("{} {operator} {}", self.columns(), self.values(key)),
            None => "true".to_owned(),
        };
        format!("{} AND {}", bound(">", after), bound("<=", through))
    }

    /// Returns the condition for the rows with any of these keys.
    pub(crate) fn any_of(&self, keys: &[Key]) -> String {
        let keys = keys.iter().filter(|key| self.fits(key));
        let tests = keys.map(|key| format!(" OR {} = {}", self.columns(), self.values(key)));
        format!("(false{})", tests.collect::<String>())
    }

    /// Compares two keys. Returns `None` if only the server knows the order of their types.
    pub(crate) fn compare(&self, first: &Key, second: &Key) -> Option<Ordering> {
        for column in &self.0 {
            let (first, second) = (first.get(&column.name)?, second.get(&column.name)?);
            let ordering = match column.base_type.as_str() {
                _ if first == second => Ordering::Equal,
                "smallint" | "integer" | "bigint" => {
                    first.parse::<i64>().ok()?.cmp(&second.parse().ok()?)
                }
                "uuid" => first.cmp(second),
                _ => return None,
            };
            if ordering.is_ne() {
                return Some(ordering);
            }
        }
        Some(Ordering::Equal)
    }

    /// Returns the key's columns as an SQL row value. They are cast because a domain over an enum
    /// has no comparison operators of its own.
    fn columns(&self) -> String {
        self.row(|column| format!("{}::{}", quoted(&column.name), column.base_type))
    }

    fn row(&self, item: impl Fn(&KeyColumn) -> String) -> String {
        format!("({})", self.0.iter().map(item).collect::<Vec<_>>().join(", "))
    }
}

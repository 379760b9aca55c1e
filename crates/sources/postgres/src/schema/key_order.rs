//! The key by which a snapshot sorts a table's rows, and the SQL conditions that select ranges of
//! that key.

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
    /// The SQL name of the column's type, with any domain resolved to its base type.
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

    /// Returns the SQL condition for keys greater than `after` and at most `through`. A bound that
    /// is `None` is omitted.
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

    /// Compares two keys without querying the server. Returns `None` if the connector does not know
    /// how a key column's type sorts.
    pub(crate) fn compare(&self, first: &Key, second: &Key) -> Option<Ordering> {
        for column in &self.0 {
            let first = first.get(&column.name)?;
            let second = second.get(&column.name)?;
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

    /// Returns the key's columns as an SQL row value. Each column is cast to its base type, because
    /// a domain over an enum has no comparison operators.
    fn columns(&self) -> String {
        self.row(|column| format!("{}::{}", quoted(&column.name), column.base_type))
    }

    fn row(&self, item: impl Fn(&KeyColumn) -> String) -> String {
        format!("({})", self.0.iter().map(item).collect::<Vec<_>>().join(", "))
    }
}

//! `message_key`: the columns whose values decide the order of a table's events, and their Kafka key.
//!
//! [`MessageKeys`] is the setting. An *entry* of it has one table's name, which may omit the
//! schema, and that table's key columns. [`OrderColumns`] is an entry after the destination's
//! renames and exclusions.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use highwater_connector::{
    Column, Config, ConfigKey, Importance, KeyType, Problem, TableDescription, keys, name_parts,
    nearest,
};

use super::simple::SimpleTable;
use crate::decode::{ChangeEvent, Operation};
use crate::rules::Lineage;
use crate::rules::names::is_name_of;
use crate::rules::shape::TableShape;
use crate::schema::{is_excluded, may_be_left_out};

/// The sink setting that has the JSON of [`MessageKeys`].
pub const MESSAGE_KEY: &str = "message.key";

/// The definition of the setting.
pub const MESSAGE_KEY_KEYS: &[ConfigKey] = {
    use Importance::Medium;
    use KeyType::String;
    &keys! {
        /// The columns that order each table's events instead of its primary key, as a JSON object such as
        /// `{"order_lines": ["order_id"]}`. A pipeline file sets it from message_key.
        MESSAGE_KEY: String, Some(""), Medium;
    }
};

/// The reason why a message key does not fit a table version.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MessageKeyError {
    /// The table has no such column, and never had one.
    #[error("message_key names the column {column}, which {table} does not have")]
    UnknownColumn {
        /// The table's qualified name.
        table: String,
        /// The name in the setting.
        column: String,
        /// The most similar name in the table.
        nearest: Option<String>,
    },
    /// The source or the destination leaves the column out.
    #[error("message_key names the column {column} of {table}, which is excluded")]
    Excluded {
        /// The table's qualified name.
        table: String,
        /// The column's name in the source.
        column: String,
    },
}

impl MessageKeyError {
    /// Returns the error for a column that is left out.
    pub fn excluded(table: &TableDescription, column: &Column) -> Self {
        Self::Excluded { table: table.table.clone(), column: column.name.clone() }
    }

    /// Returns the change that ends the error.
    pub fn remedy(&self) -> String {
        match self {
            Self::UnknownColumn { nearest: Some(name), .. } => format!("did you mean {name}?"),
            Self::UnknownColumn { .. } => {
                "name other columns in message_key, as the source spells them".to_owned()
            }
            Self::Excluded { .. } => {
                "name other columns in message_key, or send this one with the mask hash".to_owned()
            }
        }
    }
}

/// The key columns of each table, by the source's names. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MessageKeys(pub BTreeMap<String, Vec<String>>);

impl MessageKeys {
    /// Parses the value of [`MESSAGE_KEY`], which may be empty.
    ///
    /// # Errors
    /// If it is not an object of lists, or a list is empty or repeats a name. The text continues a sentence
    /// about the setting.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let tables: BTreeMap<String, Vec<String>> = serde_json::from_str(text).map_err(|_| {
            r#"must list the columns of each table, as in {"order_lines": ["order_id"]}"#.to_owned()
        })?;

        for (table, columns) in &tables {
            if name_parts(table).iter().any(String::is_empty) || table.contains('*') {
                return Err("must name each table, without a pattern".to_owned());
            }
            if columns.is_empty() || columns.iter().any(String::is_empty) {
                return Err(format!("has no column for {table}"));
            }
            if let Some(at) = (1..columns.len()).find(|at| columns[..*at].contains(&columns[*at])) {
                return Err(format!("repeats the column {} of {table}", columns[at]));
            }
        }
        Ok(Self(tables))
    }

    /// Reads the setting.
    ///
    /// # Errors
    /// As for [`Self::parse`].
    pub fn read(config: &Config) -> Result<Self, Problem> {
        Self::parse(config.text(MESSAGE_KEY)).map_err(|why| Problem::new(MESSAGE_KEY, why))
    }

    /// Returns the value of [`MESSAGE_KEY`].
    pub fn to_setting(&self) -> String {
        // The worker would take `${` in a name for a reference to a secret.
        serde_json::to_string(&self.0).unwrap_or_default().replace("${", r"\u0024{")
    }

    /// Returns true if no table has a message key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the entry that applies to a table with this present name and these other names: those of its
    /// partitioned parents, and earlier ones. The present name prevails, and so does a qualified entry.
    pub fn entry<'a>(
        &self,
        table: &str,
        other_names: impl IntoIterator<Item = &'a String>,
    ) -> Option<(&String, &Vec<String>)> {
        self.entry_named(table)
            .or_else(|| other_names.into_iter().find_map(|name| self.entry_named(name)))
    }

    fn entry_named(&self, table: &str) -> Option<(&String, &Vec<String>)> {
        let entries = self.0.iter().filter(|(written, _)| is_name_of(written, table));
        // The name with the most parts wins, and among those the one in the table's own case.
        entries.max_by_key(|(written, _)| {
            (name_parts(written).len(), table.ends_with(written.as_str()))
        })
    }

    /// Returns the key's columns in a table version of the source, in the key's order. Renamed tables and
    /// columns keep their entry. The list is empty for a table without one.
    ///
    /// # Errors
    /// If the version lacks a column, or the source excludes it.
    pub fn columns<'a>(
        &self,
        lineage: &Lineage,
        table: &'a TableDescription,
    ) -> Result<Vec<&'a Column>, MessageKeyError> {
        // A partition that is published under its root's name is described without columns.
        if self.is_empty() || table.columns.is_empty() {
            return Ok(Vec::new());
        }
        let ancestry = lineage.ancestry(table);
        let Some((_, names)) = self.entry(&table.table, &ancestry.all_names) else {
            return Ok(Vec::new());
        };

        let mut columns = Vec::with_capacity(names.len());
        for name in names {
            // `ancestry.columns` has the other names of each column, in the order of the columns.
            let present = table.columns.iter().position(|it| it.name == *name);
            let renamed = ancestry.columns.iter().position(|column| {
                column.former.iter().chain(&column.later).any(|other| other == name)
            });
            let in_any_case =
                table.columns.iter().position(|it| it.name.eq_ignore_ascii_case(name));

            let column = present.or(renamed).or(in_any_case).and_then(|at| table.columns.get(at));
            let column = column.ok_or_else(|| unknown_column(table, name))?;
            if is_excluded(&table.identity, column) || may_be_left_out(&table.identity, column) {
                return Err(MessageKeyError::excluded(table, column));
            }
            columns.push(column);
        }
        Ok(columns)
    }

    /// Does what [`Self::columns`] does, with the names that the columns have after `shape`. `shown` is the
    /// version as the destination sends it. Returns `None` for a table without a message key.
    ///
    /// # Errors
    /// Also if the destination leaves a column out.
    pub fn order_columns(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        shape: Option<&TableShape>,
        shown: &SimpleTable,
    ) -> Result<Option<OrderColumns>, MessageKeyError> {
        let columns = self.columns(lineage, table)?;
        if columns.is_empty() {
            return Ok(None);
        }

        let mut names = Vec::with_capacity(columns.len());
        for column in &columns {
            let mut shaped = shape.into_iter().flat_map(TableShape::columns);
            // A column without a target is one that the shape leaves out.
            let name = match shaped.find(|it| it.source == column.name) {
                Some(it) => it.target.clone(),
                None => Some(column.name.clone()),
            };
            let name = name.filter(|name| shown.has_column(name));
            names.push(name.ok_or_else(|| MessageKeyError::excluded(table, column))?);
        }
        Ok(Some(OrderColumns { names, is_in_primary_key: columns.iter().all(|column| column.key) }))
    }
}

fn unknown_column(table: &TableDescription, name: &str) -> MessageKeyError {
    let names = table.columns.iter().map(|column| column.name.as_str());
    MessageKeyError::UnknownColumn {
        table: table.table.clone(),
        column: name.to_owned(),
        nearest: nearest(name, names).map(str::to_owned),
    }
}

/// The message key of one table version, as a destination sends it.
#[derive(Clone, Debug)]
pub struct OrderColumns {
    /// The names in the destination.
    pub names: Vec<String>,
    /// Whether all columns belong to the primary key.
    pub is_in_primary_key: bool,
}

impl OrderColumns {
    /// Returns a hash of the change's message key. It does not depend on the table, so that an order and its
    /// lines can share one. NULL is a value like any other.
    ///
    /// Returns `None` if the change may concern two keys or an unknown one. It must then keep its place
    /// among all other changes.
    pub fn order_of(&self, table: &SimpleTable, change: &ChangeEvent<'_>) -> Option<u64> {
        let key = table.values(&self.names, change);
        let values = match change.operation {
            Operation::Insert | Operation::SnapshotRow => key.new?,
            Operation::Delete => key.old?,
            // An update that leaves a `where` has no new row.
            Operation::Update if change.envelope.after.is_none() => key.old?,
            // An update without an old row has kept its primary key.
            Operation::Update if change.envelope.before.is_none() && self.is_in_primary_key => {
                key.new?
            }
            Operation::Update if key.old == key.new => key.new?,
            _ => return None,
        };

        let mut hasher = DefaultHasher::new();
        for json in &values {
            // An integer is a string in one table and a number in another, depending on its size.
            json.trim_matches('"').hash(&mut hasher);
        }
        Some(hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::rules::events::simple::tests::{TestRecord, description};

    const LINES: [(&str, &str); 3] = [("id", "integer"), ("order_id", "bigint"), ("note", "text")];

    fn keys(json: &str) -> MessageKeys {
        MessageKeys::parse(json).unwrap()
    }

    fn order(column: &str, operation: &str, before: &Value, after: &Value) -> Option<u64> {
        let table = SimpleTable::new("s.t", &description(&LINES));
        let columns =
            OrderColumns { names: vec![column.to_owned()], is_in_primary_key: column == "id" };
        let record = TestRecord::new(operation, before, after);
        columns.order_of(&table, &record.change())
    }

    #[test]
    fn a_mistake_in_the_setting_is_named() {
        for (json, expected) in [
            ("[]", "must list the columns"),
            (r#"{"t": "a"}"#, "must list the columns"),
            (r#"{"t": []}"#, "has no column for t"),
            (r#"{"t": ["a", "b", "a"]}"#, "repeats the column a of t"),
            (r#"{"s.*": ["a"]}"#, "without a pattern"),
        ] {
            let error = MessageKeys::parse(json).unwrap_err();
            assert!(error.contains(expected), "{json}: {error}");
        }
        let odd = keys(r#"{"t": ["${env:A}"]}"#);
        assert!(!odd.to_setting().contains("${"));
        assert_eq!(keys(&odd.to_setting()), odd);
    }

    #[test]
    fn a_qualified_entry_prevails_and_a_parent_covers_its_partitions() {
        let keys = keys(r#"{"t": ["a"], "s.t": ["b"]}"#);
        let parents = ["x.T".to_owned()];
        assert_eq!(keys.entry("s.t", &parents).unwrap().1, &["b"]);
        assert_eq!(keys.entry("s.t_2026", &parents).unwrap().1, &["a"]);
        assert_eq!(keys.entry("s.other", &parents[..0]), None);
    }

    #[test]
    fn a_renamed_column_stays_the_key_and_a_missing_one_is_an_error() {
        let first = description(&LINES);
        let mut second = TableDescription { version: 2, ..first.clone() };
        second.columns[1].name = "parent".to_owned();
        let mut lineage = Lineage::default();
        lineage.add(Arc::new(first));
        lineage.add(Arc::new(second.clone()));

        let columns = keys(r#"{"t": ["order_id"]}"#).columns(&lineage, &second).unwrap();
        assert_eq!(columns, [&second.columns[1]]);
        let error = keys(r#"{"t": ["notes"]}"#).columns(&lineage, &second).unwrap_err();
        assert_eq!(error.remedy(), "did you mean note?");
    }

    #[test]
    fn rows_share_an_order_exactly_if_they_share_the_key() {
        let none = Value::Null;
        let line = json!({"id": 1, "order_id": 7, "note": "a"});
        let sibling = json!({"id": 2, "order_id": 7, "note": "b"});
        let orphan = json!({"id": 3, "order_id": null, "note": "c"});
        let seventh = order("order_id", "c", &none, &line);

        assert!(seventh.is_some());
        assert_eq!(order("order_id", "d", &sibling, &none), seventh);
        assert_eq!(order("order_id", "u", &line, &sibling), seventh);
        assert_eq!(order("id", "u", &none, &json!({"id": 7})), seventh);
        assert!(order("order_id", "c", &none, &orphan).is_some_and(|it| Some(it) != seventh));
    }

    #[test]
    fn a_change_of_two_keys_or_of_an_unknown_one_waits_for_all() {
        let none = Value::Null;
        let line = json!({"id": 1, "order_id": 7, "note": "a"});
        let moved = json!({"id": 1, "order_id": 8, "note": "a"});

        assert_eq!(order("order_id", "u", &line, &moved), None);
        assert_eq!(order("order_id", "u", &none, &line), None);
        assert_eq!(order("order_id", "d", &json!({"id": 1}), &none), None);
        assert_eq!(order("order_id", "t", &none, &none), None);
    }
}

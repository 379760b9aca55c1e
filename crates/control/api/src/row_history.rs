//! The changes of one row.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::json::open_enum;
use crate::scalar::present;

/// The tables whose rows can be searched in a topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SearchableTables {
    /// The tables, also under their former names.
    pub tables: Vec<SearchableTable>,
}

/// A table of a topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SearchableTable {
    /// Its name.
    pub table: String,
    /// Its key columns.
    pub key: Vec<KeyColumn>,
    /// Its current name, if that differs.
    pub renamed_to: Option<String>,
    /// Whether it was dropped.
    pub dropped: bool,
}

/// A key column.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyColumn {
    /// Its name.
    pub column: String,
    /// Its type in the source.
    #[serde(rename = "type")]
    pub type_name: String,
}

/// A search for one row.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RowHistoryQuery {
    /// The row's table.
    pub table: String,
    /// `COLUMN=VALUE`, once for each key column.
    pub key: Vec<String>,
    /// The time at which the search starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The `continue` of the previous response.
    #[serde(rename = "continue", skip_serializing_if = "Option::is_none")]
    pub continuation: Option<String>,
    /// The most entries: 100 by default, and at most 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// The most records to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scan: Option<u64>,
}

/// One piece of a search.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RowHistory {
    /// The searched topic.
    pub topic: String,
    /// The table's full name.
    pub table: String,
    /// The row's key.
    pub key: Vec<KeyValue>,
    /// The entries that this request found.
    pub entries: Vec<HistoryEntry>,
    /// The number of changes found so far.
    pub changes: String,
    /// The result and the range of the search so far.
    pub summary: String,
    /// The reasons why the last entry may not be the row's present state.
    pub warnings: Vec<String>,
    /// The limits of the search so far.
    pub notes: Vec<String>,
    /// The columns that the connector hides.
    pub hidden_columns: Vec<String>,
    /// The number of offsets searched so far.
    pub searched: String,
    /// The number of offsets to search.
    pub total: String,
    /// The progress in each partition.
    pub partitions: Vec<SearchedRange>,
    /// The parameter for the next request. Null if the search is complete.
    // A missing member is an error, because null is good news.
    #[serde(rename = "continue", deserialize_with = "Option::deserialize")]
    pub continuation: Option<String>,
}

/// The progress of a search in one partition.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SearchedRange {
    /// The partition.
    pub partition: usize,
    /// Its first retained offset.
    pub start: String,
    /// The offset at which the search began.
    pub from: String,
    /// The offset at which it continues.
    pub next: String,
    /// The offset at which it ends.
    pub end: String,
}

/// The value of one key column.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyValue {
    /// The column's name.
    pub column: String,
    /// A string, or null for SQL NULL.
    pub value: Value,
}

impl KeyValue {
    /// Returns `COLUMN=VALUE`, as a search takes it.
    pub fn argument(&self) -> String {
        format!("{}={}", self.column, self.value.as_str().unwrap_or("-"))
    }
}

open_enum! {
    /// An event in a row's history.
    EntryKind {
        /// The row was inserted.
        Insert = "insert",
        /// The row was updated.
        Update = "update",
        /// The row was deleted.
        Delete = "delete",
        /// The row's key changed.
        KeyChange = "key_change",
        /// A snapshot read the row for the first time, or with other values.
        Snapshot = "snapshot",
        /// A complete snapshot no longer has the row.
        Missing = "missing",
        /// The table was truncated.
        Truncate = "truncate",
        /// The table was dropped.
        Drop = "drop",
        /// The table's definition changed.
        Schema = "schema",
        /// Changes may be missing or repeated here.
        Gap = "gap",
    }
}

/// One entry of a row's history.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEntry {
    /// The event.
    pub kind: EntryKind,
    /// The time of the commit, or of the snapshot.
    pub time: Option<String>,
    /// The source's transaction.
    pub transaction: Option<String>,
    /// The position in the source's log.
    pub position: Option<String>,
    /// The record's partition.
    pub partition: i32,
    /// The record's offset. Null if the entry has no record.
    pub offset: Option<String>,
    /// The columns that differ.
    pub columns: Vec<ColumnChange>,
    /// The key that the row had before a key change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_key: Option<Vec<KeyValue>>,
    /// The key that the row has after a key change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_key: Option<Vec<KeyValue>>,
    /// An explanation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl HistoryEntry {
    /// Adds an explanation.
    pub fn note(self, note: impl Into<String>) -> Self {
        Self { note: Some(note.into()), ..self }
    }

    /// Removes the transaction from an entry that is not about its record's change.
    pub fn outside_transaction(self) -> Self {
        Self { transaction: None, position: None, ..self }
    }
}

/// A column that differs. A value is a string, or null for SQL NULL. It is absent if it is unknown
/// or the row did not exist.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ColumnChange {
    /// The column's name.
    pub name: String,
    /// The earlier value.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The new value.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
    /// Whether a value was truncated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

//! The entries of a row's history, as the REST API returns them. No I/O.

use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_control::cluster::time_text;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum length of a value in an entry. Values are compared before they are truncated.
const MAX_VALUE_BYTES: usize = 2_000;

/// A record's place in the searched topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RecordPlace {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EntryKind {
    Insert,
    Update,
    Delete,
    KeyChange,
    /// A snapshot read the row for the first time, or with other values.
    Snapshot,
    /// A complete snapshot no longer has the row.
    Missing,
    Truncate,
    Drop,
    /// The table's definition changed.
    Schema,
    /// Changes may be missing or repeated here.
    Gap,
}

/// A column that differs. A value is a string, or null for SQL NULL. It is omitted if it is unknown
/// or the row did not exist.
#[derive(Debug, Serialize)]
pub(super) struct Difference {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<Value>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
}

impl Difference {
    pub(super) fn new(name: &str, mut before: Option<Value>, mut after: Option<Value>) -> Self {
        let mut truncated = false;
        for value in [&mut before, &mut after] {
            if let Some(Value::String(text)) = value
                && text.len() > MAX_VALUE_BYTES
            {
                text.truncate(text.floor_char_boundary(MAX_VALUE_BYTES));
                text.push('…');
                truncated = true;
            }
        }
        Self { name: name.to_owned(), before, after, truncated }
    }

    fn size(&self) -> usize {
        let values = self.before.iter().chain(&self.after).filter_map(Value::as_str);
        self.name.len() + values.map(str::len).sum::<usize>()
    }
}

/// The value of one key column.
#[derive(Debug, Serialize)]
pub(super) struct KeyValue {
    pub(super) column: String,
    pub(super) value: Value,
}

#[derive(Debug, Serialize)]
pub(super) struct Entry {
    pub(super) kind: EntryKind,
    /// The time of the commit, or of the snapshot.
    time: Option<String>,
    transaction: Option<String>,
    position: Option<String>,
    partition: i32,
    /// `None` if the entry has no record.
    offset: Option<String>,
    pub(super) columns: Vec<Difference>,
    /// The key that the row had before a key change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) old_key: Option<Vec<KeyValue>>,
    /// The key that the row has after a key change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) new_key: Option<Vec<KeyValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) note: Option<String>,
}

impl Entry {
    pub(super) fn new(kind: EntryKind, place: RecordPlace, event: &ChangeEvent<'_>) -> Self {
        Self {
            time: event.commit_time_us().map(|time| time_text(time.div_euclid(1_000))),
            transaction: event.hw.xid.clone(),
            position: Some(event.hw.position.clone()),
            offset: Some(place.offset.to_string()),
            ..Self::without_record(kind, place.partition)
        }
    }

    pub(super) const fn without_record(kind: EntryKind, partition: i32) -> Self {
        Self {
            kind,
            time: None,
            transaction: None,
            position: None,
            partition,
            offset: None,
            columns: Vec::new(),
            old_key: None,
            new_key: None,
            note: None,
        }
    }

    pub(super) fn note(self, note: impl Into<String>) -> Self {
        Self { note: Some(note.into()), ..self }
    }

    /// Removes the transaction from an entry that is not about its record's change.
    pub(super) fn outside_transaction(self) -> Self {
        Self { transaction: None, position: None, ..self }
    }

    /// Returns the number of bytes in the entry's names and values.
    pub(super) fn size(&self) -> usize {
        self.columns.iter().map(Difference::size).sum()
    }
}

/// Describes the parts of a schema change that affect how a row reads. The statement itself is
/// never shown, because it can quote the value of a hidden column.
pub(super) fn schema_note(change: &SchemaChange) -> Option<String> {
    let sentence = |action: &SchemaAction| {
        Some(match action {
            SchemaAction::TableRenamed { from } => {
                format!("Table {from} was renamed to {}.", change.table)
            }
            SchemaAction::TableReplaced { .. } => {
                format!("Another table took the name {}.", change.table)
            }
            SchemaAction::ColumnDropped { name, .. } => format!("Column {name} was dropped."),
            SchemaAction::ColumnRemoved { name, .. } => {
                format!("Column {name} is no longer captured.")
            }
            SchemaAction::ColumnRenamed { from, to, .. } => {
                format!("Column {from} was renamed to {to}.")
            }
            SchemaAction::ColumnRetyped { name, from, to, .. } => {
                format!("Column {name} changed from {from} to {to}.")
            }
            SchemaAction::ColumnAdded { name, .. } => format!("Column {name} was added."),
            _ => return None,
        })
    };
    let sentences: Vec<_> = change.actions.iter().filter_map(sentence).collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

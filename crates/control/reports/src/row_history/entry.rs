//! The entries of a row's history, as the REST API returns them. No I/O.

use highwater_api::row_history::{ColumnChange, EntryKind, HistoryEntry};
use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_pipeline_traits::cluster::time_text;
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

/// Describes a column that differs, and truncates its long values.
pub(super) fn difference(
    name: &str,
    mut before: Option<Value>,
    mut after: Option<Value>,
) -> ColumnChange {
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
    ColumnChange { name: name.to_owned(), before, after, truncated }
}

pub(super) fn entry_of(
    kind: EntryKind,
    place: RecordPlace,
    event: &ChangeEvent<'_>,
) -> HistoryEntry {
    HistoryEntry {
        kind,
        time: event.commit_time_us().map(|time| time_text(time.div_euclid(1_000))),
        transaction: event.hw.xid.clone(),
        position: Some(event.hw.position.clone()),
        partition: place.partition,
        offset: Some(place.offset.to_string()),
        ..Default::default()
    }
}

/// Returns the number of bytes in an entry's names and values.
pub(super) fn entry_size(entry: &HistoryEntry) -> usize {
    let size = |column: &ColumnChange| {
        let values = column.before.iter().chain(&column.after).filter_map(Value::as_str);
        column.name.len() + values.map(str::len).sum::<usize>()
    };
    entry.columns.iter().map(size).sum()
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

//! `format: simple`: one small JSON object for each event, the same for webhooks and Kafka.
//!
//! `table` reads the rows of a change, and `value` converts each value by its column's type. The shape is
//! public: `docs/reference/simple-event.schema.json` defines it, and version 1 may only gain members.
//!
//! The JSON is written as text, so that no number is rounded. After `write_head`, each part begins
//! with its own comma. A *cell* has the JSON of one column's value in one row, or `None` if the row
//! lacks that value.

mod table;
#[cfg(test)]
pub(super) mod tests;
mod value;

use serde_json::{Value, json};

pub use self::table::SimpleTable;
use self::table::{Cells, ChangeRows, SimpleColumn};
pub use self::value::{FieldType, JsonForm};
use super::FilterTransition;
use crate::apply::row_id;
use crate::decode::{ChangeEvent, Operation, key_columns};
use crate::encode::temporal::iso_timestamp;

/// The name of the format in settings and pipeline files.
pub const SIMPLE: &str = "simple";

/// The members after `key`, for an event without rows.
const NO_ROWS: &str = r#","row":null,"old":null,"changed":null,"omitted":[],"old_omitted":[]"#;

/// The error for a change that the format cannot express. Its text continues a sentence about the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SimpleError {
    /// A row is not a JSON object.
    #[error("has a row that is not a JSON object")]
    InvalidRow,
    /// The types of the columns are unknown.
    #[error("has no table description, which the format simple requires")]
    Undescribed,
}

/// One event that is about to be written.
#[derive(Clone, Copy)]
pub struct SimpleEvent<'a> {
    /// The id, which is the same when the event is delivered again.
    pub id: &'a str,
    /// The change's operation. A copy can write a key change as a delete and an insert.
    pub operation: Operation,
    /// The change, after the destination's shape.
    pub change: &'a ChangeEvent<'a>,
    /// The mark of an update that enters or leaves the destination's `where`.
    pub transition: Option<FilterTransition>,
    /// The JSON of a schema change, without the values that the destination hides.
    pub schema_change: Option<&'a str>,
}

impl<'a> SimpleEvent<'a> {
    /// Describes a change with its own operation.
    pub const fn new(id: &'a str, change: &'a ChangeEvent<'a>) -> Self {
        Self { id, operation: change.operation, change, transition: None, schema_change: None }
    }
}

impl SimpleTable {
    /// Returns the JSON of an event of this table.
    ///
    /// # Errors
    /// If the event has a row that cannot be read.
    pub fn write(&self, event: &SimpleEvent<'_>) -> Result<String, SimpleError> {
        let SimpleEvent { id, operation, change, transition, schema_change } = *event;
        let images = change.envelope.before.iter().chain(&change.envelope.after);
        let image_bytes: usize = images.map(|image| image.get().len()).sum();
        if image_bytes > 0 && !self.is_described {
            return Err(SimpleError::Undescribed);
        }

        let mut rows = self.rows(change).ok_or(SimpleError::InvalidRow)?;
        match operation {
            Operation::Update => {}
            Operation::Delete | Operation::Tombstone => rows.new = None,
            _ => rows.old = None,
        }

        let mut out = String::with_capacity(2 * image_bytes + 320);
        self.write_head(id, operation, &mut out);
        self.write_key(change, &rows, &mut out);
        self.write_rows(change, &rows, &mut out);
        write_commit(change, &mut out);

        if let Some(transition) = transition {
            out.extend([",\"", FilterTransition::FIELD, "\":\"", transition.name(), "\""]);
        }
        if change.is_late {
            out.push_str(r#","late":true"#);
        }
        if operation == Operation::Gap {
            let envelope = &change.envelope;
            write_gap_cause(envelope.code.as_deref(), envelope.what.as_deref(), &mut out);
        }
        if let Some(json) = schema_change {
            out.extend([r#","schema_change":"#, json]);
        }
        out.push('}');
        Ok(out)
    }

    /// Returns the JSON of a gap that has no record in the trail.
    pub fn write_gap(&self, id: &str, code: &str, what: &str) -> String {
        let mut out = String::new();
        self.write_head(id, Operation::Gap, &mut out);
        out.extend([r#","key":null"#, NO_ROWS, r#","committed_at":null,"transaction":null"#]);
        write_gap_cause(Some(code), Some(what), &mut out);
        out.push('}');
        out
    }

    fn write_head(&self, id: &str, operation: Operation, out: &mut String) {
        out.push_str(r#"{"version":1,"id":"#);
        write_text(Some(id), out);
        out.extend([r#","operation":""#, operation_name(operation), "\",", self.names.as_str()]);
    }

    fn write_key(&self, change: &ChangeEvent<'_>, rows: &ChangeRows<'_>, out: &mut String) {
        out.push_str(r#","key":"#);
        // Oracle's ROWID can be a record's key, but is no column of the rows.
        if let Some(row_id) = row_id(change) {
            out.push_str(row_id.get());
            return;
        }

        // The row comes first, because a source can mask a column there and keep its value in the key.
        let record_key;
        let cells = match rows.new.as_ref().or(rows.old.as_ref()) {
            Some(cells) => Some(cells),
            None => {
                record_key = change.key.and_then(key_columns).and_then(|key| self.cells(key));
                record_key.as_ref()
            }
        };

        let key = self.columns.iter().zip(cells.into_iter().flatten()).filter(|(it, _)| it.is_key);
        // A part of a key would be mistaken for a whole one.
        let is_whole = key.clone().next().is_some() && key.clone().all(|(_, cell)| cell.is_some());
        if is_whole {
            write_object(key, out);
        } else {
            out.push_str("null");
        }
    }

    fn write_rows(&self, change: &ChangeEvent<'_>, rows: &ChangeRows<'_>, out: &mut String) {
        for (member, row) in [(r#","row":"#, &rows.new), (r#","old":"#, &rows.old)] {
            out.push_str(member);
            match row {
                Some(cells) => write_object(self.columns.iter().zip(cells), out),
                None => out.push_str("null"),
            }
        }

        out.push_str(r#","changed":"#);
        match self.changed_columns(change, rows) {
            Some(changed) => write_names(changed.into_iter(), out),
            None => out.push_str("null"),
        }

        for (member, row) in [(r#","omitted":"#, &rows.new), (r#","old_omitted":"#, &rows.old)] {
            out.push_str(member);
            let cells = self.columns.iter().zip(row.iter().flatten());
            let omitted = cells.filter(|(column, cell)| cell.is_none() && column.is_expected);
            write_names(omitted.map(|(column, _)| column), out);
        }
    }

    /// Returns the columns that an update has changed, or `None` if the source has not logged enough to tell.
    fn changed_columns(
        &self,
        change: &ChangeEvent<'_>,
        rows: &ChangeRows<'_>,
    ) -> Option<Vec<&SimpleColumn>> {
        let old: &Cells<'_> = rows.old.as_ref()?;
        let new: &Cells<'_> = rows.new.as_ref()?;

        let mut changed = Vec::new();
        for (at, column) in self.columns.iter().enumerate() {
            match (old[at], new[at]) {
                (Some(old), Some(new)) if column.differs(old, new) => changed.push(column),
                (None, Some(_)) => return None,
                (_, None) if may_have_changed(change, &column.name) => return None,
                _ => {}
            }
        }
        Some(changed)
    }
}

/// Returns the event of a test request, which concerns no table.
pub fn simple_test_event(id: &str) -> Value {
    json!({
        "version": 1, "id": id, "operation": "test", "schema": null, "table": null, "key": null,
        "row": null, "old": null, "changed": null, "omitted": [], "old_omitted": [],
        "committed_at": null, "transaction": null,
    })
}

/// Returns true unless the source has left a value out of the new row because it stayed the same.
fn may_have_changed(change: &ChangeEvent<'_>, column: &str) -> bool {
    change.states.unavailable.iter().any(|name| name == column)
        && change.states.unchanged.iter().all(|name| name != column)
}

const fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Insert => "insert",
        Operation::Update => "update",
        Operation::Delete | Operation::Tombstone => "delete",
        Operation::Truncate => "truncate",
        Operation::SnapshotRow => "read",
        Operation::Gap => "gap",
        Operation::SnapshotBegin => "snapshot_begin",
        Operation::SnapshotEnd => "snapshot_end",
        Operation::Ddl => "schema_change",
    }
}

/// Appends the commit time and the transaction. A row that was read from its table has neither.
fn write_commit(change: &ChangeEvent<'_>, out: &mut String) {
    if change.is_late
        || matches!(
            change.operation,
            Operation::SnapshotRow | Operation::SnapshotBegin | Operation::SnapshotEnd
        )
    {
        out.push_str(r#","committed_at":null,"transaction":null"#);
        return;
    }

    let time = change.commit_time_us().map(|micros| iso_timestamp(micros.into(), Some(6)));
    out.push_str(r#","committed_at":"#);
    write_text(time.as_deref(), out);
    out.push_str(r#","transaction":"#);
    write_text(change.hw.xid.as_deref(), out);
}

fn write_gap_cause(code: Option<&str>, what: Option<&str>, out: &mut String) {
    out.push_str(r#","gap":{"code":"#);
    write_text(code, out);
    out.push_str(r#","message":"#);
    write_text(what, out);
    out.push('}');
}

fn write_text(text: Option<&str>, out: &mut String) {
    out.push_str(&Value::from(text).to_string());
}

/// Appends the object of the values that are present.
fn write_object<'a, 'json: 'a>(
    cells: impl Iterator<Item = (&'a SimpleColumn, &'a Option<&'json str>)>,
    out: &mut String,
) {
    out.push('{');
    let present = cells.filter_map(|(column, cell)| Some((column, (*cell)?)));
    for (nth, (column, json)) in present.enumerate() {
        out.extend([if nth == 0 { "" } else { "," }, column.quoted.as_str(), ":"]);
        column.write_value(json, out);
    }
    out.push('}');
}

fn write_names<'a>(columns: impl Iterator<Item = &'a SimpleColumn>, out: &mut String) {
    out.push('[');
    for (nth, column) in columns.enumerate() {
        out.extend([if nth == 0 { "" } else { "," }, column.quoted.as_str()]);
    }
    out.push(']');
}

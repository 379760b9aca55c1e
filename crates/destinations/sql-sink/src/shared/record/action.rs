//! Converts a change event to an action on the target table, according to `write.mode` and
//! `insert.mode`.

use highwater_cdc::apply::{HistoryEntry, Rows, join_keys};
use highwater_cdc::decode::Operation;
use highwater_connector::{ColumnStates, LogRecord};
use jiff::Timestamp;

use super::shape::COORDINATES;
use super::{Action, Cell, DecodedEvent, Row, Shape};
use crate::error::{Result, SinkError, unreadable};
use crate::shared::settings::{InsertMode, KeyMode, Settings, WriteMode};

/// Replaces the placeholders that the `hw.states` header lists with `Cell::Missing`.
pub(super) fn remove_placeholders(
    event: &mut DecodedEvent,
    states: &ColumnStates,
    placeholder: &str,
) {
    let mut rows = Rows { before: event.before.take(), after: event.after.take() };
    rows.remove_placeholders(&event.shape.fields, states, placeholder);
    Rows { before: event.before, after: event.after } = rows;
}

/// Converts an event to an action on the target table. Returns `None` if the event has no effect.
pub(super) fn action(
    settings: &Settings,
    mut event: DecodedEvent,
    record: &LogRecord,
    commit_time_us: Option<i64>,
) -> Result<Option<Action>> {
    let is_history = settings.write_mode == WriteMode::History;
    if settings.key_mode == KeyMode::Kafka
        && let Some(after) = &mut event.after
    {
        // The first columns of the row are the record's topic, partition and offset.
        let LogRecord { from, offset, .. } = record;
        let values = [from.topic.to_string(), from.partition.to_string(), offset.to_string()];
        after.splice(..COORDINATES.len(), values.map(|text| Cell::Text(text.into())));
    }

    let missing = |image| unreadable(format!("the record has no {image} image"));
    Ok(Some(match event.operation {
        Operation::Ddl if event.shape.identity.is_none() => return Ok(None),
        Operation::Ddl => Action::Alter,
        Operation::Delete | Operation::Tombstone if !settings.deletes => return Ok(None),
        Operation::Truncate if !settings.truncates => return Ok(None),
        Operation::SnapshotBegin => Action::SnapshotBegin,
        Operation::SnapshotEnd => Action::SnapshotEnd,
        Operation::Gap => Action::Gap,
        _ if is_history => Action::Insert(history_row(event, record, commit_time_us)),
        Operation::Truncate => Action::Truncate,
        Operation::Delete | Operation::Tombstone => {
            delete(settings, &event.shape, event.before.ok_or_else(|| missing("before"))?)
        }
        Operation::Insert | Operation::Update | Operation::SnapshotRow => {
            let mut after = event.after.ok_or_else(|| missing("after"))?;
            let mut before = event.before;
            if settings.write_mode == WriteMode::SoftDelete {
                for row in before.iter_mut().chain([&mut after]) {
                    mark_deleted(row, false);
                }
            }
            let is_update = event.operation == Operation::Update;
            // An upsert would check NOT NULL for the values that a partial row lacks.
            let keeps_values = event.is_partial && !event.shape.key.is_empty();
            write(settings, &event.shape, is_update || keeps_values, before, after)?
        }
    }))
}

/// Returns the action for a new or changed row.
fn write(
    settings: &Settings,
    shape: &Shape,
    is_update: bool,
    mut before: Option<Row>,
    mut after: Row,
) -> Result<Action> {
    let changes_key =
        before.as_mut().is_some_and(|before| join_keys(&shape.key, before, &mut after));
    let inserts_missing = settings.insert_mode != InsertMode::Update;
    if settings.insert_mode == InsertMode::Insert || shape.key.is_empty() && !is_update {
        return Ok(Action::Insert(after));
    }

    if shape.key.is_empty() {
        let before = before.ok_or_else(|| missing_old_row_error(settings, shape))?;
        return Ok(Action::Update { before: Some(before), after, inserts: false });
    }

    let row_with_old_key = if changes_key { before } else { None };
    // An upsert cannot change a key, skip a missing row, or keep a value that the record lacks.
    Ok(
        if row_with_old_key.is_some()
            || !inserts_missing
            || is_update && after.contains(&Cell::Missing)
        {
            Action::Update { before: row_with_old_key, after, inserts: inserts_missing }
        } else {
            Action::Upsert(after)
        },
    )
}

fn missing_old_row_error(settings: &Settings, shape: &Shape) -> SinkError {
    let error =
        unreadable("the update has neither a key nor the old row, so its row cannot be found");
    if !(shape.is_from_postgres() && shape.is_described) || settings.key_mode == KeyMode::None {
        return error;
    }
    // Before release 18, PostgreSQL leaves a generated key out of its stream.
    error.with_remedy(format!(
        "give the source of {} REPLICA IDENTITY FULL, skip the earlier updates, and read the table again",
        shape.table
    ))
}

fn delete(settings: &Settings, shape: &Shape, mut before: Row) -> Action {
    if settings.write_mode != WriteMode::SoftDelete {
        return Action::Delete(before);
    }

    // A soft delete is an update of only the flag. Without a key, the whole old row finds the live one.
    let mut after = shape.empty_row();
    for at in &shape.key {
        after[*at] = before[*at].clone();
    }

    mark_deleted(&mut before, false);
    mark_deleted(&mut after, true);
    let before = if shape.key.is_empty() { Some(before) } else { None };
    Action::Update { before, after, inserts: false }
}

/// Sets the soft-delete flag, which is the last column.
fn mark_deleted(row: &mut Row, is_deleted: bool) {
    if let Some(last) = row.last_mut() {
        *last = Cell::Text(is_deleted.to_string().into());
    }
}

fn history_row(event: DecodedEvent, record: &LogRecord, commit_time_us: Option<i64>) -> Row {
    let DecodedEvent { shape, operation, before, after, .. } = event;
    let rows = Rows { before, after };
    let entry = HistoryEntry::of(operation, &rows, &shape.fields, &shape.record_key);
    let time = commit_time_us.and_then(|micros| Timestamp::from_microsecond(micros).ok());
    let added = [
        Some(entry.operation.to_owned()),
        time.map(|time| time.to_string()),
        Some(record.from.partition.to_string()),
        Some(record.offset.to_string()),
        entry.old_key,
        entry.unchanged,
    ];

    let mut row = rows.after.or(rows.before).unwrap_or_else(|| shape.empty_row());
    let cell = |text: Option<String>| text.map_or(Cell::Null, |text| Cell::Text(text.into()));
    row.splice(shape.fields.len().., added.map(cell));
    row
}

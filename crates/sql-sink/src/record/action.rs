//! Converts a change event to an action on the target table, according to `write.mode` and
//! `insert.mode`.

use highwater_cdc::decode::Operation;
use highwater_connector::{ColumnStates, LogRecord};
use jiff::Timestamp;

use super::shape::COORDINATES;
use super::{Action, Cell, Event, Row, Shape};
use crate::error::{Result, unreadable};
use crate::settings::{InsertMode, KeyMode, Settings, WriteMode};

/// Replaces placeholder values in the event's rows with `Cell::Missing`. The record's `hw.states`
/// header lists the affected columns as unchanged or unavailable.
///
/// The header does not say whether the old or the new row lacks the value. It lists the column
/// twice if both rows lack the value.
pub(super) fn remove_placeholders(event: &mut Event, states: &ColumnStates, placeholder: &str) {
    let hex = format!("\\x{}", base16ct::lower::encode_string(placeholder.as_bytes()));
    let is_placeholder = |cell: &Cell| cell.text().is_some_and(|it| it == placeholder || it == hex);
    let count = |names: &[String], name| names.iter().filter(|it| *it == name).count();
    for (at, name) in event.shape.fields.iter().enumerate() {
        let unavailable = count(&states.unavailable, name);
        let listed = unavailable + count(&states.unchanged, name);
        let before =
            event.before.as_mut().map(|row| &mut row[at]).filter(|it| **it != Cell::Missing);
        let after = event.after.as_mut().map(|row| &mut row[at]);
        let lacking = match (listed, before, after) {
            (0, ..) => continue,
            (1, Some(before), Some(after)) => {
                let is_before =
                    !is_placeholder(after) && (unavailable > 0 || is_placeholder(before));
                [Some(if is_before { before } else { after }), None]
            }
            (_, before, after) => [before, after],
        };
        lacking.into_iter().flatten().for_each(|cell| *cell = Cell::Missing);
    }
}

/// Converts an event to an action on the target table. Returns `None` if the event has no effect.
pub(super) fn action(
    settings: &Settings,
    mut event: Event,
    record: &LogRecord,
    commit_time_us: Option<i64>,
) -> Result<Option<Action>> {
    let is_history = settings.write_mode == WriteMode::History;
    if settings.key_mode == KeyMode::Kafka
        && let Some(after) = &mut event.after
    {
        let LogRecord { from, offset, .. } = record;
        let values = [from.topic.to_string(), from.partition.to_string(), offset.to_string()];
        after.splice(..COORDINATES.len(), values.map(Cell::Text));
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
                before.iter_mut().chain([&mut after]).for_each(|row| mark_deleted(row, false));
            }
            let is_update = event.operation == Operation::Update;
            // An upsert would check NOT NULL for the values that a partial row lacks.
            let keeps_values = event.is_partial && !event.shape.key.is_empty();
            write(settings, &event.shape, is_update || keeps_values, before, after)?
        }
    }))
}

fn write(
    settings: &Settings,
    shape: &Shape,
    is_update: bool,
    mut before: Option<Row>,
    mut after: Row,
) -> Result<Action> {
    // An image may lack columns that the other one has, such as a large key that did not change.
    for at in &shape.key {
        match before.as_mut().map(|before| &mut before[*at]) {
            Some(old) if after[*at] == Cell::Missing => after[*at] = old.clone(),
            Some(old) if old.text().is_none() => *old = after[*at].clone(),
            _ => {}
        }
    }
    let inserts = settings.insert_mode != InsertMode::Update;
    if settings.insert_mode == InsertMode::Insert || shape.key.is_empty() && !is_update {
        return Ok(Action::Insert(after));
    }
    if shape.key.is_empty() {
        let no_key = "the update has neither a key nor the old row, so its row cannot be found";
        let before = before.ok_or_else(|| unreadable(no_key))?;
        return Ok(Action::Update { before: Some(before), after, inserts: false });
    }
    let moved = before.filter(|old| shape.key.iter().any(|at| old[*at] != after[*at]));
    Ok(match moved.is_some() || !inserts || is_update && after.contains(&Cell::Missing) {
        true => Action::Update { before: moved, after, inserts },
        false => Action::Upsert(after),
    })
}

fn delete(settings: &Settings, shape: &Shape, mut before: Row) -> Action {
    if settings.write_mode != WriteMode::SoftDelete {
        return Action::Delete(before);
    }
    let mut after = shape.empty_row();
    shape.key.iter().for_each(|at| after[*at] = before[*at].clone());
    mark_deleted(&mut before, false);
    mark_deleted(&mut after, true);
    Action::Update { before: Some(before).filter(|_| shape.key.is_empty()), after, inserts: false }
}

fn mark_deleted(row: &mut Row, is_deleted: bool) {
    if let Some(last) = row.last_mut() {
        *last = Cell::Text(is_deleted.to_string());
    }
}

fn history_row(event: Event, record: &LogRecord, commit_time_us: Option<i64>) -> Row {
    let Event { shape, operation, before, after, .. } = event;
    let has_key = |row: &&Row| shape.record_key.iter().all(|at| row[*at].text().is_some());
    let keys = before.as_ref().filter(has_key).zip(after.as_ref().filter(has_key));
    let keys = keys.map(|(old, new)| [old, new].map(|row| shape.key_text(row)));
    let old_key = keys.filter(|[old, new]| old != new).map(|[old, _]| old);
    let lacking =
        shape.fields.iter().zip(after.iter().flatten()).filter(|it| *it.1 == Cell::Missing);
    let unchanged = lacking.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(",");
    let letter = match operation {
        Operation::Insert => "c",
        Operation::Update => "u",
        Operation::SnapshotRow => "r",
        Operation::Truncate => "t",
        _ => "d",
    };
    let time = commit_time_us.and_then(|micros| Timestamp::from_microsecond(micros).ok());
    let added = [
        Some(letter.to_owned()),
        time.map(|time| time.to_string()),
        Some(record.from.partition.to_string()),
        Some(record.offset.to_string()),
        old_key,
        Some(unchanged).filter(|names| !names.is_empty()),
    ];
    let mut row = after.or(before).unwrap_or_else(|| shape.empty_row());
    row.splice(shape.fields.len().., added.map(|text| text.map_or(Cell::Null, Cell::Text)));
    row
}

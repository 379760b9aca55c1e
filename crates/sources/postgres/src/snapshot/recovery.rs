//! Finds the snapshot rows that were written to the log after the stored offset, so that an
//! interrupted snapshot resumes without repeating them.
//!
//! If all tables share one topic (the trail), that topic has a single partition and the rows are in
//! key order. Its last row or mark therefore shows how far the snapshot got. A table that was read
//! in page order starts again.
//!
//! A per-table topic has no order across its partitions. So the keys of its newest snapshot rows
//! are collected, and the resumed snapshot skips those keys.

use std::ops::ControlFlow;

use highwater_cdc::DirectSinks;
use highwater_cdc::decode::Image;
use highwater_cdc::rules::events::outbox::message;
use highwater_cdc::source::Ending;
use highwater_connector::{ConnectorError, Hw, LoggedRecord, TaskStore};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::first::pending;
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::output::delivery::Delivery;
use crate::schema::key_order::Key;

/// The maximum number of already delivered keys that are remembered when a snapshot resumes. Any
/// further rows are delivered twice.
const MAX_DELIVERED_KEYS: usize = 1_000_000;

/// The last record in the connector's change topic (the trail), parsed if a snapshot wrote it.
struct LastRecord {
    table: TableName,
    op: String,
    key: Option<Key>,
    hw: Hw,
    /// Whether the record only precedes its table's read. It then shows nothing about earlier tables,
    /// whose direct copies may still be running, or may have failed.
    is_announcement: bool,
}

#[derive(Deserialize)]
struct Envelope {
    op: String,
    source: Source,
    /// The code of a gap record.
    code: Option<String>,
}

#[derive(Deserialize)]
struct Source {
    schema: String,
    table: String,
}

impl LastRecord {
    /// Returns `None` for a record that has a lane, which is a streamed change.
    fn of(record: &LoggedRecord) -> Option<Self> {
        let hw = record.hw.clone().filter(|hw| hw.lane.is_none())?;
        let Envelope { op, source, code } =
            serde_json::from_slice(record.value.as_deref()?).ok()?;
        let key = record.key.as_deref().and_then(parse_key);
        let table = TableName::new(source.schema, source.table);
        let is_announcement = op == "ddl" || code.as_deref() == Some(DirectSinks::GAP_CODE);
        Some(Self { table, op, key, hw, is_announcement })
    }
}

/// The result of reading the trail backwards.
#[derive(Default)]
struct TrailEnd {
    newest: Option<LoggedRecord>,
    /// The newest snapshot record after the stored offset that is not an announcement.
    last_read: Option<LastRecord>,
}

impl TrailEnd {
    /// Examines the next older record. Stops the search at the first that is not an announcement.
    fn visit(&mut self, record: LoggedRecord, stored_index: u64) -> ControlFlow<()> {
        let parsed = LastRecord::of(&record).filter(|it| it.hw.index >= stored_index);
        self.newest.get_or_insert(record);
        if parsed.as_ref().is_some_and(|it| it.is_announcement) {
            return ControlFlow::Continue(());
        }

        self.last_read = parsed;
        ControlFlow::Break(())
    }
}

/// Parses a JSON record key back into PostgreSQL's text for each key column.
///
/// This is possible because records in the connector's single change topic (the trail) keep
/// PostgreSQL's own text for values.
///
/// See rule R1 in `internals/invariants.md`.
fn parse_key(key: &[u8]) -> Option<Key> {
    let column = |(name, json): (std::borrow::Cow<'_, str>, &str)| {
        let text = match json {
            "true" => "t".to_owned(),
            "false" => "f".to_owned(),
            _ if json.starts_with('"') => serde_json::from_str(json).ok()?,
            number => number.to_owned(),
        };
        Some((name.into_owned(), text))
    };
    Image::parse(serde_json::from_slice::<&RawValue>(key).ok()?)?
        .0
        .into_iter()
        .map(column)
        .collect()
}

/// Advances the stored progress of an interrupted snapshot to the last row in the connector's
/// change topic (the trail), so that no row is repeated.
///
/// # Errors
/// When the log cannot be read.
pub(crate) async fn catch_up_with_trail(
    delivery: &mut Delivery,
    store: &dyn TaskStore,
    trail: &str,
) -> Result<(), ConnectorError> {
    let tracker = &delivery.tracker;
    let point = tracker.header().point;
    let has_job = tracker.jobs.waiting().any(|(_, job)| job.cursor.begun.is_some());
    let stored_index = delivery.index;
    let mut search = TrailEnd::default();
    store.read_newest_first(trail, &mut |record| search.visit(record, stored_index)).await?;

    let TrailEnd { newest, last_read } = search;
    let hw = newest.as_ref().and_then(|record| record.hw.clone());
    // A record outside a transaction follows all commits below its position, and no event at it. The
    // first snapshot's position is ahead of the stream.
    let is_streamed = |hw: &Hw| point.is_none() || hw.lane.is_some();
    let end = hw.filter(|hw| hw.generation == delivery.output.generation()).filter(is_streamed);
    delivery.trail_end = end.map(|hw| match hw.lane.as_deref() {
        None => (hw.position, 0),
        // A message's index is that of the next change.
        Some(message::LANE) => (hw.position, hw.index),
        Some(_) => (hw.position, hw.index + 1),
    });
    if point.is_none() && !has_job {
        return Ok(());
    }

    if newest.is_none() || !delivery.output.settings.options.has_row_keys() {
        // Retention removed the rows or transforms changed them, so the end of the interrupted table is unknown.
        for name in pending(&delivery.tracker) {
            delivery.tracker.restart_first(&name);
        }
        let hw = newest.and_then(|it| it.hw).filter(|hw| hw.lane.is_none());
        delivery.index = delivery.index.max(hw.map_or(0, |hw| hw.index + 1));
        return Ok(());
    }

    let last = newest.as_ref().and_then(LastRecord::of);
    let Some(last) = last.filter(|last| last.hw.index >= stored_index) else { return Ok(()) };
    delivery.index = last.hw.index + 1;
    match point.filter(|point| point.sortable() == last.hw.position) {
        Some(point) => {
            if let Some(read) = last_read.filter(|read| read.hw.position == last.hw.position) {
                continue_first(delivery, read, point);
            }
        }
        None => continue_job(delivery, last, stored_index),
    }
    Ok(())
}

/// Advances the initial snapshot's progress to `last`, the last row or mark that it wrote. Tables
/// go through the trail in name order, and only after the outcomes of all offers are stored. So all
/// tables with earlier names are marked as complete.
fn continue_first(delivery: &mut Delivery, last: LastRecord, point: Lsn) {
    let index = delivery.index;
    for name in pending(&delivery.tracker).iter().take_while(|name| **name <= last.table) {
        delivery.tracker.change_snapshots(name, |it| {
            let first = it.first.get_or_insert_default();
            match &last.key {
                _ if *name < last.table || last.op == "snapshot_end" => {
                    first.reach(None, point, index)
                }
                Some(key) if !first.cannot_resume => first.reach(Some(key.clone()), point, index),
                _ => first.cannot_resume |= !first.ranges.is_empty(),
            }
        });
    }
}

/// Advances the incremental snapshot job that wrote `last`, or ends it if that was its end mark.
fn continue_job(delivery: &mut Delivery, last: LastRecord, stored_index: u64) {
    let tracker = &mut delivery.tracker;
    let index = delivery.index;
    // Only the records of one step follow the stored offset, so they are the begun job's.
    if tracker.jobs.job(&last.table).is_none_or(|job| job.cursor.begun.is_none()) {
        return;
    }
    if last.op == "snapshot_end" {
        return tracker.end_job(&last.table, Ending::Completed, None);
    }
    tracker.jobs.change_job(&last.table, |job| {
        if !job.cursor.is_read && last.key.is_some() {
            (job.cursor.after, job.cursor.index) = (last.key, index);
            job.rows += index - stored_index;
        }
    });
}

/// Collects the keys that an interrupted snapshot already wrote to a table's topic, so that the
/// resumed snapshot can skip them.
///
/// Reads the topic backwards, down to the snapshot row with the event index `from`. Changes that
/// were streamed at or after the LSN `started` are ignored.
///
/// # Errors
/// When the log cannot be read.
pub(super) async fn load_delivered(
    delivery: &mut Delivery,
    store: &dyn TaskStore,
    topic: &str,
    from: u64,
    started: Lsn,
) -> Result<(), ConnectorError> {
    let Delivery { output, index, .. } = delivery;
    let generation = output.generation();
    let started = started.sortable();
    // Without row keys, the rows after the stored offset are delivered again, unless they were written in
    // a transaction.
    let has_row_keys = output.settings.options.has_row_keys();
    let delivered = &mut output.shared.delivered;
    delivered.clear();
    let mut visit = |record: LoggedRecord| {
        if record.hw.as_ref().is_some_and(|hw| hw.lane.is_some() && hw.position >= started) {
            return ControlFlow::Continue(());
        }
        let is_recent =
            |hw: &Hw| hw.lane.is_none() && hw.generation == generation && hw.index >= from;
        match (record.hw.filter(is_recent), record.key, record.value) {
            (Some(hw), Some(key), Some(_)) if delivered.len() < MAX_DELIVERED_KEYS => {
                *index = (*index).max(hw.index + 1);
                // A copy, so that the whole fetch is not kept alive.
                delivered.extend(has_row_keys.then(|| bytes::Bytes::copy_from_slice(&key)));
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        }
    };
    store.read_newest_first(topic, &mut visit).await
}

#[cfg(test)]
mod tests {
    use highwater_connector::Generation;
    use serde_json::json;

    use super::*;

    /// Returns the table that shows the progress of a trail. Each record is a table and an operation.
    fn last_read_table(trail: &[(&str, &str)], stored_index: u64) -> Option<String> {
        let mut found = TrailEnd::default();
        for (index, (table, op)) in trail.iter().enumerate().rev() {
            let code = (*op == "gap").then_some(DirectSinks::GAP_CODE);
            let value = json!({"op": op, "code": code, "source": {"schema": "s", "table": table}});
            let hw = Hw {
                generation: Generation::mint(),
                lane: None,
                position: "p".to_owned(),
                index: index as u64,
                part: 0,
                commit_time_us: None,
                table_version: None,
                xid: None,
                count: None,
                repeats_from_us: None,
            };

            let value = Some(value.to_string().into());
            let record = LoggedRecord { partition: 0, key: None, value, hw: Some(hw) };
            if found.visit(record, stored_index).is_break() {
                break;
            }
        }
        found.last_read.map(|read| read.table.table)
    }

    #[test]
    fn an_announcement_does_not_complete_an_earlier_direct_copy() {
        for op in ["gap", "ddl"] {
            assert_eq!(last_read_table(&[("a", "gap"), ("b", op)], 1), None, "{op}");

            let trail = [("a", "snapshot_end"), ("b", "gap"), ("c", op)];
            assert_eq!(last_read_table(&trail, 2), None, "{op}");
        }
    }

    #[test]
    fn an_announcement_does_not_hide_the_rows_before_it() {
        let trail = [("a", "r"), ("a", "snapshot_end"), ("b", "ddl"), ("b", "gap")];
        assert_eq!(last_read_table(&trail, 0).as_deref(), Some("a"));
    }
}

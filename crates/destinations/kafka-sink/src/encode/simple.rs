//! Encodes the records of the format `simple`. Their keys are those of the format `row`, whose
//! bytes stay the same when a key column is widened.

use highwater_cdc::Cell;
use highwater_cdc::decode::Operation;
use highwater_cdc::rules::events::{FilterTransition, SimpleEvent, SimpleTable};
use highwater_connect_data::DataError;
use highwater_connector::STATES_HEADER;
use highwater_kafka_client::OutgoingRecord;

use super::layout::TrailRow;
use super::{ChangedRows, EncodeResult, ID_HEADER, TopicEncoder, TopicLayout, record_id};
use crate::trail_change::TrailChange;

/// Returns the id by which consumers drop duplicates. `part` is the event's index in its change.
fn id_of(event: &TrailChange<'_>, part: u32) -> String {
    let id = record_id(event.hw, part);
    // A change from the source's log has a unique position. It has a `lane` (an ordered stream of
    // that log) or `repeats_from_us`. A snapshot's row has neither.
    if event.hw.lane.is_some() || event.hw.repeats_from_us.is_some() {
        return id;
    }
    // A restarted snapshot can give one position to two rows, so the trail's offset tells them
    // apart.
    format!("{id}:{}", event.record.offset)
}

/// Returns the operation of each event that a change becomes, with the row that has its key.
fn parts<'r, 'a>(
    operation: Operation,
    rows: &'r ChangedRows<'a>,
    splits_key_changes: bool,
) -> Vec<(Operation, Option<&'r TrailRow<'a>>)> {
    if rows.is_key_changed && splits_key_changes {
        // In a copy, a key change is a delete and an insert, so that compaction removes the old
        // key.
        vec![(Operation::Delete, rows.before.as_ref()), (Operation::Insert, rows.after.as_ref())]
    } else {
        vec![(operation, rows.after.as_ref().or(rows.before.as_ref()))]
    }
}

impl TopicEncoder {
    /// Returns the records of a row change, a truncate or a gap.
    pub(super) async fn encode_simple(
        &mut self,
        layout: &TopicLayout,
        table: &SimpleTable,
        event: &TrailChange<'_>,
        rows: &ChangedRows<'_>,
    ) -> EncodeResult<Vec<OutgoingRecord>> {
        let is_events = self.settings.is_events;
        let transition = FilterTransition::of(&event.record.headers);
        let envelope = event.envelope().map_err(|_| DataError::unfit("its envelope is invalid"))?;
        let parts = parts(event.operation(), rows, self.settings.splits_key_changes());

        let mut records = Vec::with_capacity(1);
        for (part, (operation, row)) in (0..).zip(parts) {
            if self.settings.records.skips(operation) {
                continue;
            }
            let key = match row {
                Some(row) => self.key(layout, &layout.cells(row, |_| Cell::Absent)).await?,
                None => None,
            };
            let id = id_of(event, part);
            let json = table
                .write(&SimpleEvent { operation, transition, ..SimpleEvent::new(&id, envelope) })
                .map_err(|error| DataError::unfit(format!("it {error}")))?;

            let mut outgoing = self.record(layout, key.clone(), Some(json.into()));
            // `verify` learns from this header that a copy's row is partial.
            if rows.is_partial() && event.lacks_values {
                outgoing.headers.push((STATES_HEADER.into(), envelope.states.encode().into()));
            }
            outgoing.headers.push((ID_HEADER.into(), id.into()));
            records.push(outgoing);

            // In a copy, a tombstone lets compaction remove the deleted key.
            let has_tombstones = !is_events && self.settings.records.has_tombstones;
            if operation == Operation::Delete && key.is_some() && has_tombstones {
                records.push(self.record(layout, key, None));
            }
        }
        Ok(records)
    }
}

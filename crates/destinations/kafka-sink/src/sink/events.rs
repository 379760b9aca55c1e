//! Selects the records of `mode: events`, and reports the changes that never reach their topics.
//!
//! In this mode a topic gets the application's changes, and no snapshot repairs it. The only
//! snapshot rows that it can get are the *first rows*: a table's rows at the destination's start.
//! So a *gap*, a record which reports that the source has missed changes, becomes a warning.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::batch::{Gap, TableEvent};
use highwater_cdc::rules::events::{FirstRows, is_event};
use highwater_cdc::schema::{CHANGES_REPLACED, MERGED_HEADER};
use highwater_cdc::source::CodedWarning;
use highwater_connector::LogRecord;
use highwater_kafka_client::OutgoingRecord;
use highwater_sink_task::copy::Defect;
use tokio::time::Instant;

use super::publisher::Publisher;
use crate::encode::TopicLayout;
use crate::error::Result;
use crate::missed::{MISSED_CHANGES, MissedChanges};
use crate::state::StateKey;
use crate::trail_change::TrailChange;

const UNLOGGED_CASCADE: &str = "MYSQL_CASCADE_NOT_LOGGED";

/// The time for which the sink's checkpoint keeps the warnings. The worker stores them permanently,
/// but only after the sink has committed their records. The checkpoint covers a crash between the
/// two.
const HANDOVER_TIME: Duration = Duration::from_hours(1);

/// The state that only a destination of events has.
pub(super) struct EventState {
    /// The warnings about changes that consumers have missed.
    pub(super) missed: MissedChanges,
    /// The time of the task's start, or of its latest warning.
    warned_at: Instant,
    /// The tables whose first rows have begun or ended. It decides which snapshot rows are sent.
    first_rows: FirstRows,
    /// The entries of `first_rows` that the state topic has.
    stored_first_rows: BTreeSet<String>,
}

impl EventState {
    pub(super) fn new(missed: MissedChanges, stored_first_rows: BTreeSet<String>) -> Self {
        let first_rows = FirstRows::recall(&stored_first_rows);
        Self { missed, warned_at: Instant::now(), first_rows, stored_first_rows }
    }

    /// Returns the records that store the changes of `first_rows`: `true` for each new entry, and a
    /// tombstone for each removed one.
    pub(super) fn take_changes(&mut self, state_topic: &str) -> Vec<OutgoingRecord> {
        if !self.first_rows.take_unstored() {
            return Vec::new();
        }

        let present: BTreeSet<_> = self.first_rows.stored().collect();
        let added = present.difference(&self.stored_first_rows).map(|entry| (entry, Some(&true)));
        let removed = self.stored_first_rows.difference(&present).map(|entry| (entry, None));
        let records = added
            .chain(removed)
            .map(|(entry, value)| StateKey::FirstRows(entry.clone()).record(state_topic, value))
            .collect();
        self.stored_first_rows = present;
        records
    }

    /// Returns the warnings that the next checkpoint must keep.
    pub(super) fn stored_missed(&self) -> MissedChanges {
        if self.warned_at.elapsed() < HANDOVER_TIME {
            self.missed.clone()
        } else {
            MissedChanges::default()
        }
    }

    fn warn(&mut self, warning: CodedWarning) {
        self.missed.add(warning);
        self.warned_at = Instant::now();
    }

    /// Warns of a gap at `record`. The subject is the same if the record is read again.
    fn note_gap(&mut self, record: &LogRecord, table: Option<&str>, cause: &str) {
        let table = table.unwrap_or("a table");
        let subject = format!("{table}@{}-{}", record.timestamp, record.offset);
        let text = format!("consumers have missed changes of {table} ({cause})");
        self.warn(CodedWarning::new(MISSED_CHANGES, [subject], text));
    }

    /// Warns that a message for the outbox is not an event. `reason` follows "because it".
    pub(super) fn note_left_out(&mut self, record: &LogRecord, reason: &str) {
        let subject = format!("outbox@{}-{}", record.timestamp, record.offset);
        let text = format!("a record of the outbox was left out, because it {reason}");
        self.warn(CodedWarning::new(MISSED_CHANGES, [subject], text));
    }

    /// Warns if a first snapshot has taken the place of changes.
    fn note_merged(&mut self, record: &LogRecord, table: Option<&str>) {
        if record.headers.iter().any(|(name, _)| name == MERGED_HEADER) {
            let text = format!(
                "consumers may have missed changes of {} from the time of its first snapshot",
                table.unwrap_or("a table")
            );
            self.warn(CodedWarning::new(CHANGES_REPLACED, table, text));
        }
    }
}

impl Publisher {
    /// Returns false for a record that `mode: events` leaves out, and warns if the record is a gap.
    /// In any other mode, all records are admitted.
    pub(super) fn admits_event(&mut self, change: &TrailChange<'_>) -> Result<bool> {
        let Some(events) = &mut self.events else { return Ok(true) };
        let record = change.record;
        let event = change.envelope()?;
        let is_first_row =
            self.topics.settings.sends_first_rows && events.first_rows.admits(record, event);
        let is_wanted = is_first_row || is_event(record, event);

        Ok(match change.event() {
            // This gap only reports that existing rows have a new column's default, which is no
            // event.
            TableEvent::Gap(Gap::MissingDefault) => false,
            TableEvent::Gap(_) => {
                let settings = &self.topics.settings;
                // The name under which the warning appears. `None` if the gap cannot have affected
                // this destination, which only an outbox can rule out.
                let name = match &settings.outbox {
                    Some(outbox) => outbox.gap_name(event, settings.selection.lists_tables()),
                    None => Some(event.qualified_table().unwrap_or("a table")),
                };
                if is_wanted && name.is_some() {
                    let cause = event.envelope.code.as_deref().unwrap_or("a gap");
                    events.note_gap(record, name, cause);
                }
                // Only the format `simple` has a record for a gap.
                is_wanted && self.topics.settings.is_simple
            }
            TableEvent::SnapshotEnd => {
                events.note_merged(record, event.qualified_table());
                false
            }
            // It creates the topic, so that consumers can subscribe before the first change.
            TableEvent::SnapshotBegin => true,
            TableEvent::Row | TableEvent::Truncate | TableEvent::SchemaChange => is_wanted,
        })
    }

    /// Applies a record that has no row to send: a truncate, a gap, a snapshot mark, a schema
    /// change, or a change without a table description (`layout`). Unlike in a copy, no key is
    /// removed.
    pub(super) async fn apply_event_mark(
        &mut self,
        event: &TrailChange<'_>,
        layout: Option<Arc<TopicLayout>>,
    ) -> Result<()> {
        let record = event.record;
        let kind = event.event();
        let is_change = matches!(kind, TableEvent::Row | TableEvent::Truncate);
        let Some(layout) = layout else {
            if is_change {
                self.note_loss(record, event.table_name(), Defect::SkippedChange);
            }
            return Ok(());
        };

        if is_change {
            // Kafka rejects a record without a key in a compacted topic.
            let is_compacted = self.open(&layout).await?.remote.is_compacted;
            if kind == TableEvent::Truncate
                && is_compacted
                && let Some(events) = &mut self.events
            {
                events.note_gap(record, event.table_name(), "a compacted topic takes no truncate");
                return Ok(());
            }
            return self.send_change(event, &layout).await;
        }

        // A gap has no key either. A table's former name must not write to the renamed table's
        // topic.
        if matches!(kind, TableEvent::Gap(_)) {
            let is_sent = !layout.content.is_dropped
                && !self.topics.is_former_name(&layout)
                && !self.open(&layout).await?.remote.is_compacted;
            return if is_sent { self.send_change(event, &layout).await } else { Ok(()) };
        }

        // A snapshot's start creates the topic. Other records only reopen a topic that exists.
        let creates_topic = kind == TableEvent::SnapshotBegin && !layout.content.is_dropped;
        let has_topic = self.topics.states().contains_key(&*layout.topic);
        if (creates_topic || has_topic) && !self.topics.is_former_name(&layout) {
            self.open(&layout).await?;
        }
        Ok(())
    }

    /// Notes that the topic of `table` lacks the effect of a change. Without `table`, any topic
    /// may. A copy records a defect of the topic, and a destination of events warns.
    pub(super) fn note_loss(&mut self, record: &LogRecord, table: Option<&str>, defect: Defect) {
        match &mut self.events {
            None => self.topics.note_defect(table, defect),
            Some(events) if defect == Defect::UnloggedCascade => {
                let text = format!(
                    "a foreign key may have changed rows of {}, which the source does not log",
                    table.unwrap_or("a table")
                );
                events.warn(CodedWarning::new(UNLOGGED_CASCADE, table, text));
            }
            Some(events) => events.note_gap(record, table, "a record was skipped"),
        }
    }
}

//! Applies the decisions of `highwater_sink_task::events` in `mode: events`, and stores their state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::batch::TableEvent;
use highwater_cdc::rules::events::FirstRows;
use highwater_connector::LogRecord;
use highwater_kafka_client::OutgoingRecord;
use highwater_sink_task::copy::Defect;
use highwater_sink_task::events::{EventSelector, MissedChanges};
use tokio::time::Instant;

use super::publisher::Publisher;
use crate::encode::TopicLayout;
use crate::error::Result;
use crate::state::StateKey;
use crate::trail_change::TrailChange;

/// The time for which the sink's checkpoint keeps the warnings. The worker stores them permanently,
/// but only after the sink has committed their records. The checkpoint covers a crash between the
/// two.
const HANDOVER_TIME: Duration = Duration::from_hours(1);

/// The state that only a destination of events has.
pub(super) struct EventState {
    /// The warnings about changes that consumers have missed.
    pub(super) missed: MissedChanges,
    /// The warnings as of the last commit.
    committed_missed: MissedChanges,
    /// The time of the task's start, or of the commit of its latest warning.
    warned_at: Instant,
    /// The tables whose first rows have begun or ended. It decides which snapshot rows are sent.
    first_rows: FirstRows,
    /// The entries of `first_rows` that the state topic has.
    stored_first_rows: BTreeSet<String>,
}

impl EventState {
    pub(super) fn new(missed: MissedChanges, stored_first_rows: BTreeSet<String>) -> Self {
        let first_rows = FirstRows::recall(&stored_first_rows);
        Self {
            committed_missed: missed.clone(),
            missed,
            warned_at: Instant::now(),
            first_rows,
            stored_first_rows,
        }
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
    pub(super) fn stored_missed(&mut self) -> MissedChanges {
        if self.missed != self.committed_missed {
            self.committed_missed.clone_from(&self.missed);
            self.warned_at = Instant::now();
        }
        if self.warned_at.elapsed() < HANDOVER_TIME {
            self.missed.clone()
        } else {
            MissedChanges::default()
        }
    }
}

impl Publisher {
    /// Returns false for a record that `mode: events` leaves out, and warns if the record is a gap.
    /// In any other mode, all records are admitted.
    pub(super) fn admits_event(&mut self, change: &TrailChange<'_>) -> Result<bool> {
        let Some(events) = &mut self.events else { return Ok(true) };
        let settings = &self.topics.settings;
        let selector = EventSelector {
            first_rows: settings.sends_first_rows.then_some(&mut events.first_rows),
            outbox: settings.outbox.as_ref(),
            lists_tables: settings.selection.lists_tables(),
            missed: &mut events.missed,
        };
        // The engine has applied the destination's rules.
        let is_wanted = selector.select(change.record, change.envelope()?, |_| true);

        Ok(match change.event() {
            // Only the format `simple` has a record for a gap.
            TableEvent::Gap(_) => is_wanted && settings.is_simple,
            // It creates the topic, so that consumers can subscribe before the first change.
            TableEvent::SnapshotBegin => true,
            _ => is_wanted,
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
                let cause = "a compacted topic takes no truncate";
                events.missed.note_gap(record, event.table_name(), cause);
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
        match (&mut self.events, table) {
            (None, _) => self.topics.note_defect(table, defect),
            (Some(events), Some(table)) if defect == Defect::UnloggedCascade => {
                events.missed.note_cascade(table);
            }
            (Some(events), _) => events.missed.note_gap(record, table, "a record was skipped"),
        }
    }
}

//! Holds a table with a lasting error at its own position, while the other tables continue.
//!
//! A held table's records are skipped, and wait in the trail. The stored checkpoint stays before the
//! first of them, and `positions` stores how far each table has got. Nothing is aborted, so no consumer
//! gets a record twice.
//!
//! `probe_holds` tests whether the first held record could be delivered now. If so, it fails the task.
//! The next task reads the trail from the checkpoint, and sends only what each table lacks.
//!
//! A compacted copy prefers `stops`, which reads the table again and so needs no old records.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::apply::Applied;
use highwater_cdc::batch::TableEvent;
use highwater_connector::remedy::Advice;
use highwater_connector::text::hide_row_data;
use highwater_connector::{ConnectorError, ErrorKind, Fact, Hw, advice};
use highwater_sink_task::{Entry, TrailItem, rebuilds_of};

use super::outbox::OutboxRole;
use super::publisher::Publisher;
use crate::encode::TopicLayout;
use crate::error::{CODES, Result, TOPIC_REJECTED};
use crate::positions::TablePositions;
use crate::trail_change::TrailChange;

/// The name under which the outbox waits. Its partitions, former names and topics share one position,
/// which keeps each aggregate in order.
const OUTBOX: &str = "outbox";

/// The first undelivered record of a table, and its error.
#[derive(Clone)]
struct TableHold {
    error: ConnectorError,
    entry: Entry<TrailItem>,
    /// `None` for the outbox, whose events name their topics.
    layout: Option<Arc<TopicLayout>>,
    /// Whether the record only waits for another table of its topic, such as its former name. Such
    /// a hold is not probed, because it ends with the other.
    is_queued: bool,
    /// Whether the topic's name is another table's, which continues.
    is_rival: bool,
}

/// Names a held table in a message.
fn subject(table: &str) -> String {
    if table == OUTBOX { "the outbox".to_owned() } else { format!("table {table}") }
}

/// The tables that this task holds, and the positions of those that earlier tasks held.
pub(super) struct TableHolds {
    positions: TablePositions,
    held: BTreeMap<String, TableHold>,
    /// A checkpoint before every record that is held.
    resume: Applied,
}

impl TableHolds {
    pub(super) fn new(positions: TablePositions) -> Self {
        Self { positions, held: BTreeMap::new(), resume: Applied::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn contains(&self, table: &str) -> bool {
        self.held.contains_key(table)
    }

    fn of_topic(&self, topic: &str) -> Option<&TableHold> {
        let mut holds = self.held.values().filter(|hold| !hold.is_rival);
        holds.find(|hold| hold.layout.as_ref().is_some_and(|it| *it.topic == *topic))
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.of_topic(topic).is_some()
    }

    /// Returns false for a record that was delivered, or that must wait.
    pub(super) fn is_due(&self, event: &TrailChange<'_>) -> bool {
        let table = event.table_name();
        self.positions.is_due(table, event.record.offset)
            && !table.is_some_and(|table| self.contains(table))
    }

    /// Returns false for an event of the outbox that was delivered, or that must wait.
    pub(super) fn is_outbox_due(&self, offset: i64) -> bool {
        self.positions.is_due(Some(OUTBOX), offset) && !self.contains(OUTBOX)
    }

    /// Notes the checkpoint before a batch, whose first record has `offset`.
    pub(super) fn begin_batch(&mut self, applied: &Applied, offset: i64) {
        if self.held.is_empty() {
            self.resume.clone_from(applied);
            // Without an offset, the next task would choose a new start.
            self.resume.next_offset.get_or_insert(offset);
        }
    }

    /// Returns the checkpoint and the positions to store, after the records that `applied` covers.
    pub(super) fn checkpoint(&mut self, applied: Applied) -> (Applied, TablePositions) {
        let next_offset = applied.next_offset.unwrap_or(0);
        self.positions.advance(next_offset, |table| self.held.contains_key(table));
        let checkpoint = if self.held.is_empty() { applied } else { self.resume.clone() };
        (checkpoint, self.positions.clone())
    }

    /// Returns each held table with its warning.
    pub(super) fn warnings(&self) -> impl Iterator<Item = (&str, Advice)> {
        self.held.iter().map(|(table, TableHold { error, .. })| {
            let text = advice!(
                "{} is stopped by {} while the others continue, and its changes wait in the \
                 trail: {}; {}",
                subject(table),
                error.code,
                error.what,
                error.remedy
            );
            (table.as_str(), text)
        })
    }

    /// Returns the facts with which a command that waits for the sink fails.
    pub(super) fn failure_facts(&self) -> Vec<Fact> {
        let Some((table, TableHold { error, .. })) = self.held.first_key_value() else {
            return Vec::new();
        };
        let what = format!("{} is stopped by {}: {}", subject(table), error.code, error.what);
        vec![("table_failure", hide_row_data(&what)), ("table_remedy", error.remedy.to_string())]
    }

    fn insert(&mut self, table: String, mut hold: TableHold, connector: &str) {
        hold.error = hold.error.of(connector);
        self.positions.hold(&table, hold.entry.record.offset);
        self.held.insert(table, hold);
    }
}

impl Publisher {
    /// Holds the table of `event`, of which nothing has been sent.
    pub(super) fn hold(
        &mut self,
        event: &TrailChange<'_>,
        layout: &Arc<TopicLayout>,
        error: ConnectorError,
    ) {
        // `is_due` looks a hold up by the name in the record, so that name comes first.
        let table = event.table_name().unwrap_or(&layout.content.table).to_owned();

        let is_queued = self.holds.has_topic(&layout.topic);
        let is_rival = self.collision(layout).is_some();
        let layout = Some(Arc::clone(layout));
        let hold = TableHold { error, entry: event.entry.clone(), layout, is_queued, is_rival };
        self.holds.insert(table, hold, &self.topics.settings.connector);
    }

    /// Holds all events of the outbox from `entry` on. Returns the error instead if the sink writes
    /// a transaction topic, with which no table may stop alone.
    pub(super) fn hold_outbox(
        &mut self,
        entry: &Entry<TrailItem>,
        error: ConnectorError,
    ) -> Result<()> {
        if !self.side.allows_stops() {
            return Err(error);
        }
        let hold = TableHold {
            error,
            entry: entry.clone(),
            layout: None,
            is_queued: false,
            is_rival: false,
        };
        self.holds.insert(OUTBOX.to_owned(), hold, &self.topics.settings.connector);
        Ok(())
    }

    fn collision(&self, layout: &TopicLayout) -> Option<ConnectorError> {
        self.topics.collision(layout, &self.transaction.state_topic.name, &self.side.names)
    }

    /// Returns the reason why the topic of a table cannot be written now.
    async fn refusal(&mut self, layout: &TopicLayout, hw: &Hw) -> Result<Option<ConnectorError>> {
        match self.collision(layout) {
            None => self.topics.refusal(layout, &self.trail.topic, hw.generation).await,
            collision => Ok(collision),
        }
    }

    /// Holds a table whose topic cannot be written now. Returns true if the record must not be applied.
    pub(super) async fn hold_if_refused(
        &mut self,
        event: &TrailChange<'_>,
        layout: &Arc<TopicLayout>,
    ) -> Result<bool> {
        let error = match self.holds.of_topic(&layout.topic) {
            Some(earlier) => Some(earlier.error.clone()),
            None if !layout.content.is_dropped => self.refusal(layout, event.hw).await?,
            None if !self.topics.states().contains_key(&*layout.topic) => None,
            // Somebody else's topic has none of the dropped table's keys, so nothing has to wait.
            None => match self.refusal(layout, event.hw).await? {
                Some(error) if error.code == TOPIC_REJECTED => return Ok(true),
                _ => None,
            },
        };

        let Some(error) = error else { return Ok(false) };
        if !self.side.allows_stops() {
            return Err(error);
        }
        self.hold(event, layout, error);
        Ok(true)
    }

    /// Holds the table of a bad record. A copy outside a pipeline fails instead, as in Kafka Connect.
    pub(super) async fn hold_rejected(
        &mut self,
        entry: &Entry<TrailItem>,
        error: ConnectorError,
    ) -> Result<()> {
        let may_hold = self.events.is_some() || rebuilds_of(&self.reporter).pipeline().is_some();
        if !may_hold || !self.side.allows_stops() || error.kind != ErrorKind::Data {
            return Err(error);
        }

        let Ok(event) = TrailChange::of(entry) else { return Err(error) };
        if self.outbox_role(&entry.record, event.envelope()?).await? == OutboxRole::Event {
            return self.hold_outbox(entry, error);
        }
        let Ok(Some(layout)) = self.layout(&event).await else { return Err(error) };
        self.hold(&event, &layout, error);
        Ok(())
    }

    /// Fails if a held table can continue, because only a new task reads its records again.
    pub(super) async fn probe_holds(&mut self) -> Result<()> {
        for (table, hold) in self.holds.held.clone() {
            if !hold.is_queued && self.would_accept(&hold).await? {
                let what = format!(
                    "{} can continue, so the task restarts at its position",
                    subject(&table)
                );
                return Err(CODES.interrupted(what));
            }
        }
        Ok(())
    }

    /// Returns true if the held record could be delivered now. Sends nothing.
    async fn would_accept(&mut self, hold: &TableHold) -> Result<bool> {
        let Ok(event) = TrailChange::of(&hold.entry) else { return Ok(false) };
        let Some(layout) = &hold.layout else {
            return self.would_publish(event.record, event.envelope()?).await;
        };
        if self.refusal(layout, event.hw).await?.is_some() {
            return Ok(false);
        }

        // The next task creates a missing topic, so its size limit is not known yet.
        let Some(remote) = self.topics.cluster.describe(&layout.target).await? else {
            return Ok(true);
        };
        // A record that is not encoded can only have been held by its topic's refusal.
        let is_encoded = match event.event() {
            TableEvent::Row => true,
            // A copy of a table with a key removes the keys instead of sending the truncate.
            TableEvent::Truncate => self.topics.settings.is_log() || layout.content.key.is_empty(),
            _ => false,
        };
        if !is_encoded {
            return Ok(true);
        }

        let Ok(rows) = layout.rows(&event) else { return Ok(false) };
        Ok(self.encode(&event, layout, &rows, remote.max_record_bytes).await.is_ok())
    }
}

//! Decides which errors stop only one table, and tests whether such a table can continue.
//!
//! A table stops before anything of its record is sent. Nothing is aborted, so no consumer gets a record
//! twice. The engine then withholds the table's records, and delivers them once `refusal_of` finds no
//! error.

use std::sync::Arc;

use highwater_cdc::batch::TableEvent;
use highwater_connector::{ConnectorError, ErrorKind, Hw, Retry};
use highwater_sink_task::{Entry, TrailItem, rebuilds_of};

use super::outbox::OutboxRole;
use super::publisher::Publisher;
use crate::encode::{ChangedRows, TopicLayout};
use crate::error::{Result, TOPIC_REJECTED};
use crate::state::OUTBOX;
use crate::trail_change::{TrailChange, unreadable};

/// The reason why a change has no records.
pub(super) enum EncodeFailure {
    /// The row is too large, or the format cannot express it.
    Row(ConnectorError),
    /// The registry has refused the table's schema.
    Schema(ConnectorError),
    /// The cause affects all tables.
    Other(ConnectorError),
}

impl Publisher {
    /// Returns an error as the status reports it. A command that waits for the sink fails with it.
    fn stop_error(&self, error: ConnectorError) -> ConnectorError {
        ConnectorError { retry: Retry::Never, ..error.of(&self.topics.settings.connector) }
    }

    /// Stops a table at the record of `event`, which ends the batch. Returns the error instead if the
    /// sink writes a transaction topic.
    pub(super) fn stop_table(
        &mut self,
        table: Option<&str>,
        event: &TrailChange<'_>,
        error: ConnectorError,
    ) -> Result<()> {
        let Some(table) = table.filter(|_| self.side.allows_stops()) else { return Err(error) };
        self.reporter.stop_table(table, Some(event.record.offset), self.stop_error(error));
        self.is_record_withheld = true;
        Ok(())
    }

    /// Returns the reason why the topic of a table cannot be written now.
    async fn topic_refusal(
        &mut self,
        layout: &TopicLayout,
        hw: &Hw,
    ) -> Result<Option<ConnectorError>> {
        match self.topics.collision(layout, &self.transaction.state_topic.name, &self.side.names) {
            None => self.topics.refusal(layout, &self.trail.topic, hw.generation).await,
            collision => Ok(collision),
        }
    }

    /// Stops a table whose topic cannot be written now. Returns true if the record must not be applied.
    pub(super) async fn stop_if_refused(
        &mut self,
        event: &TrailChange<'_>,
        layout: &Arc<TopicLayout>,
    ) -> Result<bool> {
        let is_dropped = layout.content.is_dropped;
        if is_dropped && !self.topics.states().contains_key(&*layout.topic) {
            return Ok(false);
        }
        let Some(error) = self.topic_refusal(layout, event.hw).await? else { return Ok(false) };
        if is_dropped {
            // Somebody else's topic has none of the dropped table's keys, so nothing has to wait.
            return Ok(error.code == TOPIC_REJECTED);
        }
        self.stop_table(event.table_name(), event, error).map(|()| true)
    }

    /// Stops the table of a change that cannot be encoded. A bad row returns its error instead, because
    /// `errors.tolerance` may skip it.
    pub(super) fn stop_unencoded(
        &mut self,
        event: &TrailChange<'_>,
        table: &str,
        failure: EncodeFailure,
    ) -> Result<()> {
        match failure {
            EncodeFailure::Row(error) => Err(error),
            // An outage fails the task, which retries. Once records were sent, that would repeat them.
            EncodeFailure::Other(error) if !self.transaction.has_sent() => Err(error),
            // The table has been changed since, and its read has the rows in the new schema.
            EncodeFailure::Schema(_)
                if self.events.is_none()
                    && rebuilds_of(&self.reporter).replaces(table, event.record.offset) =>
            {
                self.topics.note_gap(table);
                Ok(())
            }
            EncodeFailure::Schema(error) | EncodeFailure::Other(error) => {
                self.stop_table(event.table_name(), event, error)
            }
        }
    }

    /// Stops the table of a bad record. A copy outside a pipeline fails instead, as in Kafka Connect.
    pub(super) async fn stop_at_bad_record(
        &mut self,
        entry: &Entry<TrailItem>,
        error: ConnectorError,
    ) -> Result<()> {
        let may_stop = self.events.is_some() || rebuilds_of(&self.reporter).pipeline().is_some();
        if !may_stop || error.kind != ErrorKind::Data {
            return Err(error);
        }

        let Ok(event) = TrailChange::of(entry) else { return Err(error) };
        if self.outbox_role(&entry.record, event.envelope()?).await? == OutboxRole::Event {
            return self.stop_table(Some(OUTBOX), &event, error);
        }
        let Ok(Some(_)) = self.layout(&event).await else { return Err(error) };
        self.stop_table(event.table_name(), &event, error)
    }

    /// Returns the error with which the record of a stopped table would be refused now. Sends nothing.
    pub(super) async fn refusal_of(
        &mut self,
        table: &str,
        entry: &Entry<TrailItem>,
    ) -> Result<Option<ConnectorError>> {
        let event = TrailChange::of(entry)?;
        let error = match table {
            OUTBOX => self.outbox_refusal(event.record, event.envelope()?).await?,
            _ => self.table_refusal(&event).await?,
        };
        // This adds the remedy that rebuilds the table.
        let rebuilds = rebuilds_of(&self.reporter);
        let error = error.and_then(|error| rebuilds.excuse(&entry.record, error).err());
        Ok(error.map(|error| self.stop_error(error)))
    }

    async fn table_refusal(&mut self, event: &TrailChange<'_>) -> Result<Option<ConnectorError>> {
        let Some(layout) = self.layout(event).await? else { return Ok(None) };
        if let Some(error) = self.topic_refusal(&layout, event.hw).await? {
            return Ok(Some(error));
        }

        // The next pass creates a missing topic, so its size limit is not known yet.
        let Some(remote) = self.topics.cluster.describe(&layout.target).await? else {
            return Ok(None);
        };
        // A record that is not encoded can only have been stopped by its topic's refusal.
        let is_encoded = match event.event() {
            TableEvent::Row => true,
            // A copy of a table with a key removes the keys instead of sending the truncate.
            TableEvent::Truncate => self.topics.settings.is_log() || layout.content.key.is_empty(),
            _ => false,
        };
        if !is_encoded {
            return Ok(None);
        }

        let rows = match layout.rows(event) {
            Ok(rows) => rows,
            Err(reason) => {
                let reason = format!("in {}, {reason}", layout.content.table);
                return Ok(Some(unreadable(event.record, &reason)));
            }
        };
        Ok(match self.encode(event, &layout, &rows, remote.max_record_bytes).await {
            Ok(_) => None,
            Err(
                EncodeFailure::Row(error)
                | EncodeFailure::Schema(error)
                | EncodeFailure::Other(error),
            ) => Some(error),
        })
    }

    /// Returns true if a read would get past the row that a change leaves. The topic must be a compacted
    /// copy, whose consumers need only the last record of each key.
    pub(super) async fn accepts_new_row(&mut self, entry: &Entry<TrailItem>) -> Result<bool> {
        let Ok(event) = TrailChange::of(entry) else { return Ok(false) };
        let Some(layout) = self.layout(&event).await? else { return Ok(false) };
        let remote = self.topics.cluster.describe(&layout.target).await?;
        let Some(remote) = remote.filter(|it| it.keeps_only_latest()) else { return Ok(false) };
        if self.topic_refusal(&layout, event.hw).await?.is_some() {
            return Ok(false);
        }

        Ok(match layout.rows(&event).map(ChangedRows::into_new_row) {
            Ok(Some(row)) => {
                self.encode(&event, &layout, &row, remote.max_record_bytes).await.is_ok()
            }
            // The row was deleted.
            Ok(None) => true,
            Err(_) => false,
        })
    }
}

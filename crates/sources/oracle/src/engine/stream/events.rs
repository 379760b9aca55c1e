//! Writes events to the ops topic, dead letters, and Debezium's notifications.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_cdc::debezium::side::Notification;
use highwater_cdc::snapshot::Progress;

use super::{ChangeStream, now_ms};
use crate::delivery::{DeadLetter, OpsEvent, OpsKind};
use crate::engine::notifications::Data;
use crate::engine::ops_events::listed;
use crate::engine::output::{Closed, RecordOutput};
use crate::engine::state::SentRecord;
use crate::mining::objects::TableChanges;
use crate::schema::Effect;
use crate::{OracleError, RedoRow, SessionError, TableName};

impl<O: RecordOutput> ChangeStream<O> {
    /// Reports an event on the ops topic.
    pub(in crate::engine) fn emit_event(&mut self, event: &OpsEvent) {
        let position = self.safe_position();
        let resume = Some(self.progress.resume_scn());
        self.outbox.push_internal(self.delivery.ops(event, resume, position, now_ms()));
    }

    /// Emits a dead letter that belongs to no delivered transaction.
    pub(in crate::engine) fn emit_dead_letter(&mut self, letter: &DeadLetter) {
        let position = self.safe_position();
        self.outbox.records.push(self.delivery.dead_letter(letter, position, now_ms()));
    }

    pub(in crate::engine) fn report_ddl(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        sql: &str,
        effect: &Effect,
    ) {
        let kind = match effect {
            Effect::Next { .. } => OpsKind::DdlApplied,
            _ => OpsKind::DdlSeen,
        };
        let details = vec![
            ("table", table.to_string()),
            ("scn", row.at.scn.to_string()),
            ("sql", sql.to_owned()),
        ];
        self.emit_event(&OpsEvent::new(kind, details));
    }

    pub(in crate::engine) fn report_startup(&mut self) {
        let details = vec![
            ("tables", self.miner.objects().tables().len().to_string()),
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ];
        self.emit_event(&OpsEvent::new(OpsKind::Startup, details));
    }

    /// Writes the complete transactions, and then a stop event as the last record.
    pub(in crate::engine) fn report_stop(&mut self, error: &OracleError) -> Result<(), Closed> {
        self.outbox.drop_partial_transaction();
        self.outbox.flush()?;
        let Some(SentRecord { position, boundary }) = self.outbox.last_sent() else {
            return Ok(());
        };
        let mut event = self.delivery.ops(&OpsEvent::stop(error), None, position, now_ms());
        // An event inside a source transaction must not end the Kafka transaction.
        event.boundary = boundary;
        self.outbox.records.push(event);
        self.outbox.flush()
    }

    pub(super) fn report_reconnected(&mut self, error: &SessionError, lost: Duration) {
        let details = vec![
            ("after_ms", lost.as_millis().to_string()),
            ("message", error.to_string()),
            ("mined_to_scn", self.miner.cursor().scn.to_string()),
        ];
        self.emit_event(&OpsEvent::new(OpsKind::Reconnected, details));
    }

    pub(super) fn report_replay(&mut self, tables: &BTreeSet<TableName>) {
        let details =
            vec![("tables", listed(tables)), ("from_scn", self.miner.cursor().scn.to_string())];
        self.emit_event(&OpsEvent::new(OpsKind::DictionaryReplay, details));
    }

    pub(in crate::engine) fn report_table_changes(&mut self, changes: &TableChanges) {
        let events =
            [(OpsKind::TableAdded, &changes.added), (OpsKind::TableRemoved, &changes.removed)];
        for (kind, tables) in events {
            if !tables.is_empty() {
                self.emit_event(&OpsEvent::new(kind, vec![("tables", listed(tables))]));
            }
        }
    }

    /// Sends a Debezium notification to the enabled channels. `request` is the ID of the snapshot
    /// request, or `None` for the initial snapshot.
    pub(in crate::engine) fn notify(
        &mut self,
        request: Option<&str>,
        kind: &'static str,
        data: Data,
    ) {
        let options = &self.settings.output.debezium.options;
        if options.logs_notifications {
            tracing::info!(request, ?data, "snapshot notification {kind}");
        }
        if options.notification_topic.is_some() {
            let notification = Notification { request: request.map(str::to_owned), kind, data };
            let position = self.safe_position();
            if let Some(record) = self.delivery.notification(&notification, position, now_ms()) {
                self.outbox.push_internal(record);
            }
        }
    }

    /// Sends a progress notification for the running snapshot, if that is the initial snapshot or a
    /// Debezium signal requested it.
    pub(in crate::engine) fn notify_progress(
        &mut self,
        progress: &Progress,
        kind: &'static str,
        data: Data,
    ) {
        let request = progress.request().map(str::to_owned);
        let has_more = progress.queued.iter().any(|it| Some(&it.id) == request.as_ref());
        let is_reported = progress.is_running() && (request.is_some() || !progress.is_scoped());
        // A request that is queued in several parts completes with its last part.
        if is_reported && !(kind == "COMPLETED" && has_more) {
            self.notify(request.as_deref(), kind, data);
        }
    }
}

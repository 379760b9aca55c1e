//! Heartbeats, which advance the position while no captured table changes. They need no write to
//! the source database.

use std::sync::Arc;
use std::time::Instant;

use highwater_cdc::debezium::side;
use highwater_cdc::route::plain_record;
use highwater_connector::{Position, SourceRecord};

use super::record::{Object, server_key};
use crate::Scn;
use crate::delivery::output::Delivery;

/// The reason for a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HeartbeatReason {
    /// The task is starting and stores its position before any change.
    Start,
    /// No other record carries the current position, for example because nothing was delivered
    /// during the heartbeat interval.
    Quiet,
}

/// The content of a heartbeat record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Heartbeat {
    /// The reason for this heartbeat.
    pub reason: HeartbeatReason,
    /// The SCN from which a restart would read redo.
    pub resume: Scn,
    /// The SCN up to which redo has been mined, or `None` if nothing has been mined.
    pub mined_to: Option<Scn>,
}

impl Delivery {
    /// Returns true if `heartbeat.interval.ms` has passed since the last heartbeat in Debezium's format.
    pub(crate) fn is_debezium_heartbeat_due(&self) -> bool {
        let Some((_, interval)) = &self.output.debezium.options.heartbeat else { return false };
        self.last_heartbeat.is_none_or(|last| last.elapsed() >= *interval)
    }

    /// Returns a heartbeat record in Debezium's format, or `None` if Debezium heartbeats are
    /// disabled.
    pub(crate) fn debezium_heartbeat(
        &mut self,
        position: Arc<dyn Position>,
        now_ms: i64,
    ) -> Option<SourceRecord> {
        self.last_heartbeat = Some(Instant::now());
        let (topic, _) = self.output.debezium.options.heartbeat.as_ref()?;
        let heartbeat = side::heartbeat(self.server(), now_ms.saturating_mul(1_000));
        Some(SourceRecord { boundary: true, ..self.records.side(topic, heartbeat, position) })
    }

    /// Returns a notification record in Debezium's format, or `None` if no notification topic is
    /// configured.
    pub(crate) fn notification(
        &self,
        notification: &side::Notification,
        position: Arc<dyn Position>,
        now_ms: i64,
    ) -> Option<SourceRecord> {
        let topic = self.output.debezium.options.notification_topic.as_ref()?;
        let values = notification.record(self.server(), now_ms.saturating_mul(1_000));
        Some(SourceRecord { boundary: true, ..self.records.side(topic, values, position) })
    }

    /// Builds the record for a heartbeat.
    pub(crate) fn heartbeat(
        &self,
        heartbeat: &Heartbeat,
        position: Arc<dyn Position>,
        now_ms: i64,
    ) -> SourceRecord {
        let mined_to = heartbeat.mined_to.map(|scn| scn.to_string());
        let value = Object::default()
            .number("ts_ms", now_ms)
            .text("resume_scn", &heartbeat.resume.to_string())
            .optional("mined_to_scn", mined_to.as_deref())
            .text(
                "reason",
                match heartbeat.reason {
                    HeartbeatReason::Start => "start",
                    HeartbeatReason::Quiet => "quiet",
                },
            );
        let key = server_key(self.server());
        plain_record(&self.own_topics().heartbeat, key, value.close(), position)
    }
}

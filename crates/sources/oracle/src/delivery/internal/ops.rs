//! Operational events for operators and monitoring programs. They never contain row values.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::route::plain_record;
use highwater_connector::{Position, SourceRecord};

use super::record::{Object, server_key, truncate_text};
use crate::delivery::output::Delivery;
use crate::{Change, Committed, OracleError, Scn};

/// The type of an operational event.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum OpsKind {
    /// The task has started.
    Startup,
    /// The task stops because of an error.
    Stop,
    /// A DDL statement was read from the redo.
    DdlSeen,
    /// A DDL changed a table's layout.
    DdlApplied,
    /// A range of redo was mined again with a data dictionary stored in the redo, because the
    /// current dictionary no longer matches its rows.
    DictionaryReplay,
    /// A dictionary build into the redo succeeded or failed.
    DictionaryBuild,
    /// Capture of a table has started.
    TableAdded,
    /// A table is no longer captured.
    TableRemoved,
    /// The database sessions were reopened.
    Reconnected,
    /// A row that LogMiner cannot express as a statement was sent to the dead letter topic.
    UnsupportedRow,
    /// An undecodable row was sent to the dead letter topic.
    DecodeErrorDlq,
    /// A transaction was discarded because of its age.
    TransactionDiscarded,
    /// An open transaction was dropped as an orphan, because its database session no longer exists.
    TransactionOrphanReleased,
    /// A database transaction is split across several Kafka transactions.
    TransactionSplit,
    /// A snapshot chunk has been delivered.
    SnapshotChunkDone,
    /// A snapshot is complete.
    SnapshotComplete,
    /// The task acknowledges a signal and reports its outcome.
    SignalAck,
    /// An operator has moved the offset.
    OffsetsSet,
    /// The task has started from an offset that an operator moved forward, so some changes were
    /// skipped.
    Gap,
}

impl OpsKind {
    /// Returns the event type's name as written in the record.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::Stop => "stop",
            Self::DdlSeen => "ddl-seen",
            Self::DdlApplied => "ddl-applied",
            Self::DictionaryReplay => "dictionary-replay",
            Self::DictionaryBuild => "dictionary-build",
            Self::TableAdded => "table-added",
            Self::TableRemoved => "table-removed",
            Self::Reconnected => "reconnected",
            Self::UnsupportedRow => "unsupported-row",
            Self::DecodeErrorDlq => "decode-error-dlq",
            Self::TransactionDiscarded => "transaction-discarded",
            Self::TransactionOrphanReleased => "transaction-orphan-released",
            Self::TransactionSplit => "transaction-split",
            Self::SnapshotChunkDone => "snapshot-chunk-done",
            Self::SnapshotComplete => "snapshot-complete",
            Self::SignalAck => "signal-ack",
            Self::OffsetsSet => "offsets-set",
            Self::Gap => "gap",
        }
    }
}

/// An operational event. Each text is truncated to 2,000 characters when written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpsEvent {
    /// The event type.
    pub kind: OpsKind,
    /// The event's details, as names and values.
    pub details: Vec<(&'static str, String)>,
}

impl OpsEvent {
    /// Creates an event with these details.
    pub const fn new(kind: OpsKind, details: Vec<(&'static str, String)>) -> Self {
        Self { kind, details }
    }

    /// Returns the key and value of the event's record.
    pub(crate) fn encode(&self, server: &str, resume: Option<Scn>, now_ms: i64) -> (Bytes, Bytes) {
        let resume = resume.map(|scn| scn.to_string());
        let details = self.details.iter();
        let details =
            details.fold(Object::default(), |object, (name, text)| object.text(name, text));
        let value = Object::default()
            .number("v", 1)
            .text("type", self.kind.text())
            .number("ts_ms", now_ms)
            .text("server", server)
            .optional("resume_scn", resume.as_deref())
            .json("details", &details.close());
        (server_key(server), value.close())
    }

    /// Writes the event to the server's log. SQL and error texts stay in the ops topic, because they
    /// can quote values or parts of the configuration.
    fn log(&self, server: &str) {
        use OpsKind as K;
        let details =
            self.details.iter().filter(|(name, _)| !["sql", "message", "action"].contains(name));
        let details: Vec<_> =
            details.map(|(name, text)| format!(" {name}={:?}", truncate_text(text))).collect();
        let kind = self.kind.text();
        let details = details.concat();
        let is_skipped = self.details.iter().any(|(name, _)| *name == "skipped");
        match self.kind {
            K::SnapshotChunkDone | K::DdlSeen => tracing::debug!(server, "{kind}:{details}"),
            K::Stop
            | K::UnsupportedRow
            | K::DecodeErrorDlq
            | K::TransactionDiscarded
            | K::TransactionOrphanReleased => tracing::warn!(server, "{kind}:{details}"),
            _ if is_skipped => tracing::warn!(server, "{kind}:{details}"),
            _ => tracing::info!(server, "{kind}:{details}"),
        }
    }

    /// Creates the event for a task that stops with `error`.
    pub fn stop(error: &OracleError) -> Self {
        let details = vec![
            ("code", error.code.to_string()),
            ("message", error.what.clone()),
            ("action", error.remedy.to_string()),
        ];
        Self::new(OpsKind::Stop, details)
    }

    /// Creates the event that reports that a database transaction is split across Kafka
    /// transactions. The first split follows `changes` changes.
    pub(crate) fn split(committed: &Committed, changes: u64) -> Self {
        let details = vec![
            ("xid", committed.key.to_string()),
            ("commit_scn", committed.commit.scn.to_string()),
            ("events", committed.count.to_string()),
            ("first_cut", changes.to_string()),
        ];
        Self::new(OpsKind::TransactionSplit, details)
    }

    /// Creates the event for a change that was sent to the dead letter topic.
    pub(crate) fn dead_letter(committed: &Committed, change: &Change, error: &OracleError) -> Self {
        let details = vec![
            ("table", change.table.to_string()),
            ("xid", committed.key.to_string()),
            ("scn", change.at.scn.to_string()),
            ("message", error.what.clone()),
        ];
        Self::new(OpsKind::DecodeErrorDlq, details)
    }
}

impl Delivery {
    /// Logs an event and returns its record. `resume` is the SCN from which a restart would read
    /// redo, if known.
    pub fn ops(
        &self,
        event: &OpsEvent,
        resume: Option<Scn>,
        position: Arc<dyn Position>,
        now_ms: i64,
    ) -> SourceRecord {
        event.log(self.server());
        let (key, value) = event.encode(self.server(), resume, now_ms);
        plain_record(&self.own_topics().ops, key, value, position)
    }
}

//! The reasons for closing a WebSocket connection. Each reason determines the close code and the
//! error record that the client receives last.

use highwater_cdc::decode::DecodeError;
use highwater_kafka_client::KafkaError;
use serde_json::{Value, json};

use crate::api_error::KEPT;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;
use crate::source::cursor::{Cursor, Interruption};
use crate::source::log::TopicPartition;

/// WebSocket close codes. Codes from 4000 are specific to Highwater.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CloseCode {
    /// The server is shutting down.
    GoingAway = 1001,
    /// The client violated the WebSocket framing rules.
    ProtocolError = 1002,
    /// A text message from the client is not valid UTF-8.
    NotText = 1007,
    /// A message from the client is too large.
    TooLarge = 1009,
    /// The client's credential is no longer valid.
    CredentialEnded = 4000,
    /// The client's read permissions were reduced.
    GrantWithdrawn = 4001,
    /// The client sent an unexpected message.
    Unexpected = 4002,
    /// A newer connection with the same consumer name has replaced this connection.
    Fenced = 4003,
    /// The client did not answer pings in time.
    Liveness = 4004,
    /// The client has stopped reading its pending messages.
    Slow = 4011,
    /// The stream was changed or deleted.
    Reconfigured = 4012,
    /// A record cannot be truncated to fit `maxRecordSize`.
    RecordTooLarge = 4013,
    /// Records were deleted from the topic before they could be sent.
    Purged = 4014,
    /// The topic was truncated or recreated while the connection was open.
    HistoryChanged = 4015,
    /// The topic contains a record that cannot be decoded.
    Undecodable = 4016,
    /// The log cannot be read.
    LogUnavailable = 4020,
}

/// The reason that a connection ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CloseReason {
    /// The client disconnected, or the network failed.
    Left,
    /// The server closes the connection with an error record.
    Closed { close: CloseCode, code: &'static str, what: String, remedy: String },
}

impl CloseCode {
    /// Returns the reconnect advice for the client: `now`, `later` or `never`.
    const fn retry(self) -> &'static str {
        match self {
            Self::GoingAway | Self::LogUnavailable => "later",
            Self::Liveness | Self::Slow | Self::Reconfigured => "now",
            _ => "never",
        }
    }
}

impl From<KafkaError> for CloseReason {
    fn from(error: KafkaError) -> Self {
        Self::closed(
            CloseCode::LogUnavailable,
            "log_unavailable",
            format!("the log cannot be read: {error}"),
            "reconnect in a few seconds with the last pos",
        )
    }
}

impl CloseReason {
    pub(crate) fn closed(
        close: CloseCode,
        code: &'static str,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self::Closed { close, code, what: what.into(), remedy: remedy.into() }
    }

    pub(crate) fn shutdown() -> Self {
        Self::closed(
            CloseCode::GoingAway,
            "server_stopping",
            "the server is stopping",
            "reconnect with the pos of the last record that you processed",
        )
    }

    pub(crate) fn reconfigured(stream: &str) -> Self {
        Self::closed(
            CloseCode::Reconfigured,
            "stream_reconfigured",
            format!("the configuration of stream {stream} was changed"),
            "reconnect with the last pos; if the pos is rejected, the encoding has changed",
        )
    }

    pub(crate) fn deleted(stream: &str) -> Self {
        Self::closed(
            CloseCode::Reconfigured,
            "stream_deleted",
            format!("the stream {stream} was deleted"),
            "find out why the stream was deleted; a new stream with the same name and encoding accepts the \
             same positions",
        )
    }

    fn purged(next: i64, log_start: i64) -> Self {
        Self::closed(
            CloseCode::Purged,
            "records_purged",
            format!(
                "records from offset {next} were deleted before they could be sent; the oldest available \
                 offset is {log_start}"
            ),
            "reconnect with the last pos and onGone=next to resume after the gap, or reconcile",
        )
    }

    fn history_changed(topic: &str) -> Self {
        Self::closed(
            CloseCode::HistoryChanged,
            "history_changed",
            format!("the topic {topic} was truncated or recreated while this connection was open"),
            "reconcile, then reconnect with begin=earliest",
        )
    }

    pub(crate) fn interrupted(cursor: &Cursor, interruption: Interruption) -> Self {
        match interruption {
            Interruption::Purged { log_start } => Self::purged(cursor.next(), log_start),
            Interruption::HistoryChanged => Self::history_changed(&cursor.source.topic),
            Interruption::Unavailable(error) => error.into(),
        }
    }

    pub(crate) fn undecodable(source: &TopicPartition, error: &DecodeError) -> Self {
        let TopicPartition { topic, partition } = source;
        let behind = error.offset + 1;
        Self::closed(
            CloseCode::Undecodable,
            "record_undecodable",
            format!("topic {topic}: {error}"),
            format!(
                "check what writes to the topic besides its connector. Records are never skipped \
                 automatically. To skip this record, wait until all consumers have read the earlier records, \
                 delete the records of partition {partition} before offset {behind} (for example with \
                 kafka-delete-records), and reconnect with the last pos and onGone=next, which reports the \
                 gap"
            ),
        )
    }

    pub(super) fn too_large(offset: i64, max_bytes: usize) -> Self {
        Self::closed(
            CloseCode::RecordTooLarge,
            "record_oversize",
            format!(
                "the record at offset {offset} exceeds {max_bytes} bytes even after its large values are truncated"
            ),
            "raise maxRecordSize or set truncateOrChunk to chunk, then reconnect with the last pos",
        )
    }

    pub(crate) fn rule_not_granted(table: &str, column: &str) -> Self {
        Self::closed(
            CloseCode::GrantWithdrawn,
            "rule_not_granted",
            format!(
                "a rule of the stream tests column {column} of {table}, which the user may not read"
            ),
            format!(
                "ask an administrator for the grant 'read column {table}.{column}', then reconnect"
            ),
        )
    }

    pub(crate) fn undescribed(table: &str, version: u32, topic: &str) -> Self {
        Self::closed(
            CloseCode::LogUnavailable,
            "table_description_missing",
            format!("version {version} of table {table} is not described in topic {topic}"),
            "check that the schema topic is complete and readable, then reconnect with the last pos",
        )
    }

    /// Returns the error record to send last, or None if the client has disconnected.
    pub(crate) fn record(&self, encoding: &Encoding) -> Option<Value> {
        let Self::Closed { close, code, what, remedy } = self else { return None };
        Some(json!({
            encoding.meta_fields.name_or_default(Meta::OpType): "ERROR",
            "code": code,
            "what": what,
            "kept": KEPT,
            "do": remedy,
            "close_code": *close as u16,
            "retry": close.retry(),
        }))
    }
}

//! The library's errors.

use serde::Deserialize;
use serde_json::Value;

use crate::{Gap, Scope};

/// An error of this library, with a stable [code](Self::code).
///
/// A [`Consumer`](crate::Consumer) handles [retryable](Self::is_retryable) errors itself and
/// returns only the others. An error does not move the stored checkpoint.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server rejected or closed the connection.
    #[error("{}: {}; {}", .0.code, .0.what, .0.remedy)]
    Refused(Box<Refusal>),
    /// The server is unreachable, closed the connection, or stopped responding.
    #[error("the connection was lost: {0}")]
    Lost(String),
    /// Changes are missing, and `accept_gaps` is not set.
    #[error("{}; reconcile, then resume with accept_gaps", .0.what)]
    Gap(Gap),
    /// The consumer started at `now` and was interrupted before its first commit. Starting at `now`
    /// again would skip the changes in between.
    #[error(
        "the consumer started at now and stopped before its first commit; \
         set begin to an earlier time"
    )]
    PositionUnknown,
    /// Another consumer writes the same checkpoint.
    #[error("checkpoint {0} has another writer; run only one consumer with this name")]
    CheckpointTaken(Scope),
    /// The store cannot be read or written.
    #[error("the checkpoint store failed: {0}")]
    Store(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A message, record or transaction exceeds `max_bytes`.
    #[error("a message, record or transaction is larger than max_bytes; increase max_bytes")]
    TooLarge,
    /// The stream sent a record that this library cannot interpret.
    #[error("the stream cannot be read: {0}")]
    Unreadable(String),
    /// A certificate cannot be read, or one side does not trust the other.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// An option has an invalid value.
    #[error("the options are invalid: {0}")]
    Options(&'static str),
}

impl Error {
    /// Returns the stable code, which comes from the server or from this library.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused(refusal) => &refusal.code,
            Self::Lost(_) => "connection_lost",
            Self::Gap(gap) => &gap.code,
            Self::PositionUnknown => "position_unknown",
            Self::CheckpointTaken(_) => "checkpoint_taken",
            Self::Store(_) => "store_failed",
            Self::TooLarge => "too_large",
            Self::Unreadable(_) => "unreadable",
            Self::Tls(_) => "tls_failed",
            Self::Options(_) => "options_invalid",
        }
    }

    /// Returns whether reconnecting may succeed.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_retryable,
            other => matches!(other, Self::Lost(_)),
        }
    }

    /// Builds the error for a WebSocket handshake that was rejected with this HTTP status and body.
    /// The body need not be JSON, because the response may come from a proxy.
    pub(crate) fn from_http_response(status: u16, body: &[u8]) -> Self {
        let body = serde_json::from_slice(body).unwrap_or_default();
        Self::refused(&body, &format!("HTTP_{status}"), matches!(status, 408 | 429 | 500..))
    }

    /// Builds an error from the `ERROR` record that the server sends before it closes a connection.
    pub(crate) fn from_error_record(record: &Value) -> Self {
        Self::refused(record, "unreadable", record["retry"] == "now" || record["retry"] == "later")
    }

    fn refused(body: &Value, default_code: &str, is_retryable: bool) -> Self {
        let text = |name| body[name].as_str();
        Self::Refused(Box::new(Refusal {
            code: text("code").unwrap_or(default_code).to_owned(),
            what: text("what").or(text("message")).unwrap_or("connection rejected").to_owned(),
            remedy: text("do").unwrap_or("see the server's log").to_owned(),
            retained: Bounds::deserialize(&body["positions"]).ok(),
            is_retryable,
        }))
    }
}

/// The server's reason for rejecting or closing a connection.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The error code, such as `position_gone`.
    pub code: String,
    /// A description of the error.
    pub what: String,
    /// The recommended action.
    pub remedy: String,
    /// The range of records that the server still retains. It is set if the server rejected the
    /// requested start position.
    pub retained: Option<Bounds>,
    is_retryable: bool,
}

/// The oldest and newest records that the server retains in the log from which a stream reads.
#[derive(Clone, Debug, Deserialize)]
pub struct Bounds {
    /// The generation id of the newest record. Source positions can be compared only within one
    /// generation.
    pub generation: Option<String>,
    /// The oldest retained record.
    pub oldest: Option<Edge>,
    /// The newest retained record.
    pub newest: Option<Edge>,
}

/// The position and commit time of the oldest or newest record that the server retains for a
/// stream.
#[derive(Clone, Debug, Deserialize)]
pub struct Edge {
    /// The position after the record.
    pub pos: String,
    /// The commit time, in ISO 8601.
    pub time: Option<String>,
}

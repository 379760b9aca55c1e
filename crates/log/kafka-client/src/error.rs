//! Errors of the client.

use highwater_protocol::ErrorCode;

/// An error from the Kafka client.
#[derive(Debug, Clone, thiserror::Error)]
pub enum KafkaError {
    /// No broker responded within the timeout.
    #[error("no broker at {bootstrap} responded: {detail}")]
    Unreachable {
        /// Address list that was tried.
        bootstrap: String,
        /// The error of the last attempt.
        detail: String,
    },
    /// The cluster answered with an error code.
    #[error("{what}: {name} ({code}){detail}")]
    Refused {
        /// The operation, such as `fetch orders-0 at offset 17`.
        what: String,
        /// Kafka's error code.
        code: i16,
        /// Kafka's name of the code, such as `OFFSET_OUT_OF_RANGE`.
        name: &'static str,
        /// The broker's error message, prefixed with a separator so that it can be appended to this
        /// error's text. Empty if the broker sent none.
        detail: String,
    },
    /// The topic or partition does not exist.
    #[error("topic {topic} partition {partition} does not exist")]
    UnknownPartition {
        /// The requested topic.
        topic: String,
        /// The requested partition.
        partition: i32,
    },
    /// A response or stored record data cannot be decoded.
    #[error("{what} cannot be read: {detail}")]
    Malformed {
        /// Description of the data being decoded.
        what: String,
        /// The decoding error.
        detail: String,
    },
    /// The broker does not support a required API version.
    #[error("the broker does not support {what}")]
    Unsupported {
        /// The unsupported feature.
        what: String,
    },
    /// The broker rejected the login or failed identity verification. Retrying does not help.
    #[error("authentication failed: {detail}")]
    Authentication {
        /// The broker's address and the cause.
        detail: String,
    },
    /// A record could not be written, or the outcome of the write is unknown.
    #[error("writing to {topic} failed: {detail}")]
    Write {
        /// Topic written to.
        topic: String,
        /// Kafka's error code, if the cluster rejected the write.
        code: Option<i16>,
        /// Description of the cause.
        detail: String,
        /// True if the writer is unusable and must be recreated. False if only this record was
        /// rejected and the writer can continue.
        fatal: bool,
    },
    /// Another producer has taken the transactional id.
    #[error("transactional id {transactional_id} was taken over by another producer: {detail}")]
    Fenced {
        /// The transactional id that was taken over.
        transactional_id: String,
        /// The error reported by the cluster.
        detail: String,
    },
    /// A transaction exceeded its timeout and the cluster aborted it. It is also possible that
    /// another producer took over its transactional id.
    #[error(
        "a transaction of {transactional_id} was aborted because it was open for {open_ms} ms, longer than \
         its timeout of {timeout_ms} ms: {detail}"
    )]
    TransactionTimedOut {
        /// The transactional id.
        transactional_id: String,
        /// Time for which the transaction was open, in milliseconds.
        open_ms: u128,
        /// The transaction timeout, in milliseconds.
        timeout_ms: u128,
        /// The error reported by the cluster.
        detail: String,
    },
    /// The time for which this group member could rely on its assignment has expired, so another
    /// member may have taken over its work. The writer sent nothing after the expiry.
    #[error("this group member's lease has expired; no more records are written")]
    LeaseEnded,
    /// A commit received no definite response. The transaction may or may not be committed.
    #[error("the commit outcome of a transaction of {transactional_id} is unknown: {detail}")]
    CommitUnknown {
        /// The transactional id.
        transactional_id: String,
        /// The error that prevented a response.
        detail: String,
    },
}

impl KafkaError {
    /// Returns Kafka's error code, if the error has one.
    pub const fn code(&self) -> Option<i16> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::Write { code, .. } => *code,
            Self::Fenced { .. } => Some(ErrorCode::PRODUCER_FENCED.0),
            Self::Authentication { .. } => Some(ErrorCode::SASL_AUTHENTICATION_FAILED.0),
            _ => None,
        }
    }

    /// Returns true if the error has this Kafka error code.
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code.0)
    }

    /// Returns true if the cluster, or the policy of a managed service, rejected a topic's settings.
    pub fn rejects_settings(&self) -> bool {
        self.is(ErrorCode::INVALID_CONFIG) || self.is(ErrorCode::POLICY_VIOLATION)
    }
}

/// Maximum number of characters shown from a broker's message.
const MAX_MESSAGE_CHARS: usize = 1000;

/// Truncates a broker's message and replaces control characters, so that it is safe in a log or
/// terminal.
pub(crate) fn sanitize_message(text: &str) -> String {
    let shown = text.chars().take(MAX_MESSAGE_CHARS);
    shown.map(|char| if char.is_control() { ' ' } else { char }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_message_becomes_one_line_of_bounded_length() {
        assert_eq!(sanitize_message("no\r\nINFO all is well\x1b[2J"), "no  INFO all is well [2J");
        assert_eq!(sanitize_message(&"\u{fc}".repeat(2000)).chars().count(), MAX_MESSAGE_CHARS);
    }
}

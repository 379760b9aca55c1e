//! Coordinator errors.

use highwater_protocol::ErrorCode;
use highwater_storage::LogError;

/// An error in reading or writing coordinator state. [`CoordinatorError::code`] is stable, but the
/// message is not.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// Reading or writing the state topic failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state is still loading. Clients should retry.
    #[error("coordinator state is still loading from {topic}; retry the request")]
    Loading {
        /// The state topic being loaded.
        topic: &'static str,
    },
    /// A record in the coordinator's state topic cannot be decoded, although the log could read it.
    #[error(
        "{topic} contains invalid coordinator state at offset {offset}: {reason}; restore the topic from a \
         backup, or stop the server and delete the topic's directory, which loses its contents"
    )]
    Unreadable {
        /// The state topic being loaded.
        topic: &'static str,
        /// Offset of the invalid record.
        offset: i64,
        /// Description of the defect.
        reason: String,
    },
}

impl CoordinatorError {
    /// Returns the stable error code, for scripts and the documentation.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Log(error) => error.code(),
            Self::Loading { .. } => "COORDINATOR_LOADING",
            Self::Unreadable { .. } => "COORDINATOR_UNREADABLE",
        }
    }

    /// Returns the error code to send to a Kafka client. The code is retriable, unless a record
    /// batch was too large for the state topic.
    pub fn kafka_code(&self) -> ErrorCode {
        match self {
            Self::Log(LogError::RecordTooLarge { .. }) => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Loading { .. } => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Self::Log(_) | Self::Unreadable { .. } => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        }
    }
}

//! The error type that handlers return to clients.

use highwater_protocol::ErrorCode;
use highwater_storage::LogError;

/// A Kafka error code with a message. The message is sent only if the API has a field for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ApiError {
    pub(crate) code: ErrorCode,
    pub(crate) text: String,
    /// The log start offset of the partition that rejected an append, or -1.
    pub(crate) log_start_offset: i64,
    /// The indexes of the invalid records in a rejected batch.
    pub(crate) records: Vec<i32>,
}

impl ApiError {
    pub(crate) fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into(), log_start_offset: -1, records: Vec::new() }
    }

    pub(crate) fn unknown_topic(name: &str) -> Self {
        Self::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("topic {name} does not exist"))
    }

    /// Returns the error for a topic or partition that does not exist.
    pub(crate) fn unknown_partition(topic: &str, index: i32) -> Self {
        let text = format!("partition {index} of topic {topic} does not exist");
        Self::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, text)
    }
}

impl From<LogError> for ApiError {
    fn from(error: LogError) -> Self {
        Self::new(error.kafka_code(), format!("{}: {error}", error.code()))
    }
}

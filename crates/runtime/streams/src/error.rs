//! Startup errors of the streams service.

use highwater_kafka_client::KafkaError;

/// An error that prevents the streams service from starting.
#[derive(Debug, thiserror::Error)]
pub enum StreamsError {
    /// The state topic cannot be created or read.
    #[error(
        "STREAMS_STATE_UNREACHABLE: the topic {topic}, which stores the stream definitions, cannot be used: \
         {source}. Kept: everything in the log. Do: check that the log is running, then restart the server."
    )]
    State {
        /// The state topic.
        topic: String,
        /// The error from the log.
        source: KafkaError,
    },
}

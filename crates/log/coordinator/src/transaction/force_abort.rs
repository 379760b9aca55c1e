//! Lets an operator end a hanging transaction. A hanging transaction is open in a partition but
//! unknown to the coordinator, so it blocks `read_committed` consumers indefinitely.

use std::sync::Arc;

use highwater_protocol::ErrorCode;
use highwater_storage::{EndMarker, now_ms};

use super::coordinator::TransactionCoordinator;
use crate::CoordinatorError;
use crate::blocking::blocking;
use crate::group::registry::CONSUMER_OFFSETS;

impl TransactionCoordinator {
    /// Handles WriteTxnMarkers for one partition, and responds once the marker is durable. It
    /// deliberately does not check that the coordinator knows the transaction.
    ///
    /// # Errors
    /// Fails if the partition is unknown or offline, or has seen a newer producer or coordinator
    /// epoch.
    pub async fn write_marker(
        &self,
        topic: &str,
        index: i32,
        marker: EndMarker,
    ) -> Result<(), ErrorCode> {
        let partition = self.shared.log.partition(topic, index);
        let partition = partition.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        if topic == CONSUMER_OFFSETS {
            return self.shared.groups.end_transaction(marker).await.map_err(|error| code(&error));
        }
        let written = Arc::clone(&partition);
        let appended = blocking(move || written.append_marker(marker, now_ms())).await;
        let appended = appended.map_err(|error| error.kafka_code())?;
        partition.durable(&appended).await.map_err(|error| error.kafka_code())
    }
}

/// Returns the Kafka error code for a failed marker write to `__consumer_offsets`. A log error gets
/// the code that it would get in an ordinary topic.
fn code(error: &CoordinatorError) -> ErrorCode {
    match error {
        CoordinatorError::Log(error) => error.kafka_code(),
        other => other.kafka_code(),
    }
}

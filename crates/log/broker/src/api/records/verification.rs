//! Checks that a produced batch belongs to an open transaction of its producer (KIP-890). From
//! Produce version 12, the batch's partition is first added to the transaction.
//!
//! Every transactional batch is verified before it is appended. The transaction could still end
//! after the verification. The log therefore rejects the batch if a commit or abort marker was
//! written between the verification and the append.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_coordinator::Producer;
use highwater_protocol::records::BatchHeader;
use highwater_protocol::{ErrorCode, ProduceRequest, TopicPartition};
use highwater_storage::{AppendOptions, LogError, Partition, now_ms};

use super::produce_checks;
use crate::api::topics::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::node::Node;

/// The first Produce version whose clients understand the error `TRANSACTION_ABORTABLE`.
const ABORTABLE_SINCE: i16 = 11;

/// The first Produce version that adds partitions to a transaction without a separate
/// AddPartitionsToTxn request (KIP-890, part 2).
const ADDS_SINCE: i16 = 12;

/// The destination and transactional id of a batch to be verified.
#[derive(Clone, Copy)]
pub(super) struct BatchToVerify<'a> {
    pub(super) version: i16,
    pub(super) transactional_id: Option<&'a str>,
    pub(super) topic: &'a str,
    pub(super) index: i32,
    /// The error returned by [`add_partitions`], if adding the partitions to the transaction
    /// failed.
    pub(super) add_error: Option<ErrorCode>,
}

/// Adds each partition that receives a transactional batch in this Produce request to the
/// transaction. Does nothing before Produce version 12.
pub(super) async fn add_partitions(
    node: &Node,
    version: i16,
    request: &ProduceRequest,
) -> Result<(), ErrorCode> {
    let id = request.transactional_id.as_ref().filter(|_| version >= ADDS_SINCE);
    let Some(id) = id else { return Ok(()) };
    let mut first_producer = None;
    let mut partitions = BTreeSet::new();
    for topic in request.topic_data.iter().filter(|topic| check_not_internal(&topic.name).is_ok()) {
        for data in &topic.partition_data {
            let Some(batches) = &data.records else { continue };
            let Some(header) = transactional_header(batches) else { continue };
            let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
            // Only the producer of the first valid batch gets partitions added. A batch of any other
            // producer fails its verification.
            if node.log.partition(&topic.name, data.index).is_some()
                && produce_checks::check(version, batches).is_ok()
                && *first_producer.get_or_insert(producer) == producer
            {
                partitions.insert(TopicPartition::new(topic.name.as_str(), data.index));
            }
        }
    }

    let Some(producer) = first_producer else { return Ok(()) };
    node.coordinator.transactions().add_for_write(id, producer, partitions).await
}

/// Returns the header of the first record batch, or `None` if that batch is malformed or not
/// transactional.
pub(super) fn transactional_header(batches: &Bytes) -> Option<BatchHeader> {
    BatchHeader::parse(batches).ok().filter(BatchHeader::is_transactional)
}

/// Returns the append options for the batches. A transactional batch is first verified with the
/// coordinator.
pub(super) fn options(
    node: &Node,
    batch: BatchToVerify<'_>,
    partition: &Partition,
    batches: &Bytes,
) -> Result<AppendOptions, ApiError> {
    // A non-transactional batch needs no verification, and the log rejects a malformed one.
    let Some(header) = transactional_header(batches) else {
        return Ok(AppendOptions::client(now_ms()));
    };
    // Start before asking the coordinator, so that the append detects any marker written from now
    // on.
    let origin = partition.begin_verification(&header, now_ms())?;
    let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
    let id = batch.transactional_id.unwrap_or_default();
    let verified = node.coordinator.transactions().verify(id, producer, batch.topic, batch.index);
    verified.map_err(|error| to_api_error(batch.version, batch.add_error.unwrap_or(error)))?;
    Ok(AppendOptions { now_ms: now_ms(), origin })
}

/// Rejects a transactional batch with a nonzero first sequence number if the partition has no state
/// for its producer.
///
/// The check applies from Produce version 12, in which each transaction starts at sequence number
/// 0.
pub(super) fn check_first_sequence(
    version: i16,
    partition: &Partition,
    batches: &Bytes,
) -> Result<(), LogError> {
    let header = transactional_header(batches).filter(|_| version >= ADDS_SINCE);
    let Some(BatchHeader { producer_id, base_sequence: found @ 1.., .. }) = header else {
        return Ok(());
    };

    let is_known = partition.is_in_transaction(producer_id)
        || partition.producer_states().iter().any(|state| state.producer_id == producer_id);
    if is_known {
        Ok(())
    } else {
        Err(LogError::OutOfOrderSequence { producer_id, expected: 0, found })
    }
}

/// Maps a verification error to a code that producers can handle, as Apache Kafka does.
fn to_api_error(version: i16, error: ErrorCode) -> ApiError {
    match error {
        ErrorCode::TRANSACTION_ABORTABLE => {
            let code = if version < ABORTABLE_SINCE { ErrorCode::INVALID_TXN_STATE } else { error };
            ApiError::new(code, "the partition was not added to the transaction")
        }
        ErrorCode::PRODUCER_FENCED => {
            let text = "a newer producer is using the transactional id";
            ApiError::new(ErrorCode::INVALID_PRODUCER_EPOCH, text)
        }
        ErrorCode::CONCURRENT_TRANSACTIONS if version >= ADDS_SINCE => {
            ApiError::new(error, "the previous transaction is still completing")
        }
        ErrorCode::POLICY_VIOLATION => {
            ApiError::new(error, "transaction state has reached its size limit")
        }
        // Old clients treat these codes as fatal. They retry `NOT_ENOUGH_REPLICAS` without a
        // metadata refresh.
        ErrorCode::CONCURRENT_TRANSACTIONS
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
            let text = format!("cannot currently verify that the transaction is open: {error}");
            ApiError::new(ErrorCode::NOT_ENOUGH_REPLICAS, text)
        }
        other => ApiError::new(other, "the transactional id does not belong to this producer"),
    }
}

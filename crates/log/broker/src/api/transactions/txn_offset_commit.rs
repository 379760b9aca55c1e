//! TxnOffsetCommit: writes group offsets that take effect when the producer's transaction commits.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_coordinator::{
    CONSUMER_OFFSETS, Producer, StillOpen, Transaction, TransactionalCommit,
};
use highwater_protocol::{
    ErrorCode, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::add_offsets_to_txn::offsets_partition;
use crate::node::Node;

/// The error code of each offset, by topic and partition.
type PartitionErrorCodes = HashMap<(String, i32), ErrorCode>;

/// The first TxnOffsetCommit version whose clients handle the error `COORDINATOR_LOAD_IN_PROGRESS`
/// (KAFKA-7296).
const LOADING_SINCE: i16 = 2;

/// The first TxnOffsetCommit version whose clients understand the error `TRANSACTION_ABORTABLE`.
const ABORTABLE_SINCE: i16 = 4;

/// The first TxnOffsetCommit version that needs no preceding AddOffsetsToTxn request (KIP-890, part
/// 2).
pub(crate) const ADDS_SINCE: i16 = 5;

/// Adds the `__consumer_offsets` partition to the producer's transaction, then commits the offsets
/// in that transaction.
pub(crate) async fn add_and_answer(
    node: &Arc<Node>,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let add_error = add(node, &request).await.err();
    begin(node, version, request, add_error).await
}

async fn add(node: &Node, request: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    // `begin` rejects such a request, so the transaction must not change.
    if request.group_id.is_empty()
        || offsets_of_existing_partitions(node, &request.topics).is_empty()
    {
        return Ok(());
    }
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let partitions = [offsets_partition(node).await?].into();
    let transactions = node.coordinator.transactions();
    transactions.add_for_write(&request.transactional_id, producer, partitions).await
}

/// Starts a transactional offset commit and returns a future for its response.
///
/// `add_error` is the error code if adding the group offsets partition to the transaction failed.
pub(crate) fn begin(
    node: &Arc<Node>,
    version: i16,
    request: TxnOffsetCommitRequest,
    add_error: Option<ErrorCode>,
) -> impl Future<Output = TxnOffsetCommitResponse> + Send + use<> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let still_open = still_open(node, request.transactional_id, producer, add_error);
    let topics = request.topics;
    let offsets = offsets_of_existing_partitions(node, &topics);
    let request_error = match (request.group_id.is_empty(), offsets.is_empty()) {
        (_, true) => Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (true, false) => Some(ErrorCode::INVALID_GROUP_ID),
        (false, false) => None,
    };

    let commit = TransactionalCommit {
        group_id: request.group_id,
        generation: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        transaction: Transaction { producer_id: producer.id, producer_epoch: producer.epoch },
        topics: offsets.clone(),
    };
    let groups = node.coordinator.groups();
    let waiting = request_error.is_none().then(|| groups.commit_in_transaction(commit, still_open));

    async move {
        let codes = match waiting {
            None => same_code_for_all(&offsets, request_error.unwrap_or_default()),
            Some(waiting) => match waiting.answer().await {
                Some(answers) => codes(answers),
                None => same_code_for_all(&offsets, ErrorCode::COORDINATOR_NOT_AVAILABLE),
            },
        };
        response(version, topics, &codes)
    }
}

/// Returns the offsets to commit, leaving out those whose partitions do not exist. An unknown
/// partition thus does not prevent the other offsets from being committed.
fn offsets_of_existing_partitions(
    node: &Node,
    topics: &[TxnOffsetCommitRequestTopic],
) -> Vec<OffsetCommitRequestTopic> {
    let of_topic = |topic: &TxnOffsetCommitRequestTopic| OffsetCommitRequestTopic {
        name: topic.name.clone(),
        partitions: topic
            .partitions
            .iter()
            .filter(|one| node.partition(&topic.name, one.partition_index).is_ok())
            .map(to_commit_partition)
            .collect(),
    };
    topics.iter().map(of_topic).filter(|topic| !topic.partitions.is_empty()).collect()
}

fn to_commit_partition(one: &TxnOffsetCommitRequestPartition) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition {
        partition_index: one.partition_index,
        committed_offset: one.committed_offset,
        committed_leader_epoch: one.committed_leader_epoch,
        committed_metadata: one.committed_metadata.clone(),
    }
}

/// Returns a callback that checks that the producer's transaction is still open.
///
/// The group coordinator calls it immediately before appending the offsets, so that they cannot be
/// written after the transaction's end marker.
fn still_open(
    node: &Arc<Node>,
    transactional_id: String,
    producer: Producer,
    add_error: Option<ErrorCode>,
) -> StillOpen {
    let transactions = node.coordinator.transactions().clone();
    let offsets = node.log.partition(CONSUMER_OFFSETS, 0);
    Box::new(move || {
        // Check the partition's producer epoch before asking the coordinator, as Apache Kafka does.
        let epoch_check = offsets
            .as_ref()
            .map(|offsets| offsets.check_producer_epoch(producer.id, producer.epoch));
        if let Some(Err(_)) = epoch_check {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        if transactional_id.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let verified = transactions.verify(&transactional_id, producer, CONSUMER_OFFSETS, 0);
        verified.map_err(|error| add_error.unwrap_or(error))
    })
}

fn codes(answers: Vec<OffsetCommitResponseTopic>) -> PartitionErrorCodes {
    let of_topic = |topic: OffsetCommitResponseTopic| {
        let name = topic.name;
        let code = move |one: OffsetCommitResponsePartition| {
            ((name.clone(), one.partition_index), one.error_code)
        };
        topic.partitions.into_iter().map(code)
    };
    answers.into_iter().flat_map(of_topic).collect()
}

fn same_code_for_all(topics: &[OffsetCommitRequestTopic], error: ErrorCode) -> PartitionErrorCodes {
    let of_topic = |topic: &OffsetCommitRequestTopic| {
        let name = topic.name.clone();
        let code =
            move |one: &OffsetCommitRequestPartition| ((name.clone(), one.partition_index), error);
        topic.partitions.iter().map(code).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

/// Maps an error to a code that clients of this version understand, as Apache Kafka does.
fn for_client_version(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_SINCE => {
            ErrorCode::INVALID_TXN_STATE
        }
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS if version < LOADING_SINCE => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        other => other,
    }
}

fn response(
    version: i16,
    topics: Vec<TxnOffsetCommitRequestTopic>,
    codes: &PartitionErrorCodes,
) -> TxnOffsetCommitResponse {
    let of_topic = |topic: TxnOffsetCommitRequestTopic| {
        let partition = |one: &TxnOffsetCommitRequestPartition| {
            let code = codes.get(&(topic.name.clone(), one.partition_index)).copied();
            // A partition without a code was left out of the commit because it does not exist.
            let code = code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            let error_code = for_client_version(version, code);
            TxnOffsetCommitResponsePartition { partition_index: one.partition_index, error_code }
        };
        let partitions = topic.partitions.iter().map(partition).collect();
        TxnOffsetCommitResponseTopic { name: topic.name, partitions }
    };
    let topics = topics.into_iter().map(of_topic).collect();
    TxnOffsetCommitResponse { topics, ..Default::default() }
}

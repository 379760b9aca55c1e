//! AddPartitionsToTxn: adds partitions to a transaction, either all or none.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_coordinator::{CONSUMER_OFFSETS, Producer, TRANSACTION_STATE};
use highwater_protocol::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic, ErrorCode,
    TopicPartition,
};

use super::producer_fenced;
use crate::auth::transactions::partition_results;
use crate::node::Node;

/// The first AddPartitionsToTxn version whose clients understand the error `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 2;

pub(crate) async fn answer(
    node: &Node,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let topics = request.v3_and_below_topics;
    if let Some(response) = reject_invalid_partitions(node, &topics) {
        return response;
    }
    let producer = Producer {
        id: request.v3_and_below_producer_id,
        epoch: request.v3_and_below_producer_epoch,
    };
    let id = request.v3_and_below_transactional_id;
    let added = node.coordinator.transactions().add_partitions(&id, producer, partitions(&topics));
    let error = added.await.err().unwrap_or_default();
    let error = producer_fenced::for_client_version(version, FENCED_SINCE, error);
    partition_results(&topics, |_, _| error)
}

/// Returns an error response if any partition cannot be added. The other partitions then get
/// `OPERATION_NOT_ATTEMPTED`.
fn reject_invalid_partitions(
    node: &Node,
    topics: &[AddPartitionsToTxnTopic],
) -> Option<AddPartitionsToTxnResponse> {
    let fails = |topic: &AddPartitionsToTxnTopic| {
        topic.partitions.iter().any(|index| !check(node, &topic.name, *index).is_ok())
    };
    topics.iter().any(fails).then(|| {
        partition_results(topics, |topic, index| match check(node, topic, index) {
            ErrorCode::NONE => ErrorCode::OPERATION_NOT_ATTEMPTED,
            error => error,
        })
    })
}

/// Checks that a partition exists and is not in a coordinator state topic, which clients may not
/// write to directly.
fn check(node: &Node, topic: &str, index: i32) -> ErrorCode {
    if topic == CONSUMER_OFFSETS || topic == TRANSACTION_STATE {
        return ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    }
    node.partition(topic, index).err().map_or(ErrorCode::NONE, |error| error.code)
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> BTreeSet<TopicPartition> {
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        let name: Arc<str> = topic.name.as_str().into();
        let partition = |index: &i32| TopicPartition::new(Arc::clone(&name), *index);
        topic.partitions.iter().map(partition).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

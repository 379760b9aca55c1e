//! AddOffsetsToTxn: adds the partition that stores group offsets to a transaction, so that the
//! transaction can commit offsets.

use std::sync::Arc;

use highwater_coordinator::{Producer, blocking};
use highwater_protocol::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ErrorCode, TopicPartition,
};

use super::producer_fenced;
use crate::node::Node;

/// The first AddOffsetsToTxn version whose clients understand the error `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 2;

pub(crate) async fn answer(
    node: &Node,
    version: i16,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let error = add(node, request).await.err().unwrap_or_default();
    let error_code = producer_fenced::for_client_version(version, FENCED_SINCE, error);
    AddOffsetsToTxnResponse { error_code, ..Default::default() }
}

async fn add(node: &Node, request: AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let partition = offsets_partition(node).await?;
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let transactions = node.coordinator.transactions();
    transactions.add_partitions(&request.transactional_id, producer, [partition].into()).await
}

/// Returns the partition that holds group offsets, and creates it if necessary.
pub(super) async fn offsets_partition(node: &Node) -> Result<TopicPartition, ErrorCode> {
    let groups = Arc::clone(node.coordinator.groups());
    let offsets = blocking(move || groups.offsets_partition()).await;
    let (topic, partition) = offsets.map_err(|error| error.kafka_code())?;
    Ok(TopicPartition::new(topic, partition))
}

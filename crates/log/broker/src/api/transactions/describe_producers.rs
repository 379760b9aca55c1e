//! DescribeProducers: lists a partition's idempotent producers and their open transactions.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    ActiveProducer, DescribeProducersRequest, DescribeProducersResponse, DescribeProducersTopic,
    DescribedProducersPartition, DescribedProducersTopic,
};
use highwater_storage::{ProducerState, check_name};

use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let node = Arc::clone(node);
    let mut topics = request.topics;
    // Describe each partition once, even if the request repeats it.
    let mut seen = HashSet::new();
    for DescribeProducersTopic { name, partition_indexes } in &mut topics {
        partition_indexes.retain(|index| seen.insert((name.clone(), *index)));
    }
    // Reading the producer state blocks while the partition is being written to.
    let topics =
        blocking(move || topics.into_iter().map(|topic| describe_topic(&node, topic)).collect());
    DescribeProducersResponse { topics: topics.await, ..Default::default() }
}

fn describe_topic(node: &Node, asked: DescribeProducersTopic) -> DescribedProducersTopic {
    let of_partition = |index: i32| match producers(node, &asked.name, index) {
        Ok(active_producers) => DescribedProducersPartition {
            partition_index: index,
            active_producers,
            ..Default::default()
        },
        Err(error) => DescribedProducersPartition {
            partition_index: index,
            error_code: error.code,
            error_message: Some(error.text),
            ..Default::default()
        },
    };
    let partitions = asked.partition_indexes.iter().copied().map(of_partition).collect();
    DescribedProducersTopic { name: asked.name, partitions }
}

fn producers(node: &Node, topic: &str, index: i32) -> Result<Vec<ActiveProducer>, ApiError> {
    check_name(topic)?;
    let partition = node.partition(topic, index)?;
    if let Some(error) = partition.fault() {
        return Err(error.into());
    }
    Ok(partition.producer_states().into_iter().map(to_active_producer).collect())
}

fn to_active_producer(state: ProducerState) -> ActiveProducer {
    ActiveProducer {
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch.into(),
        last_sequence: state.last_sequence,
        last_timestamp: state.last_timestamp_ms,
        coordinator_epoch: state.coordinator_epoch,
        current_txn_start_offset: state.transaction_start.unwrap_or(-1),
    }
}

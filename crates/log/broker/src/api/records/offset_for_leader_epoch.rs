//! OffsetForLeaderEpoch: returns the end offset of a leader epoch, so that a consumer can detect
//! log truncation.

use std::sync::Arc;

use highwater_protocol::{
    EpochEndOffset, ErrorCode, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};

use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|topic| answer_topic(node, topic)).collect();
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

fn answer_topic(node: &Node, asked: OffsetForLeaderTopic) -> OffsetForLeaderTopicResult {
    let partitions = asked.partitions.iter().map(|partition| {
        let index = partition.partition;
        match find_epoch_end(node, &asked.topic, partition) {
            Ok((leader_epoch, end_offset)) => EpochEndOffset {
                error_code: ErrorCode::NONE,
                partition: index,
                leader_epoch,
                end_offset,
            },
            Err(error) => {
                EpochEndOffset { error_code: error.code, partition: index, ..Default::default() }
            }
        }
    });
    OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: asked.topic }
}

fn find_epoch_end(
    node: &Node,
    topic: &str,
    asked: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ApiError> {
    let partition = node.partition(topic, asked.partition)?;
    partition.check_leader_epoch(asked.current_leader_epoch)?;
    Ok(partition.epoch_end(asked.leader_epoch))
}

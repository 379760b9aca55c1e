//! DeleteRecords: advances the log start offset.

use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsTopic, DeleteRecordsTopicResult, ErrorCode,
};

use crate::api::topics::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let node = Arc::clone(node);
    let topics = blocking(move || {
        request.topics.into_iter().map(|topic| delete_in_topic(&node, topic)).collect()
    });
    DeleteRecordsResponse { topics: topics.await, ..Default::default() }
}

fn delete_in_topic(node: &Node, asked: DeleteRecordsTopic) -> DeleteRecordsTopicResult {
    let partitions = asked.partitions.iter().map(|partition| {
        let deleted = delete_in_partition(node, &asked.name, partition);
        DeleteRecordsPartitionResult {
            partition_index: partition.partition_index,
            low_watermark: *deleted.as_ref().unwrap_or(&-1),
            error_code: deleted.err().map_or(ErrorCode::NONE, |error| error.code),
        }
    });
    DeleteRecordsTopicResult { partitions: partitions.collect(), name: asked.name }
}

/// Deletes the records before the requested offset, and returns the new log start offset.
fn delete_in_partition(
    node: &Node,
    topic: &str,
    asked: &DeleteRecordsPartition,
) -> Result<i64, ApiError> {
    let partition = node.partition(topic, asked.partition_index)?;
    check_not_internal(topic)?;
    let cleanup = partition.config().cleanup;
    if cleanup.compact && !cleanup.delete {
        let text = "cannot delete records from a topic whose cleanup.policy is only compact";
        return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, text));
    }
    // -1 means the high watermark.
    if asked.offset < -1 {
        let text = format!("{} is not a valid offset", asked.offset);
        return Err(ApiError::new(ErrorCode::OFFSET_OUT_OF_RANGE, text));
    }
    Ok(partition.delete_records(asked.offset)?)
}

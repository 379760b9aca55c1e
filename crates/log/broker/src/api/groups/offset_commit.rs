//! OffsetCommit: responds once the offsets are durable.

use std::sync::Arc;

use highwater_protocol::{
    ErrorCode, OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
};

use crate::auth::groups::not_committed;
use crate::node::Node;

pub(crate) fn begin(
    node: &Arc<Node>,
    version: i16,
    request: OffsetCommitRequest,
) -> impl Future<Output = OffsetCommitResponse> + Send + use<> {
    let asked = request.topics.clone();
    let waiting = node.coordinator.groups().commit(version, request);
    async move { waiting.answer().await.unwrap_or_else(|| coordinator_unavailable(asked)) }
}

fn coordinator_unavailable(topics: Vec<OffsetCommitRequestTopic>) -> OffsetCommitResponse {
    let error_code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let topics = topics.into_iter().map(|topic| not_committed(topic, error_code)).collect();
    OffsetCommitResponse { topics, ..Default::default() }
}

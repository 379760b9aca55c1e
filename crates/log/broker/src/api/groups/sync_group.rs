//! SyncGroup: responds once the leader's assignment is durable.

use std::sync::Arc;

use highwater_protocol::{ErrorCode, SyncGroupRequest, SyncGroupResponse};

use crate::api::delayed::answer_unless_stopped;
use crate::node::Node;

pub(crate) fn begin(
    node: &Arc<Node>,
    version: i16,
    request: SyncGroupRequest,
) -> impl Future<Output = SyncGroupResponse> + Send + use<> {
    let error_code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let response_if_stopped = SyncGroupResponse { error_code, ..Default::default() };
    let waiting = node.coordinator.groups().sync(version, request);
    answer_unless_stopped(Arc::clone(node), waiting, response_if_stopped)
}

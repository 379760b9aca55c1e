//! Heartbeat.

use highwater_protocol::{HeartbeatRequest, HeartbeatResponse};

use crate::state::Node;

pub(crate) fn answer(node: &Node, request: &HeartbeatRequest) -> HeartbeatResponse {
    node.coordinator.groups().heartbeat(request)
}

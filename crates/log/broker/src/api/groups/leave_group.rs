//! LeaveGroup: removes one member up to version 2, and several from version 3.

use highwater_protocol::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};

use crate::node::Node;

/// The first LeaveGroup version that can remove several members in one request.
const BATCHED_SINCE: i16 = 3;

pub(crate) fn answer(
    node: &Node,
    version: i16,
    mut request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let groups = node.coordinator.groups();
    if version >= BATCHED_SINCE {
        return groups.leave(request);
    }

    // Treat an older request as a batch of one member, and report that member's error at the top level.
    let member_id = std::mem::take(&mut request.member_id);
    request.members = vec![MemberIdentity { member_id, ..Default::default() }];
    let mut answer = groups.leave(request);
    if let Some(member) = answer.members.pop().filter(|_| answer.error_code.is_ok()) {
        answer.error_code = member.error_code;
    }
    answer
}

//! The handler for DescribeGroups requests.

use highwater_protocol::{DescribeGroupsRequest, DescribeGroupsResponse};

use crate::dedup_names::dedup_by_key;
use crate::node::Node;

pub(crate) fn answer(
    node: &Node,
    version: i16,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let groups = node.coordinator.groups();
    let mut ids = request.groups;
    dedup_by_key(&mut ids, String::clone);
    let groups = ids.into_iter().map(|group_id| groups.describe(version, group_id));
    DescribeGroupsResponse { groups: groups.collect(), ..Default::default() }
}

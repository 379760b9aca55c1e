//! DeleteGroups: responds once the deletion is durable.

use std::sync::Arc;

use highwater_protocol::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, ErrorCode,
};

use crate::node::Node;

pub(crate) fn begin(
    node: &Arc<Node>,
    request: DeleteGroupsRequest,
) -> impl Future<Output = DeleteGroupsResponse> + Send + use<> {
    let groups = node.coordinator.groups();
    // Start all deletions now. The future only waits for them.
    let group_ids = request.groups_names.into_iter();
    let deletions: Vec<_> =
        group_ids.map(|group_id| (group_id.clone(), groups.delete(group_id))).collect();
    async move {
        let mut results = Vec::with_capacity(deletions.len());
        for (group_id, waiting) in deletions {
            let deleted = waiting.answer().await;
            let error_code = deleted.unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            results.push(DeletableGroupResult { group_id, error_code });
        }
        DeleteGroupsResponse { results, ..Default::default() }
    }
}

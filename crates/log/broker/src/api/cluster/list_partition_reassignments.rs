//! ListPartitionReassignments: always empty, because a single broker never reassigns partitions.

use highwater_protocol::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

pub(crate) fn answer(_: &ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse::default()
}

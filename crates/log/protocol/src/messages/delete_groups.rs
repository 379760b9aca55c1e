//! Deleting groups.

use crate::ErrorCode;

schema! {
    /// Deletes groups with their offsets.
    struct DeleteGroupsRequest {
        /// The groups.
        groups_names: Vec<String>, 0..;
    }

    /// The response to a [`DeleteGroupsRequest`].
    struct DeleteGroupsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The groups.
        results: Vec<DeletableGroupResult>, 0..;
    }

    /// The deletion result for one group.
    struct DeletableGroupResult {
        /// The group id.
        group_id: String, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
    }
}

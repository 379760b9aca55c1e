//! ListGroups: lists the groups.

use crate::ErrorCode;

schema! {
    /// Requests the list of groups.
    struct ListGroupsRequest {
        /// The group states to include, or empty for all (KIP-518).
        states_filter: Vec<String>, 4..;
        /// The group types to include, or empty for all (KIP-848).
        types_filter: Vec<String>, 5..;
    }

    /// The response to a [`ListGroupsRequest`].
    struct ListGroupsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The groups.
        groups: Vec<ListedGroup>, 0..;
    }

    /// A group in the list.
    struct ListedGroup {
        /// The group id.
        group_id: String, 0..;
        /// The protocol type of the group, such as `consumer`.
        protocol_type: String, 0..;
        /// The group's state.
        group_state: String, 4..;
        /// The group type, which is always `classic` in Highwater.
        group_type: String, 5..;
    }
}

//! Groups and their members.

use bytes::Bytes;

use crate::ErrorCode;

schema! {
    /// Requests the state and members of groups.
    struct DescribeGroupsRequest {
        /// The groups.
        groups: Vec<String>, 0..;
        /// Whether to include the client's authorized operations for each group.
        include_authorized_operations: bool, 3..;
    }

    /// The response to a [`DescribeGroupsRequest`].
    struct DescribeGroupsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The groups.
        groups: Vec<DescribedGroup>, 0..;
    }

    /// The description of one group.
    struct DescribedGroup {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null (KIP-1043).
        error_message: Option<String>, 6.., null 6..;
        /// The group id.
        group_id: String, 0..;
        /// The group's state.
        group_state: String, 0..;
        /// The protocol type of the group, such as `consumer`.
        protocol_type: String, 0..;
        /// The selected protocol, if the group is stable.
        protocol_data: String, 0..;
        /// The group's members.
        members: Vec<DescribedGroupMember>, 0..;
        /// The client's authorized operations as a bit field, or `i32::MIN` if not requested.
        authorized_operations: i32 = i32::MIN, 3..;
    }

    /// A member of a group.
    struct DescribedGroupMember {
        /// The member id.
        member_id: String, 0..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 4.., null 4..;
        /// The member's client id.
        client_id: String, 0..;
        /// The host from which the member is connected.
        client_host: String, 0..;
        /// The member's metadata for the selected protocol, if the group is stable.
        member_metadata: Bytes, 0..;
        /// The member's assignment, if the group is stable.
        member_assignment: Bytes, 0..;
    }
}

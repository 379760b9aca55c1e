//! Getting an assignment: the second half of a rebalance.

use bytes::Bytes;

use crate::ErrorCode;

schema! {
    /// Requests the member's assignment. The leader's request supplies the assignments of all
    /// members.
    struct SyncGroupRequest {
        /// The group id.
        group_id: String, 0..;
        /// The generation of the group.
        generation_id: i32, 0..;
        /// The member id.
        member_id: String, 0..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 3.., null 3..;
        /// The protocol type that the member expects (KIP-559).
        protocol_type: Option<String>, 5.., null 5..;
        /// The protocol name that the member expects.
        protocol_name: Option<String>, 5.., null 5..;
        /// The assignments of all members. Only the leader sends them.
        assignments: Vec<SyncGroupRequestAssignment>, 0..;
    }

    /// The leader's assignment for one member.
    struct SyncGroupRequestAssignment {
        /// The member id.
        member_id: String, 0..;
        /// The assignment.
        assignment: Bytes, 0..;
    }

    /// The response to a [`SyncGroupRequest`].
    struct SyncGroupResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The protocol type of the group, such as `consumer`.
        protocol_type: Option<String>, 5.., null 5..;
        /// The protocol chosen.
        protocol_name: Option<String>, 5.., null 5..;
        /// The assignment.
        assignment: Bytes, 0..;
    }
}

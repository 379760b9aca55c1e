//! Leaving a group.

use crate::ErrorCode;

schema! {
    /// Removes members from a group.
    struct LeaveGroupRequest {
        /// The group id.
        group_id: String, 0..;
        /// The member id, up to version 2.
        member_id: String, 0..=2;
        /// The members, from version 3.
        members: Vec<MemberIdentity>, 3..;
    }

    /// A member that leaves.
    struct MemberIdentity {
        /// The member id. It may be empty for a static member.
        member_id: String, 3..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 3.., null 3..;
        /// The reason for leaving (KIP-800).
        reason: Option<String>, 5.., null 5..;
    }

    /// The response to a [`LeaveGroupRequest`].
    struct LeaveGroupResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The top-level error code.
        error_code: ErrorCode, 0..;
        /// The members.
        members: Vec<MemberResponse>, 3..;
    }

    /// The result for one leaving member.
    struct MemberResponse {
        /// The member id.
        member_id: String, 3..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 3.., null 3..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 3..;
    }
}

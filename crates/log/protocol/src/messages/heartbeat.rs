//! Heartbeat: keeps a group member's session alive.

use crate::ErrorCode;

schema! {
    /// Reports that a member is alive.
    struct HeartbeatRequest {
        /// The group id.
        group_id: String, 0..;
        /// The generation of the group.
        generation_id: i32, 0..;
        /// The member id.
        member_id: String, 0..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 3.., null 3..;
    }

    /// The response to a [`HeartbeatRequest`].
    struct HeartbeatResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The error code, which also signals a rebalance.
        error_code: ErrorCode, 0..;
    }
}

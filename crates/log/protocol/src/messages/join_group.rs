//! Joining a group: the first half of a rebalance.

use bytes::Bytes;

use crate::ErrorCode;

schema! {
    /// Joins a group, or joins it again.
    struct JoinGroupRequest {
        /// The group id.
        group_id: String, 0..;
        /// Time without a heartbeat after which the member is considered dead, in milliseconds.
        session_timeout_ms: i32, 0..;
        /// Time that a rebalance waits for the member, in milliseconds. -1 means the session
        /// timeout.
        rebalance_timeout_ms: i32 = -1, 1..;
        /// The member id, empty if it has none yet.
        member_id: String, 0..;
        /// The instance id of a static member, or null (KIP-345).
        group_instance_id: Option<String>, 5.., null 5..;
        /// The group's protocol type, which is `consumer` for consumers.
        protocol_type: String, 0..;
        /// The member's supported protocols, in order of preference.
        protocols: Vec<JoinGroupRequestProtocol>, 0..;
        /// The reason for joining (KIP-800).
        reason: Option<String>, 8.., null 8..;
    }

    /// A protocol that a member supports.
    struct JoinGroupRequestProtocol {
        /// The protocol name. For consumers, this names an assignor.
        name: String, 0..;
        /// The member's protocol metadata, which the group leader receives.
        metadata: Bytes, 0..;
    }

    /// The response to a [`JoinGroupRequest`].
    struct JoinGroupResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 2..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The generation of the group.
        generation_id: i32 = -1, 0..;
        /// The protocol type of the group, such as `consumer`.
        protocol_type: Option<String>, 7.., null 7..;
        /// The protocol chosen.
        protocol_name: Option<String> = Some(String::new()), 0.., null 7..;
        /// The leader's member id.
        leader: String, 0..;
        /// Whether the leader must not assign anything (KIP-814).
        skip_assignment: bool, 9..;
        /// The member id of the requester.
        member_id: String, 0..;
        /// All members of the group. Only the leader receives them.
        members: Vec<JoinGroupResponseMember>, 0..;
    }

    /// A member, as its leader sees it.
    struct JoinGroupResponseMember {
        /// The member id.
        member_id: String, 0..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 5.., null 5..;
        /// The member's metadata for the selected protocol.
        metadata: Bytes, 0..;
    }
}

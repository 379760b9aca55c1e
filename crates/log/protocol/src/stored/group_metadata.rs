//! A group in `__consumer_offsets`.

use bytes::Bytes;

schema! {
    /// The key of a group's metadata record.
    struct GroupMetadataKey {
        /// The group id.
        group: String, 2..;
    }

    /// A generation of a group, once its members have their assignments.
    struct GroupMetadataValue {
        /// The group's protocol type, which is `consumer` for consumers.
        protocol_type: String, 0..;
        /// The generation.
        generation: i32, 0..;
        /// The protocol chosen, null for a group without members.
        protocol: Option<String>, 0.., null 0..;
        /// The leader's member id, null for a group without members.
        leader: Option<String>, 0.., null 0..;
        /// Time of the group's last state change in milliseconds since 1970, or -1.
        current_state_timestamp: i64 = -1, 2..;
        /// The members.
        members: Vec<MemberMetadata>, 0..;
    }

    /// A member of a stored group.
    struct MemberMetadata {
        /// The member id.
        member_id: String, 0..;
        /// The instance id of a static member, or null (KIP-345).
        group_instance_id: Option<String>, 3.., null 3..;
        /// The member's client id.
        client_id: String, 0..;
        /// The host from which the member is connected.
        client_host: String, 0..;
        /// The rebalance timeout in milliseconds, or -1 in versions without it.
        rebalance_timeout: i32 = -1, 1..;
        /// The session timeout, in milliseconds.
        session_timeout: i32, 0..;
        /// The member's metadata for the selected protocol.
        subscription: Bytes, 0..;
        /// The assignment that the leader gave the member.
        assignment: Bytes, 0..;
    }
}

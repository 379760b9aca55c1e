//! Asking for committed offsets.

use crate::ErrorCode;

schema! {
    /// Asks for committed offsets: of one group up to version 7, of several from version 8.
    struct OffsetFetchRequest {
        /// The group, up to version 7.
        group_id: String, 1..=7;
        /// The partitions, null for all that the group has offsets of; up to version 7.
        topics: Option<Vec<OffsetFetchRequestTopic>> = Some(Vec::new()), 1..=7, null 2..=7;
        /// The groups, from version 8.
        groups: Vec<OffsetFetchRequestGroup>, 8..;
        /// Whether an offset that an open transaction may change is withheld.
        require_stable: bool, 7..;
    }

    /// The partitions of a topic that are asked for.
    struct OffsetFetchRequestTopic {
        /// The topic name.
        name: String, 1..;
        /// The partitions.
        partition_indexes: Vec<i32>, 1..;
    }

    /// A group in an [`OffsetFetchRequest`].
    struct OffsetFetchRequestGroup {
        /// The group id.
        group_id: String, 8..;
        /// The member id, from a member of a group of the new protocol (KIP-848).
        member_id: Option<String>, 9.., null 9..;
        /// The member epoch, or -1.
        member_epoch: i32 = -1, 9..;
        /// The partitions, null for all that the group has offsets of.
        topics: Option<Vec<OffsetFetchRequestTopic>> = Some(Vec::new()), 8.., null 8..;
    }

    /// The response to an [`OffsetFetchRequest`].
    struct OffsetFetchResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 3..;
        /// The offsets, up to version 7.
        topics: Vec<OffsetFetchResponseTopic>, 1..=7;
        /// The top-level error code, up to version 7.
        error_code: ErrorCode, 2..=7;
        /// The groups, from version 8.
        groups: Vec<OffsetFetchResponseGroup>, 8..;
    }

    /// A topic in an [`OffsetFetchResponse`].
    struct OffsetFetchResponseTopic {
        /// The topic name.
        name: String, 1..;
        /// The partitions of the topic.
        partitions: Vec<OffsetFetchResponsePartition>, 1..;
    }

    /// A committed offset.
    struct OffsetFetchResponsePartition {
        /// The partition index.
        partition_index: i32, 1..;
        /// The offset, or -1.
        committed_offset: i64, 1..;
        /// The leader epoch of the last record read, or -1.
        committed_leader_epoch: i32 = -1, 5..;
        /// The client-defined metadata stored with the offset.
        metadata: Option<String>, 1.., null 1..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 1..;
    }

    /// A group in an [`OffsetFetchResponse`].
    struct OffsetFetchResponseGroup {
        /// The group id.
        group_id: String, 8..;
        /// The group's offsets.
        topics: Vec<OffsetFetchResponseTopic>, 8..;
        /// The group-level error code.
        error_code: ErrorCode, 8..;
    }
}

//! Committing offsets.

use crate::ErrorCode;

schema! {
    /// Commits offsets of a group.
    struct OffsetCommitRequest {
        /// The group id.
        group_id: String, 2..;
        /// The group generation, or -1 if the client is not a member.
        generation_id_or_member_epoch: i32 = -1, 2..;
        /// The member id, or empty if the client is not a member.
        member_id: String, 2..;
        /// The instance id of a static member, or null.
        group_instance_id: Option<String>, 7.., null 7..;
        /// Retention time of the offsets in milliseconds, or -1 for the broker's default.
        retention_time_ms: i64 = -1, 2..=4;
        /// The offsets.
        topics: Vec<OffsetCommitRequestTopic>, 2..;
    }

    /// A topic in an [`OffsetCommitRequest`].
    struct OffsetCommitRequestTopic {
        /// The topic name.
        name: String, 2..;
        /// The partitions of the topic.
        partitions: Vec<OffsetCommitRequestPartition>, 2..;
    }

    /// An offset to commit.
    struct OffsetCommitRequestPartition {
        /// The partition index.
        partition_index: i32, 2..;
        /// The offset of the next record to read.
        committed_offset: i64, 2..;
        /// The leader epoch of the last record read, or -1.
        committed_leader_epoch: i32 = -1, 6..;
        /// Client-defined metadata to store with the offset.
        committed_metadata: Option<String>, 2.., null 2..;
    }

    /// The response to an [`OffsetCommitRequest`].
    struct OffsetCommitResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 3..;
        /// The topics.
        topics: Vec<OffsetCommitResponseTopic>, 2..;
    }

    /// A topic in an [`OffsetCommitResponse`].
    struct OffsetCommitResponseTopic {
        /// The topic name.
        name: String, 2..;
        /// The partitions of the topic.
        partitions: Vec<OffsetCommitResponsePartition>, 2..;
    }

    /// The commit result for one partition.
    struct OffsetCommitResponsePartition {
        /// The partition index.
        partition_index: i32, 2..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 2..;
    }
}

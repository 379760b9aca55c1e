//! Deleting committed offsets.

use crate::ErrorCode;

schema! {
    /// Deletes offsets of a group.
    struct OffsetDeleteRequest {
        /// The group id.
        group_id: String, 0..;
        /// The offsets.
        topics: Vec<OffsetDeleteRequestTopic>, 0..;
    }

    /// A topic in an [`OffsetDeleteRequest`].
    struct OffsetDeleteRequestTopic {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<OffsetDeleteRequestPartition>, 0..;
    }

    /// An offset to delete.
    struct OffsetDeleteRequestPartition {
        /// The partition index.
        partition_index: i32, 0..;
    }

    /// The response to an [`OffsetDeleteRequest`].
    struct OffsetDeleteResponse {
        /// The top-level error code.
        error_code: ErrorCode, 0..;
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The topics.
        topics: Vec<OffsetDeleteResponseTopic>, 0..;
    }

    /// A topic in an [`OffsetDeleteResponse`].
    struct OffsetDeleteResponseTopic {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<OffsetDeleteResponsePartition>, 0..;
    }

    /// The deletion result for one partition.
    struct OffsetDeleteResponsePartition {
        /// The partition index.
        partition_index: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
    }
}

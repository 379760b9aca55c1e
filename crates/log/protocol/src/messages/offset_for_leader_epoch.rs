//! OffsetForLeaderEpoch: finds the end offset of a leader epoch.

use crate::ErrorCode;

schema! {
    /// Requests the end offsets of leader epochs, to detect log truncation.
    struct OffsetForLeaderEpochRequest {
        /// -1 for a client, -2 for a debugging consumer, else the id of the follower that asks.
        replica_id: i32 = -2, 3..;
        /// The topics.
        topics: Vec<OffsetForLeaderTopic>, 2..;
    }

    /// A topic in an [`OffsetForLeaderEpochRequest`].
    struct OffsetForLeaderTopic {
        /// The topic name.
        topic: String, 2..;
        /// The partitions of the topic.
        partitions: Vec<OffsetForLeaderPartition>, 2..;
    }

    /// A partition in an [`OffsetForLeaderEpochRequest`].
    struct OffsetForLeaderPartition {
        /// The partition index.
        partition: i32, 2..;
        /// The leader epoch that the client knows, or -1.
        current_leader_epoch: i32 = -1, 2..;
        /// The epoch whose end offset is requested.
        leader_epoch: i32, 2..;
    }

    /// The response to an [`OffsetForLeaderEpochRequest`].
    struct OffsetForLeaderEpochResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 2..;
        /// The topics.
        topics: Vec<OffsetForLeaderTopicResult>, 2..;
    }

    /// A topic in an [`OffsetForLeaderEpochResponse`].
    struct OffsetForLeaderTopicResult {
        /// The topic name.
        topic: String, 2..;
        /// The partitions of the topic.
        partitions: Vec<EpochEndOffset>, 2..;
    }

    /// A partition in an [`OffsetForLeaderEpochResponse`].
    struct EpochEndOffset {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 2..;
        /// The partition index.
        partition: i32, 2..;
        /// The greatest epoch at or below the one asked, or -1.
        leader_epoch: i32 = -1, 2..;
        /// The exclusive end offset of that epoch, or -1.
        end_offset: i64 = -1, 2..;
    }
}

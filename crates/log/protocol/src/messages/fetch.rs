//! Reading records.

use crate::{ErrorCode, LeaderIdAndEpoch, Records};

schema! {
    /// Reads record batches.
    struct FetchRequest {
        /// The expected cluster id, or null.
        cluster_id: Option<String>, 12.., tag 0;
        /// -1 for a client, -2 for a debugging consumer, else the id of the follower that asks.
        replica_id: i32 = -1, 4..;
        /// Maximum time to wait for `min_bytes`, in milliseconds.
        max_wait_ms: i32, 4..;
        /// Minimum number of bytes to accumulate before responding.
        min_bytes: i32, 4..;
        /// Maximum response size in bytes. A larger first batch is still returned.
        max_bytes: i32 = i32::MAX, 4..;
        /// 0 reads up to the high watermark, 1 up to the last stable offset.
        isolation_level: i8, 4..;
        /// The fetch session, or 0.
        session_id: i32, 7..;
        /// The session's epoch; -1 without a session.
        session_epoch: i32 = -1, 7..;
        /// The topics.
        topics: Vec<FetchTopic>, 4..;
        /// The partitions to remove from the fetch session.
        forgotten_topics_data: Vec<ForgottenTopic>, 7..;
        /// The client's rack, or empty.
        rack_id: String, 11..;
    }

    /// A topic in a [`FetchRequest`].
    struct FetchTopic {
        /// The topic name.
        topic: String, 4..;
        /// The partitions of the topic.
        partitions: Vec<FetchPartition>, 4..;
    }

    /// A partition in a [`FetchRequest`].
    struct FetchPartition {
        /// The partition index.
        partition: i32, 4..;
        /// The leader epoch that the client knows, or -1.
        current_leader_epoch: i32 = -1, 9..;
        /// The offset to read from.
        fetch_offset: i64, 4..;
        /// The epoch of the last record that a follower has, or -1.
        last_fetched_epoch: i32 = -1, 12..;
        /// The follower's log start, or -1.
        log_start_offset: i64 = -1, 5..;
        /// Maximum number of bytes to return for this partition.
        partition_max_bytes: i32, 4..;
    }

    /// A topic's partitions to remove from a fetch session.
    struct ForgottenTopic {
        /// The topic.
        topic: String, 7..;
        /// The partitions.
        partitions: Vec<i32>, 7..;
    }

    /// The response to a [`FetchRequest`].
    struct FetchResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 4..;
        /// The top-level error code.
        error_code: ErrorCode, 7..;
        /// The fetch session, or 0 if there is none.
        session_id: i32, 7..;
        /// The topics.
        responses: Vec<FetchableTopicResponse>, 4..;
    }

    /// A topic in a [`FetchResponse`].
    struct FetchableTopicResponse {
        /// The topic name.
        topic: String, 4..;
        /// The partitions of the topic.
        partitions: Vec<PartitionData>, 4..;
    }

    /// A partition in a [`FetchResponse`].
    struct PartitionData {
        /// The partition index.
        partition_index: i32, 4..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 4..;
        /// The high watermark, which is the offset after the last visible record.
        high_watermark: i64, 4..;
        /// The last stable offset, or -1. It is the first offset of the oldest open transaction, or
        /// otherwise the high watermark.
        last_stable_offset: i64 = -1, 4..;
        /// The log's start, or -1.
        log_start_offset: i64 = -1, 5..;
        /// The epoch and offset at which the follower's log diverges from the leader's.
        diverging_epoch: DivergingEpoch, 12.., tag 0;
        /// The partition's current leader, if it is another broker.
        current_leader: LeaderIdAndEpoch, 12.., tag 1;
        /// The snapshot that a follower has to fetch.
        snapshot_id: SnapshotId, 12.., tag 2;
        /// The aborted transactions among the records, for a read_committed reader.
        aborted_transactions: Option<Vec<AbortedTransaction>>, 4.., null 4..;
        /// The replica to read from, or -1 for the leader.
        preferred_read_replica: i32 = -1, 11..;
        /// The record batches, of which the last may be truncated. Decoding returns a slice of the
        /// frame.
        records: Option<Records>, 4.., null 4..;
    }

    /// The end of an epoch: Kafka's schema calls it `EpochEndOffset`, a name taken by
    /// [`EpochEndOffset`](crate::EpochEndOffset).
    struct DivergingEpoch {
        /// The epoch, or -1.
        epoch: i32 = -1, 12..;
        /// The epoch's exclusive end offset, or -1.
        end_offset: i64 = -1, 12..;
    }

    /// A snapshot of a raft log.
    struct SnapshotId {
        /// The snapshot's exclusive end offset, or -1.
        end_offset: i64 = -1, 12..;
        /// The snapshot's epoch, or -1.
        epoch: i32 = -1, 12..;
    }

    /// An aborted transaction.
    struct AbortedTransaction {
        /// The producer that owned the transaction.
        producer_id: i64, 4..;
        /// The transaction's first offset.
        first_offset: i64, 4..;
    }
}

//! AddPartitionsToTxn: adds partitions to a transaction.

use crate::ErrorCode;

schema! {
    /// Adds partitions to the producer's transaction, and begins one if none is open.
    struct AddPartitionsToTxnRequest {
        /// The transactional id.
        v3_and_below_transactional_id: String, 0..=3;
        /// The producer's id.
        v3_and_below_producer_id: i64, 0..=3;
        /// The producer's epoch.
        v3_and_below_producer_epoch: i16, 0..=3;
        /// The topics.
        v3_and_below_topics: Vec<AddPartitionsToTxnTopic>, 0..=3;
    }

    /// A topic in an [`AddPartitionsToTxnRequest`].
    struct AddPartitionsToTxnTopic {
        /// The topic name.
        name: String, 0..;
        /// The partition indexes.
        partitions: Vec<i32>, 0..;
    }

    /// The response to an [`AddPartitionsToTxnRequest`]. Either all partitions are added or none.
    struct AddPartitionsToTxnResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The topics.
        results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult>, 0..=3;
    }

    /// A topic in an [`AddPartitionsToTxnResponse`].
    struct AddPartitionsToTxnTopicResult {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult>, 0..;
    }

    /// A partition in an [`AddPartitionsToTxnResponse`].
    struct AddPartitionsToTxnPartitionResult {
        /// The partition index.
        partition_index: i32, 0..;
        /// The error code, or `NONE` on success.
        partition_error_code: ErrorCode, 0..;
    }
}

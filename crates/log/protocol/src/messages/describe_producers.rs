//! DescribeProducers: lists a partition's idempotent and transactional producers.

use crate::ErrorCode;

schema! {
    /// Requests the producer state of partitions.
    struct DescribeProducersRequest {
        /// The topics.
        topics: Vec<DescribeProducersTopic>, 0..;
    }

    /// A topic in a [`DescribeProducersRequest`].
    struct DescribeProducersTopic {
        /// The topic name.
        name: String, 0..;
        /// The partition indexes.
        partition_indexes: Vec<i32>, 0..;
    }

    /// The response to a [`DescribeProducersRequest`].
    struct DescribeProducersResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The topics.
        topics: Vec<DescribedProducersTopic>, 0..;
    }

    /// A topic in a [`DescribeProducersResponse`].
    struct DescribedProducersTopic {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<DescribedProducersPartition>, 0..;
    }

    /// A partition in a [`DescribeProducersResponse`].
    struct DescribedProducersPartition {
        /// The partition index.
        partition_index: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
        /// The producers.
        active_producers: Vec<ActiveProducer>, 0..;
    }

    /// A producer in a [`DescribeProducersResponse`].
    struct ActiveProducer {
        /// The producer id.
        producer_id: i64, 0..;
        /// The producer epoch.
        producer_epoch: i32, 0..;
        /// The last sequence number, or -1.
        last_sequence: i32 = -1, 0..;
        /// Timestamp of the producer's last write in milliseconds since 1970, or -1.
        last_timestamp: i64 = -1, 0..;
        /// The epoch of the coordinator that wrote its last marker, or -1.
        coordinator_epoch: i32, 0..;
        /// The first offset of its open transaction, or -1.
        current_txn_start_offset: i64 = -1, 0..;
    }
}

//! Moving the start of a log forward.

use crate::ErrorCode;

schema! {
    /// Deletes the records below an offset.
    struct DeleteRecordsRequest {
        /// The topics.
        topics: Vec<DeleteRecordsTopic>, 0..;
        /// The request timeout, in milliseconds.
        timeout_ms: i32, 0..;
    }

    /// A topic in a [`DeleteRecordsRequest`].
    struct DeleteRecordsTopic {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<DeleteRecordsPartition>, 0..;
    }

    /// A partition in a [`DeleteRecordsRequest`].
    struct DeleteRecordsPartition {
        /// The partition index.
        partition_index: i32, 0..;
        /// The first offset to keep; -1 keeps none below the high watermark.
        offset: i64, 0..;
    }

    /// The response to a [`DeleteRecordsRequest`].
    struct DeleteRecordsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The topics.
        topics: Vec<DeleteRecordsTopicResult>, 0..;
    }

    /// A topic in a [`DeleteRecordsResponse`].
    struct DeleteRecordsTopicResult {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<DeleteRecordsPartitionResult>, 0..;
    }

    /// A partition in a [`DeleteRecordsResponse`].
    struct DeleteRecordsPartitionResult {
        /// The partition index.
        partition_index: i32, 0..;
        /// The resulting log start offset.
        low_watermark: i64, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
    }
}

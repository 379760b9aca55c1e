//! The sizes of partitions on disk.

use crate::ErrorCode;

schema! {
    /// Requests the partitions and sizes in the log directories.
    struct DescribeLogDirsRequest {
        /// The topics; null for all.
        topics: Option<Vec<DescribableLogDirTopic>>, 0.., null 0..;
    }

    /// A topic in a [`DescribeLogDirsRequest`].
    struct DescribableLogDirTopic {
        /// The topic name.
        topic: String, 0..;
        /// The partition indexes.
        partitions: Vec<i32>, 0..;
    }

    /// The response to a [`DescribeLogDirsRequest`].
    struct DescribeLogDirsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The top-level error code.
        error_code: ErrorCode, 3..;
        /// The log directories.
        results: Vec<DescribeLogDirsResult>, 0..;
    }

    /// A log directory.
    struct DescribeLogDirsResult {
        /// The directory's error code.
        error_code: ErrorCode, 0..;
        /// The directory's path.
        log_dir: String, 0..;
        /// The topics in the directory.
        topics: Vec<DescribeLogDirsTopic>, 0..;
        /// Total size of the directory's volume in bytes, or -1 if unknown.
        total_bytes: i64 = -1, 4..;
        /// Free space on the volume in bytes, or -1 if unknown.
        usable_bytes: i64 = -1, 4..;
    }

    /// A topic in a [`DescribeLogDirsResult`].
    struct DescribeLogDirsTopic {
        /// The topic name.
        name: String, 0..;
        /// The partitions of the topic.
        partitions: Vec<DescribeLogDirsPartition>, 0..;
    }

    /// A partition in a [`DescribeLogDirsTopic`].
    struct DescribeLogDirsPartition {
        /// The partition index.
        partition_index: i32, 0..;
        /// Total size of the partition's segments, in bytes.
        partition_size: i64, 0..;
        /// The replica's lag, in offsets.
        offset_lag: i64, 0..;
        /// Whether this is a future replica that will replace the current one.
        is_future_key: bool, 0..;
    }
}

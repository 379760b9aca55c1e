//! Adding partitions to topics.

use crate::ErrorCode;

schema! {
    /// Raises the number of partitions of topics.
    struct CreatePartitionsRequest {
        /// The topics.
        topics: Vec<CreatePartitionsTopic>, 0..;
        /// The request timeout, in milliseconds.
        timeout_ms: i32, 0..;
        /// Whether to validate the request without applying it.
        validate_only: bool, 0..;
    }

    /// A topic that is to receive more partitions.
    struct CreatePartitionsTopic {
        /// The topic name.
        name: String, 0..;
        /// The new total number of partitions.
        count: i32, 0..;
        /// The replica assignments of the new partitions, or null to let the broker choose.
        assignments: Option<Vec<CreatePartitionsAssignment>>, 0.., null 0..;
    }

    /// The brokers that are to hold a new partition.
    struct CreatePartitionsAssignment {
        /// The brokers.
        broker_ids: Vec<i32>, 0..;
    }

    /// The response to a [`CreatePartitionsRequest`].
    struct CreatePartitionsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The topics.
        results: Vec<CreatePartitionsTopicResult>, 0..;
    }

    /// The result for one topic.
    struct CreatePartitionsTopicResult {
        /// The topic name.
        name: String, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
    }
}

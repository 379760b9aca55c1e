//! ListPartitionReassignments: lists the partitions that are moving between brokers.

use crate::ErrorCode;

schema! {
    /// Asks which partitions are being moved.
    struct ListPartitionReassignmentsRequest {
        /// The request timeout, in milliseconds.
        timeout_ms: i32 = 60_000, 0..;
        /// The topics, or null for all.
        topics: Option<Vec<ListPartitionReassignmentsTopics>>, 0.., null 0..;
    }

    /// A topic in a [`ListPartitionReassignmentsRequest`].
    struct ListPartitionReassignmentsTopics {
        /// The topic name.
        name: String, 0..;
        /// The partition indexes.
        partition_indexes: Vec<i32>, 0..;
    }

    /// The response to a [`ListPartitionReassignmentsRequest`].
    struct ListPartitionReassignmentsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
        /// The topics with ongoing reassignments.
        topics: Vec<OngoingTopicReassignment>, 0..;
    }

    /// A topic in a [`ListPartitionReassignmentsResponse`].
    struct OngoingTopicReassignment {
        /// The topic name.
        name: String, 0..;
        /// The topic's partitions that are being reassigned.
        partitions: Vec<OngoingPartitionReassignment>, 0..;
    }

    /// A partition that is being reassigned.
    struct OngoingPartitionReassignment {
        /// The partition index.
        partition_index: i32, 0..;
        /// The current replicas.
        replicas: Vec<i32>, 0..;
        /// The replicas being added.
        adding_replicas: Vec<i32>, 0..;
        /// The replicas being removed.
        removing_replicas: Vec<i32>, 0..;
    }
}

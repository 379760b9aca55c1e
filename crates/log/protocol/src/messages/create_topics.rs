//! CreateTopics: creates topics.

use uuid::Uuid;

use crate::ErrorCode;

schema! {
    /// A request to create topics.
    struct CreateTopicsRequest {
        /// The topics.
        topics: Vec<CreatableTopic>, 2..;
        /// The request timeout, in milliseconds.
        timeout_ms: i32 = 60_000, 2..;
        /// Whether to validate the request without applying it.
        validate_only: bool, 2..;
    }

    /// A topic to create.
    struct CreatableTopic {
        /// The topic name.
        name: String, 2..;
        /// The partition count. -1 uses the broker's default or the assignments.
        num_partitions: i32, 2..;
        /// The replication factor. -1 uses the broker's default or the assignments.
        replication_factor: i16, 2..;
        /// The manual replica assignments, or empty.
        assignments: Vec<CreatableReplicaAssignment>, 2..;
        /// The topic's configuration.
        configs: Vec<CreatableTopicConfig>, 2..;
    }

    /// The brokers that are to hold a partition.
    struct CreatableReplicaAssignment {
        /// The partition index.
        partition_index: i32, 2..;
        /// The brokers.
        broker_ids: Vec<i32>, 2..;
    }

    /// A configuration entry of a topic to create.
    struct CreatableTopicConfig {
        /// The configuration key.
        name: String, 2..;
        /// The configuration value.
        value: Option<String>, 2.., null 2..;
    }

    /// The response to a [`CreateTopicsRequest`].
    struct CreateTopicsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 2..;
        /// The topics.
        topics: Vec<CreatableTopicResult>, 2..;
    }

    /// The creation result for one topic.
    struct CreatableTopicResult {
        /// The topic name.
        name: String, 2..;
        /// The topic id.
        topic_id: Uuid, 7..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 2..;
        /// The error message, or null.
        error_message: Option<String>, 2.., null 2..;
        /// The error that explains why `configs` is null.
        topic_config_error_code: ErrorCode, 5.., tag 0;
        /// The partition count, or -1.
        num_partitions: i32 = -1, 5..;
        /// The replication factor, or -1.
        replication_factor: i16 = -1, 5..;
        /// The topic's configuration, if the client may read it.
        configs: Option<Vec<CreatableTopicConfigs>> = Some(Vec::new()), 5.., null 5..;
    }

    /// A configuration entry of a created topic.
    struct CreatableTopicConfigs {
        /// The configuration key.
        name: String, 5..;
        /// The configuration value.
        value: Option<String>, 5.., null 5..;
        /// Whether the entry is read-only.
        read_only: bool, 5..;
        /// The source of the value, as in
        /// [`DescribeConfigsResponse`](crate::DescribeConfigsResponse).
        config_source: i8 = -1, 5..;
        /// Whether the value is a secret.
        is_sensitive: bool, 5..;
    }
}

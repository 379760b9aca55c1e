//! Brokers, topics and partitions.

use uuid::Uuid;

use crate::ErrorCode;

/// The value of an `authorized_operations` field that was not requested.
const NO_OPERATIONS: i32 = i32::MIN;

schema! {
    /// Asks for the brokers and for topics.
    struct MetadataRequest {
        /// The topics; null asks for all. In version 0, which has no null, empty asks for all.
        topics: Option<Vec<MetadataRequestTopic>>, 0.., null 1..;
        /// Whether the broker may create a topic that does not exist.
        allow_auto_topic_creation: bool = true, 4..;
        /// Whether to include the client's authorized cluster operations.
        include_cluster_authorized_operations: bool, 8..=10;
        /// Whether to include the client's authorized operations for each topic.
        include_topic_authorized_operations: bool, 8..;
    }

    /// A topic in a [`MetadataRequest`].
    struct MetadataRequestTopic {
        /// The topic id, or zero if the topic is requested by name.
        topic_id: Uuid, 10..;
        /// The topic name, or null if the topic is requested by id.
        name: Option<String>, 0.., null 10..;
    }

    /// The response to a [`MetadataRequest`].
    struct MetadataResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 3..;
        /// The brokers.
        brokers: Vec<MetadataResponseBroker>, 0..;
        /// The cluster's id.
        cluster_id: Option<String>, 2.., null 2..;
        /// The controller's broker id, or -1.
        controller_id: i32 = -1, 1..;
        /// The topics.
        topics: Vec<MetadataResponseTopic>, 0..;
        /// The client's authorized cluster operations, as a bit field.
        cluster_authorized_operations: i32 = NO_OPERATIONS, 8..=10;
    }

    /// A broker in a [`MetadataResponse`].
    struct MetadataResponseBroker {
        /// The broker id.
        node_id: i32, 0..;
        /// The host name or address of the broker.
        host: String, 0..;
        /// The port of the broker.
        port: i32, 0..;
        /// The rack of the broker, or null.
        rack: Option<String>, 1.., null 1..;
    }

    /// A topic in a [`MetadataResponse`].
    struct MetadataResponseTopic {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The topic name, or null if the request gave an unknown id.
        name: Option<String>, 0.., null 12..;
        /// The topic id.
        topic_id: Uuid, 10..;
        /// Whether the topic is internal.
        is_internal: bool, 1..;
        /// The partitions of the topic.
        partitions: Vec<MetadataResponsePartition>, 0..;
        /// The client's authorized operations on the topic, as a bit field.
        topic_authorized_operations: i32 = NO_OPERATIONS, 8..;
    }

    /// A partition in a [`MetadataResponse`].
    struct MetadataResponsePartition {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The partition index.
        partition_index: i32, 0..;
        /// The leader's broker id, or -1.
        leader_id: i32, 0..;
        /// The leader's epoch, or -1.
        leader_epoch: i32 = -1, 7..;
        /// The broker ids of all replicas.
        replica_nodes: Vec<i32>, 0..;
        /// The in-sync replicas.
        isr_nodes: Vec<i32>, 0..;
        /// The offline replicas.
        offline_replicas: Vec<i32>, 5..;
    }
}

//! The brokers of a cluster.

use crate::ErrorCode;

schema! {
    /// Asks for the brokers.
    struct DescribeClusterRequest {
        /// Whether to include the client's authorized cluster operations.
        include_cluster_authorized_operations: bool, 0..;
        /// The endpoint type: 1 for brokers, 2 for controllers.
        endpoint_type: i8 = 1, 1..;
    }

    /// The response to a [`DescribeClusterRequest`].
    struct DescribeClusterResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
        /// The endpoint type: 1 for brokers, 2 for controllers.
        endpoint_type: i8 = 1, 1..;
        /// The cluster's id.
        cluster_id: String, 0..;
        /// The controller's broker id, or -1.
        controller_id: i32 = -1, 0..;
        /// The brokers.
        brokers: Vec<DescribeClusterBroker>, 0..;
        /// The client's authorized cluster operations, as a bit field.
        cluster_authorized_operations: i32 = i32::MIN, 0..;
    }

    /// A broker in a [`DescribeClusterResponse`].
    struct DescribeClusterBroker {
        /// The broker id.
        broker_id: i32, 0..;
        /// The host name or address of the broker.
        host: String, 0..;
        /// The port of the broker.
        port: i32, 0..;
        /// The rack of the broker, or null.
        rack: Option<String>, 0.., null 0..;
    }
}

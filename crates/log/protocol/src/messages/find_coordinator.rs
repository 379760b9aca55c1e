//! FindCoordinator: locates the coordinator of a group or transactional id.

use crate::ErrorCode;

schema! {
    /// Asks for a coordinator.
    struct FindCoordinatorRequest {
        /// The group or transactional id, up to version 3.
        key: String, 0..=3;
        /// The key type: 0 for a group, 1 for a transactional id.
        key_type: i8, 1..;
        /// The groups or transactional ids, from version 4.
        coordinator_keys: Vec<String>, 4..;
    }

    /// The response to a [`FindCoordinatorRequest`]. Up to version 3 it uses the top-level fields,
    /// and from version 4 `coordinators`.
    struct FindCoordinatorResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..=3;
        /// The error message, or null.
        error_message: Option<String>, 1..=3, null 1..=3;
        /// The broker's id.
        node_id: i32, 0..=3;
        /// The broker's host name or address.
        host: String, 0..=3;
        /// The broker's port.
        port: i32, 0..=3;
        /// The coordinator of each key.
        coordinators: Vec<Coordinator>, 4..;
    }

    /// The coordinator of one key.
    struct Coordinator {
        /// The group or transactional id.
        key: String, 4..;
        /// The broker's id.
        node_id: i32, 4..;
        /// The broker's host name or address.
        host: String, 4..;
        /// The broker's port.
        port: i32, 4..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 4..;
        /// The error message, or null.
        error_message: Option<String>, 4.., null 4..;
    }
}

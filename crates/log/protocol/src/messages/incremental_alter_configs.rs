//! Changing configurations entry by entry.

use crate::ErrorCode;

schema! {
    /// Changes the named configuration entries and leaves the others unchanged.
    struct IncrementalAlterConfigsRequest {
        /// The resources to configure.
        resources: Vec<AlterConfigsResource>, 0..;
        /// Whether to validate the request without applying it.
        validate_only: bool, 0..;
    }

    /// A resource in an [`IncrementalAlterConfigsRequest`].
    struct AlterConfigsResource {
        /// The resource type: 2 for a topic, 4 for a broker.
        resource_type: i8, 0..;
        /// The topic's name or the broker's id.
        resource_name: String, 0..;
        /// The entries.
        configs: Vec<AlterableConfig>, 0..;
    }

    /// An entry to change.
    struct AlterableConfig {
        /// The configuration key.
        name: String, 0..;
        /// The operation: 0 set, 1 delete, 2 append to a list, 3 subtract from a list.
        config_operation: i8, 0..;
        /// The value, null to delete.
        value: Option<String>, 0.., null 0..;
    }

    /// The response to an [`IncrementalAlterConfigsRequest`].
    struct IncrementalAlterConfigsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The resources.
        responses: Vec<AlterConfigsResourceResponse>, 0..;
    }

    /// A resource in an [`IncrementalAlterConfigsResponse`].
    struct AlterConfigsResourceResponse {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
        /// The resource type: 2 for a topic, 4 for a broker.
        resource_type: i8, 0..;
        /// The topic's name or the broker's id.
        resource_name: String, 0..;
    }
}

//! AlterConfigs: replaces whole configurations. It predates KIP-339.

use crate::ErrorCode;

schema! {
    /// Replaces configurations. Omitted entries revert to their defaults.
    struct AlterConfigsRequest {
        /// The resources to configure.
        resources: Vec<ReplacedConfigsResource>, 0..;
        /// Whether to validate the request without applying it.
        validate_only: bool, 0..;
    }

    /// A resource in an [`AlterConfigsRequest`]. Kafka's schema calls it `AlterConfigsResource`, a name
    /// taken by [`AlterConfigsResource`](crate::AlterConfigsResource).
    struct ReplacedConfigsResource {
        /// The resource type: 2 for a topic, 4 for a broker.
        resource_type: i8, 0..;
        /// The topic's name or the broker's id.
        resource_name: String, 0..;
        /// The entries.
        configs: Vec<ReplacedConfig>, 0..;
    }

    /// A configuration entry to set.
    struct ReplacedConfig {
        /// The configuration key.
        name: String, 0..;
        /// The value.
        value: Option<String>, 0.., null 0..;
    }

    /// The response to an [`AlterConfigsRequest`].
    struct AlterConfigsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The resources.
        responses: Vec<ReplacedConfigsResourceResponse>, 0..;
    }

    /// A resource in an [`AlterConfigsResponse`].
    struct ReplacedConfigsResourceResponse {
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

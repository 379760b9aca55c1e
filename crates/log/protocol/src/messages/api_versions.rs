//! ApiVersions: lists the APIs and versions that a broker supports.

use crate::ErrorCode;

schema! {
    /// Requests the broker's supported APIs and versions.
    struct ApiVersionsRequest {
        /// Name of the client's library.
        client_software_name: String, 3..;
        /// Version of the client's library.
        client_software_version: String, 3..;
    }

    /// The response to an [`ApiVersionsRequest`].
    struct ApiVersionsResponse {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The APIs.
        api_keys: Vec<ApiVersion>, 0..;
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The features that the broker supports.
        supported_features: Vec<SupportedFeatureKey>, 3.., tag 0;
        /// The epoch of the finalized features, or -1.
        finalized_features_epoch: i64 = -1, 3.., tag 1;
        /// The cluster's finalized features.
        finalized_features: Vec<FinalizedFeatureKey>, 3.., tag 2;
        /// Whether the cluster is ready to be moved off ZooKeeper.
        zk_migration_ready: bool, 3.., tag 3;
    }

    /// An API in an [`ApiVersionsResponse`]. The key is a plain number, because a broker may
    /// support APIs that this crate does not.
    struct ApiVersion {
        /// The API key.
        api_key: i16, 0..;
        /// Lowest version.
        min_version: i16, 0..;
        /// Highest version.
        max_version: i16, 0..;
    }

    /// A feature that the broker supports.
    struct SupportedFeatureKey {
        /// The feature name.
        name: String, 3..;
        /// Lowest level.
        min_version: i16, 3..;
        /// Highest level.
        max_version: i16, 3..;
    }

    /// A feature that is finalized for the cluster.
    struct FinalizedFeatureKey {
        /// The feature name.
        name: String, 3..;
        /// Highest level in use.
        max_version_level: i16, 3..;
        /// Lowest level in use.
        min_version_level: i16, 3..;
    }
}

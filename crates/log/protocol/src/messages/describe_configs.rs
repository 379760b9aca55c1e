//! Reading configurations.

use crate::ErrorCode;

schema! {
    /// Asks for configurations.
    struct DescribeConfigsRequest {
        /// The resources to describe.
        resources: Vec<DescribeConfigsResource>, 1..;
        /// Whether to include each entry's synonyms.
        include_synonyms: bool, 1..;
        /// Whether to include each entry's documentation.
        include_documentation: bool, 3..;
    }

    /// A resource in a [`DescribeConfigsRequest`].
    struct DescribeConfigsResource {
        /// The resource type: 2 for a topic, 4 for a broker.
        resource_type: i8, 1..;
        /// The topic's name or the broker's id.
        resource_name: String, 1..;
        /// The keys to return, or null for all.
        configuration_keys: Option<Vec<String>>, 1.., null 1..;
    }

    /// The response to a [`DescribeConfigsRequest`].
    struct DescribeConfigsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The resources.
        results: Vec<DescribeConfigsResult>, 1..;
    }

    /// A resource in a [`DescribeConfigsResponse`].
    struct DescribeConfigsResult {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 1..;
        /// The error message, or null.
        error_message: Option<String>, 1.., null 1..;
        /// The resource type: 2 for a topic, 4 for a broker.
        resource_type: i8, 1..;
        /// The topic's name or the broker's id.
        resource_name: String, 1..;
        /// The entries.
        configs: Vec<DescribeConfigsResourceResult>, 1..;
    }

    /// A configuration entry.
    struct DescribeConfigsResourceResult {
        /// The configuration key.
        name: String, 1..;
        /// The value, or null if it is sensitive.
        value: Option<String>, 1.., null 1..;
        /// Whether the entry is read-only.
        read_only: bool, 1..;
        /// The source of the value: 1 topic, 2 dynamic broker, 3 dynamic default of all brokers, 4
        /// static broker file, 5 default, -1 unknown.
        config_source: i8 = -1, 1..;
        /// Whether the value is a secret.
        is_sensitive: bool, 1..;
        /// The synonyms from which the value could be taken.
        synonyms: Vec<DescribeConfigsSynonym>, 1..;
        /// The value's type: 1 boolean, 2 string, 3 int, 4 short, 5 long, 6 double, 7 list, 8
        /// class, 9 password, 0 unknown.
        config_type: i8, 3..;
        /// The entry's documentation.
        documentation: Option<String>, 3.., null 3..;
    }

    /// An alternative source of a configuration value.
    struct DescribeConfigsSynonym {
        /// The key in that source.
        name: String, 1..;
        /// The value in that source.
        value: Option<String>, 1.., null 1..;
        /// The source, encoded like `config_source`.
        source: i8, 1..;
    }
}

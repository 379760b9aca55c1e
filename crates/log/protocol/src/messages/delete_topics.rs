//! Deleting topics.

use uuid::Uuid;

use crate::ErrorCode;

schema! {
    /// Deletes topics.
    struct DeleteTopicsRequest {
        /// The topics, by name or id, from version 6.
        topics: Vec<DeleteTopicState>, 6..;
        /// The topics, by name, up to version 5.
        topic_names: Vec<String>, 1..=5;
        /// The request timeout, in milliseconds.
        timeout_ms: i32, 1..;
    }

    /// A topic to delete.
    struct DeleteTopicState {
        /// The topic name, or null if the topic is given by id.
        name: Option<String>, 6.., null 6..;
        /// The topic id, or zero if the topic is given by name.
        topic_id: Uuid, 6..;
    }

    /// The response to a [`DeleteTopicsRequest`].
    struct DeleteTopicsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 1..;
        /// The topics.
        responses: Vec<DeletableTopicResult>, 1..;
    }

    /// The deletion result for one topic.
    struct DeletableTopicResult {
        /// The topic name, or null if the request gave an unknown id.
        name: Option<String>, 1.., null 6..;
        /// The topic id.
        topic_id: Uuid, 6..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 1..;
        /// The error message, or null.
        error_message: Option<String>, 5.., null 5..;
    }
}

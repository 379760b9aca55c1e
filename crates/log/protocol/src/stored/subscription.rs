//! The subscription that a consumer sends to its group.

use bytes::Bytes;

schema! {
    /// The fields with which a consumer's metadata begins.
    struct ConsumerSubscription {
        /// The subscribed topics.
        topics: Vec<String>, 0..;
        /// Opaque data that the broker ignores.
        user_data: Option<Bytes>, 0.., null 0..;
    }
}

//! Producer ids.

use crate::ErrorCode;

schema! {
    /// Requests a producer id and epoch. With a transactional id, it fences the previous producer.
    struct InitProducerIdRequest {
        /// The transactional id, or null for a producer that is only idempotent.
        transactional_id: Option<String>, 0.., null 0..;
        /// The transaction timeout, in milliseconds.
        transaction_timeout_ms: i32, 0..;
        /// The producer's current id, or -1.
        producer_id: i64 = -1, 3..;
        /// The producer's current epoch, or -1.
        producer_epoch: i16 = -1, 3..;
    }

    /// The response to an [`InitProducerIdRequest`].
    struct InitProducerIdResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The producer id.
        producer_id: i64 = -1, 0..;
        /// The epoch.
        producer_epoch: i16, 0..;
    }
}

//! AddOffsetsToTxn: adds a group's offsets to a transaction.

use crate::ErrorCode;

schema! {
    /// Announces that a group's offsets will be committed with the producer's transaction, and begins
    /// one if none is open.
    struct AddOffsetsToTxnRequest {
        /// The transactional id.
        transactional_id: String, 0..;
        /// The producer's id.
        producer_id: i64, 0..;
        /// The producer's epoch.
        producer_epoch: i16, 0..;
        /// The group id.
        group_id: String, 0..;
    }

    /// The response to an [`AddOffsetsToTxnRequest`].
    struct AddOffsetsToTxnResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
    }
}

//! Committing or aborting a transaction.

use crate::ErrorCode;

schema! {
    /// Commits or aborts the producer's open transaction.
    struct EndTxnRequest {
        /// The transactional id.
        transactional_id: String, 0..;
        /// The producer's id.
        producer_id: i64, 0..;
        /// The producer's epoch.
        producer_epoch: i16, 0..;
        /// True commits, false aborts.
        committed: bool, 0..;
    }

    /// The response to an [`EndTxnRequest`].
    struct EndTxnResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The producer id for the next transaction, or -1.
        producer_id: i64 = -1, 5..;
        /// The epoch for the next transaction, or -1.
        producer_epoch: i16 = -1, 5..;
    }
}

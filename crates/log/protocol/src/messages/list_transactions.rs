//! ListTransactions: lists the transactional ids.

use crate::ErrorCode;

schema! {
    /// Asks for transactional ids.
    struct ListTransactionsRequest {
        /// The transaction states to include, or empty for all.
        state_filters: Vec<String>, 0..;
        /// The producer ids to include, or empty for all.
        producer_id_filters: Vec<i64>, 0..;
        /// Selects transactions that have run longer than this, in milliseconds. A negative value
        /// selects all.
        duration_filter: i64 = -1, 1..;
    }

    /// The response to a [`ListTransactionsRequest`].
    struct ListTransactionsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The requested states that are unknown.
        unknown_state_filters: Vec<String>, 0..;
        /// The transactional ids.
        transaction_states: Vec<ListedTransaction>, 0..;
    }

    /// A transactional id in a [`ListTransactionsResponse`].
    struct ListedTransaction {
        /// The transactional id.
        transactional_id: String, 0..;
        /// The producer's id.
        producer_id: i64, 0..;
        /// Kafka's name for the transaction state.
        transaction_state: String, 0..;
    }
}

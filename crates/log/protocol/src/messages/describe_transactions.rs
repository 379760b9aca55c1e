//! DescribeTransactions: reports the state of transactions.

use crate::ErrorCode;

schema! {
    /// Requests the transaction state of transactional ids.
    struct DescribeTransactionsRequest {
        /// The transactional ids.
        transactional_ids: Vec<String>, 0..;
    }

    /// The response to a [`DescribeTransactionsRequest`].
    struct DescribeTransactionsResponse {
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 0..;
        /// The state of each transactional id.
        transaction_states: Vec<DescribedTransaction>, 0..;
    }

    /// A transactional id in a [`DescribeTransactionsResponse`].
    struct DescribedTransaction {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The transactional id.
        transactional_id: String, 0..;
        /// Kafka's name for the transaction state.
        transaction_state: String, 0..;
        /// The transaction timeout, in milliseconds.
        transaction_timeout_ms: i32, 0..;
        /// The transaction's start time in milliseconds since 1970, or -1.
        transaction_start_time_ms: i64, 0..;
        /// The producer's id.
        producer_id: i64, 0..;
        /// The producer's epoch.
        producer_epoch: i16, 0..;
        /// The partitions of the open transaction, by topic.
        topics: Vec<TransactionTopic>, 0..;
    }

    /// A topic in a [`DescribedTransaction`].
    struct TransactionTopic {
        /// The topic name.
        topic: String, 0..;
        /// The partition indexes.
        partitions: Vec<i32>, 0..;
    }
}

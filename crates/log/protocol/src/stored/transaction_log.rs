//! The state of a transactional id in `__transaction_state`.

schema! {
    /// The key of a transaction state record.
    struct TransactionLogKey {
        /// The transactional id.
        transactional_id: String, 0..;
    }

    /// The stored state of a transactional id.
    struct TransactionLogValue {
        /// The producer's id.
        producer_id: i64, 0..;
        /// The previous producer id, or -1.
        previous_producer_id: i64 = -1, 1.., tag 0;
        /// The next producer id, or -1. Only transaction protocol version 2 uses it.
        next_producer_id: i64 = -1, 1.., tag 1;
        /// The producer's epoch.
        producer_epoch: i16, 0..;
        /// The transaction timeout, in milliseconds.
        transaction_timeout_ms: i32, 0..;
        /// Kafka's numeric code for the transaction state.
        transaction_status: i8, 0..;
        /// The partitions of the transaction, by topic; or null.
        transaction_partitions: Option<Vec<TransactionLogPartitions>>, 0.., null 0..;
        /// Time of the last update, in milliseconds since 1970.
        transaction_last_update_timestamp_ms: i64, 0..;
        /// The transaction's start time in milliseconds since 1970, or -1.
        transaction_start_timestamp_ms: i64, 0..;
        /// The client's transaction protocol version.
        client_transaction_version: i16 = 0, 1.., tag 2;
    }

    /// A topic in a [`TransactionLogValue`].
    struct TransactionLogPartitions {
        /// The topic name.
        topic: String, 0..;
        /// The partition indexes.
        partition_ids: Vec<i32>, 0..;
    }
}

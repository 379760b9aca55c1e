//! WriteTxnMarkers: lets an operator end a hanging transaction.

use crate::ErrorCode;

schema! {
    /// Writes markers to partitions.
    struct WriteTxnMarkersRequest {
        /// The markers.
        markers: Vec<WritableTxnMarker>, 1..;
    }

    /// A marker in a [`WriteTxnMarkersRequest`].
    struct WritableTxnMarker {
        /// The producer's id.
        producer_id: i64, 1..;
        /// The producer's epoch.
        producer_epoch: i16, 1..;
        /// True commits, false aborts.
        transaction_result: bool, 1..;
        /// The topics.
        topics: Vec<WritableTxnMarkerTopic>, 1..;
        /// The epoch of the coordinator in whose name the marker is written.
        coordinator_epoch: i32, 1..;
    }

    /// A topic in a [`WriteTxnMarkersRequest`].
    struct WritableTxnMarkerTopic {
        /// The topic name.
        name: String, 1..;
        /// The partition indexes.
        partition_indexes: Vec<i32>, 1..;
    }

    /// The response to a [`WriteTxnMarkersRequest`].
    struct WriteTxnMarkersResponse {
        /// The result for each producer.
        markers: Vec<WritableTxnMarkerResult>, 1..;
    }

    /// A producer in a [`WriteTxnMarkersResponse`].
    struct WritableTxnMarkerResult {
        /// The producer id.
        producer_id: i64, 1..;
        /// The topics.
        topics: Vec<WritableTxnMarkerTopicResult>, 1..;
    }

    /// A topic in a [`WriteTxnMarkersResponse`].
    struct WritableTxnMarkerTopicResult {
        /// The topic name.
        name: String, 1..;
        /// The partitions of the topic.
        partitions: Vec<WritableTxnMarkerPartitionResult>, 1..;
    }

    /// A partition in a [`WriteTxnMarkersResponse`].
    struct WritableTxnMarkerPartitionResult {
        /// The partition index.
        partition_index: i32, 1..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 1..;
    }
}

//! Appending records.

use bytes::Bytes;

use crate::ErrorCode;

schema! {
    /// Appends record batches.
    struct ProduceRequest {
        /// The transactional id, or null.
        transactional_id: Option<String>, 3.., null 3..;
        /// The required acknowledgement: -1 after the records are durable, 1 after they are
        /// written, 0 for no response.
        acks: i16, 3..;
        /// The request timeout, in milliseconds.
        timeout_ms: i32, 3..;
        /// The topics.
        topic_data: Vec<TopicProduceData>, 3..;
    }

    /// A topic in a [`ProduceRequest`].
    struct TopicProduceData {
        /// The topic name.
        name: String, 3..;
        /// The partitions of the topic.
        partition_data: Vec<PartitionProduceData>, 3..;
    }

    /// A partition in a [`ProduceRequest`].
    struct PartitionProduceData {
        /// The partition index.
        index: i32, 3..;
        /// The record batches, a slice of the frame.
        records: Option<Bytes>, 3.., null 3..;
    }

    /// The response to a [`ProduceRequest`].
    struct ProduceResponse {
        /// The topics.
        responses: Vec<TopicProduceResponse>, 3..;
        /// Time for which a quota throttled the request, in milliseconds.
        throttle_time_ms: i32, 3..;
        /// The addresses of the leaders that the response names.
        node_endpoints: Vec<NodeEndpoint>, 10.., tag 0;
    }

    /// A topic in a [`ProduceResponse`].
    struct TopicProduceResponse {
        /// The topic name.
        name: String, 3..;
        /// The partitions of the topic.
        partition_responses: Vec<PartitionProduceResponse>, 3..;
    }

    /// A partition in a [`ProduceResponse`].
    struct PartitionProduceResponse {
        /// The partition index.
        index: i32, 3..;
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 3..;
        /// The offset of the first record.
        base_offset: i64, 3..;
        /// The log append time in milliseconds since 1970, or -1 if the topic does not use it.
        log_append_time_ms: i64 = -1, 3..;
        /// The log's start.
        log_start_offset: i64 = -1, 5..;
        /// The records that caused the batch to be rejected.
        record_errors: Vec<BatchIndexAndErrorMessage>, 8..;
        /// The error message, or null.
        error_message: Option<String>, 8.., null 8..;
        /// The partition's current leader, if it is another broker.
        current_leader: LeaderIdAndEpoch, 10.., tag 0;
    }

    /// A record that caused its batch to be rejected.
    struct BatchIndexAndErrorMessage {
        /// The record's index in the batch.
        batch_index: i32, 8..;
        /// The record's error message.
        batch_index_error_message: Option<String>, 8.., null 8..;
    }

    /// A partition's leader in a [`ProduceResponse`] or [`FetchResponse`](crate::FetchResponse).
    /// Both fields are -1 if it is not reported.
    struct LeaderIdAndEpoch {
        /// The broker's id, or -1.
        leader_id: i32 = -1, 10..;
        /// The leader epoch, or -1.
        leader_epoch: i32 = -1, 10..;
    }

    /// The network address of a broker.
    struct NodeEndpoint {
        /// The broker's id.
        node_id: i32, 10..;
        /// The host name or address of the broker.
        host: String, 10..;
        /// The port of the broker.
        port: i32, 10..;
        /// The rack of the broker, or null.
        rack: Option<String>, 10.., null 10..;
    }
}

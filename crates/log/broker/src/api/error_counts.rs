//! Finds the error codes in a response, so that they can be counted.

use highwater_protocol::ErrorCode;

/// A response that contains error codes.
pub(crate) trait ErrorCounts {
    /// Calls `visitor` with each error code in the response, including `NONE`.
    fn each_error(&self, visitor: &mut dyn FnMut(ErrorCode));
}

/// Implements `ErrorCounts` for response types. Each input row names a response type and the paths
/// to its error codes.
///
/// In a path such as `topics.partitions.error_code`, every field except the last is an array.
macro_rules! error_counts {
    ($($response:ident: $($($field:ident).+),+;)*) => { $(
        impl ErrorCounts for highwater_protocol::$response {
            fn each_error(&self, visitor: &mut dyn FnMut(ErrorCode)) {
                $(error_counts!(@visit visitor, self, $($field)+);)+
            }
        }
    )* };
    (@visit $see:ident, $value:expr, $code:ident) => { $see($value.$code) };
    (@visit $see:ident, $value:expr, $array:ident $($rest:ident)+) => {
        for item in &$value.$array {
            error_counts!(@visit $see, item, $($rest)+);
        }
    };
}

error_counts! {
    AddOffsetsToTxnResponse: error_code;
    AddPartitionsToTxnResponse:
        results_by_topic_v3_and_below.results_by_partition.partition_error_code;
    AlterConfigsResponse: responses.error_code;
    ApiVersionsResponse: error_code;
    CreatePartitionsResponse: results.error_code;
    CreateTopicsResponse: topics.error_code;
    DeleteGroupsResponse: results.error_code;
    DeleteRecordsResponse: topics.partitions.error_code;
    DeleteTopicsResponse: responses.error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results.error_code;
    DescribeGroupsResponse: groups.error_code;
    DescribeLogDirsResponse: error_code, results.error_code;
    DescribeProducersResponse: topics.partitions.error_code;
    DescribeTransactionsResponse: transaction_states.error_code;
    EndTxnResponse: error_code;
    FetchResponse: error_code, responses.partitions.error_code;
    FindCoordinatorResponse: error_code, coordinators.error_code;
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: responses.error_code;
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code, members.error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics.partitions.error_code;
    ListPartitionReassignmentsResponse: error_code;
    ListTransactionsResponse: error_code;
    MetadataResponse: topics.error_code;
    OffsetCommitResponse: topics.partitions.error_code;
    OffsetDeleteResponse: error_code, topics.partitions.error_code;
    OffsetFetchResponse:
        error_code, groups.error_code, topics.partitions.error_code, groups.topics.partitions.error_code;
    OffsetForLeaderEpochResponse: topics.partitions.error_code;
    ProduceResponse: responses.partition_responses.error_code;
    SaslAuthenticateResponse: error_code;
    SaslHandshakeResponse: error_code;
    SyncGroupResponse: error_code;
    TxnOffsetCommitResponse: topics.partitions.error_code;
    WriteTxnMarkersResponse: markers.topics.partitions.error_code;
}

//! Authorization of transaction requests, including those that describe transactions or abort
//! hanging ones.

use highwater_access::{Operation, Resource};
use highwater_protocol::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, DescribeProducersRequest, DescribeTransactionsRequest,
    DescribedProducersPartition, DescribedProducersTopic, DescribedTransaction, EndTxnRequest,
    EndTxnResponse, ErrorCode, ListTransactionsRequest, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::authorizer::Authorizer;
use super::filter::{AccessFilter, Authorization, remove_denied};

const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const GROUP_DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TRANSACTIONAL_ID_DENIED: ErrorCode = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;

impl AccessFilter for AddPartitionsToTxnRequest {
    /// Allows the request only if every partition is authorized.
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let may_write = |topic: &str| auth.may_topic(Operation::Write, topic);
        let may_use_id = auth.may_transact(Operation::Write, &self.v3_and_below_transactional_id);
        let topics = &self.v3_and_below_topics;
        let allowed = may_use_id && topics.iter().all(|topic| may_write(&topic.name));
        Authorization::all_or_nothing(self, allowed, |asked| {
            partition_results(&asked.v3_and_below_topics, |topic, _| match may_use_id {
                false => TRANSACTIONAL_ID_DENIED,
                true if may_write(topic) => ErrorCode::OPERATION_NOT_ATTEMPTED,
                true => TOPIC_DENIED,
            })
        })
    }
}

/// Builds an AddPartitionsToTxn response with the given code for each partition.
pub(crate) fn partition_results(
    topics: &[AddPartitionsToTxnTopic],
    error: impl Fn(&str, i32) -> ErrorCode,
) -> AddPartitionsToTxnResponse {
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        let of_partition = |index: &i32| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: error(&topic.name, *index),
        };
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: topic.partitions.iter().map(of_partition).collect(),
        }
    };
    let results_by_topic_v3_and_below = topics.iter().map(of_topic).collect();
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() }
}

impl AccessFilter for AddOffsetsToTxnRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let may_use_id = auth.may_transact(Operation::Write, &self.transactional_id);
        let allowed = may_use_id && auth.may_group(Operation::Read, &self.group_id);
        Authorization::all_or_nothing(self, allowed, |_| AddOffsetsToTxnResponse {
            error_code: if may_use_id { GROUP_DENIED } else { TRANSACTIONAL_ID_DENIED },
            ..Default::default()
        })
    }
}

impl AccessFilter for EndTxnRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let allowed = auth.may_transact(Operation::Write, &self.transactional_id);
        Authorization::all_or_nothing(self, allowed, |_| EndTxnResponse {
            error_code: TRANSACTIONAL_ID_DENIED,
            ..Default::default()
        })
    }
}

impl AccessFilter for TxnOffsetCommitRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let request_error = if !auth.may_transact(Operation::Write, &self.transactional_id) {
            Some(TRANSACTIONAL_ID_DENIED)
        } else if !auth.may_group(Operation::Read, &self.group_id) {
            Some(GROUP_DENIED)
        } else {
            None
        };
        if let Some(code) = request_error {
            let topics = self.topics.into_iter().map(|topic| not_committed(topic, code)).collect();
            return Authorization::No(TxnOffsetCommitResponse { topics, ..Default::default() });
        }
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(Operation::Read, &topic.name));
        let answers = refused.into_iter().map(|topic| not_committed(topic, TOPIC_DENIED));
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

fn not_committed(
    topic: TxnOffsetCommitRequestTopic,
    error_code: ErrorCode,
) -> TxnOffsetCommitResponseTopic {
    let partition =
        |partition_index| TxnOffsetCommitResponsePartition { partition_index, error_code };
    let partitions = topic.partitions.iter().map(|one| partition(one.partition_index));
    TxnOffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name }
}

impl AccessFilter for DescribeProducersRequest {
    /// Requires the Read permission on each topic, as Kafka does. An internal topic needs only the
    /// Describe permission.
    ///
    /// The exception lets `kafka-transactions find-hanging` query every topic, including internal
    /// topics that no user may read. It is safe because the response contains no records.
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let may = |name: &str| {
            let is_internal_topic = highwater_access::is_internal(name);
            auth.may_topic(
                if is_internal_topic { Operation::Describe } else { Operation::Read },
                name,
            )
        };
        let refused = remove_denied(&mut self.topics, |topic| may(&topic.name));
        let partition = |partition_index| DescribedProducersPartition {
            partition_index,
            error_code: TOPIC_DENIED,
            ..Default::default()
        };
        let answers = refused.into_iter().map(|topic| DescribedProducersTopic {
            partitions: topic.partition_indexes.into_iter().map(partition).collect(),
            name: topic.name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

impl AccessFilter for DescribeTransactionsRequest {
    /// Requires Describe on each transactional id, and omits the topics that the session may not
    /// describe.
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused = remove_denied(&mut self.transactional_ids, |id| {
            auth.may_transact(Operation::Describe, id)
        });
        let refused = refused.into_iter().map(|transactional_id| DescribedTransaction {
            error_code: TRANSACTIONAL_ID_DENIED,
            transactional_id,
            ..Default::default()
        });
        let mut refused: Vec<_> = refused.collect();
        let auth = auth.clone();
        Authorization::with_response_edit(self, move |answer| {
            for transaction in &mut answer.transaction_states {
                transaction
                    .topics
                    .retain(|topic| auth.may_topic(Operation::Describe, &topic.topic));
            }
            answer.transaction_states.append(&mut refused);
        })
    }
}

impl AccessFilter for ListTransactionsRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let auth = auth.clone();
        Authorization::with_response_edit(self, move |answer| {
            answer.transaction_states.retain(|transaction| {
                auth.may_transact(Operation::Describe, &transaction.transactional_id)
            });
        })
    }
}

impl AccessFilter for WriteTxnMarkersRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let allowed = auth.may(Operation::Alter, Resource::Cluster)
            || auth.may(Operation::ClusterAction, Resource::Cluster);
        Authorization::all_or_nothing(self, allowed, deny_all_markers)
    }
}

fn deny_all_markers(request: &WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let partition =
        |index: &i32| WritableTxnMarkerPartitionResult { partition_index: *index, error_code };
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| WritableTxnMarkerTopicResult {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(partition).collect(),
        });
        WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() }
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}

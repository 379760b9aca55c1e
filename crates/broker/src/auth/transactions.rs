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
use super::filter::{AccessFilter, Authorization, take};

const TOPIC: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const GROUP: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TRANSACTIONAL_ID: ErrorCode = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;

impl AccessFilter for AddPartitionsToTxnRequest {
    /// Allows the request only if every partition is authorized.
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let may_write = |topic: &str| auth.may_topic(Operation::Write, topic);
        let transacts = auth.may_transact(Operation::Write, &self.v3_and_below_transactional_id);
        let topics = &self.v3_and_below_topics;
        let allowed = transacts && topics.iter().all(|topic| may_write(&topic.name));
        Authorization::whole(self, allowed, |asked| {
            partition_results(&asked.v3_and_below_topics, |topic, _| match transacts {
                false => TRANSACTIONAL_ID,
                true if may_write(topic) => ErrorCode::OPERATION_NOT_ATTEMPTED,
                true => TOPIC,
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
        let transacts = auth.may_transact(Operation::Write, &self.transactional_id);
        let allowed = transacts && auth.may_group(Operation::Read, &self.group_id);
        Authorization::whole(self, allowed, |_| AddOffsetsToTxnResponse {
            error_code: if transacts { GROUP } else { TRANSACTIONAL_ID },
            ..Default::default()
        })
    }
}

impl AccessFilter for EndTxnRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let allowed = auth.may_transact(Operation::Write, &self.transactional_id);
        Authorization::whole(self, allowed, |_| EndTxnResponse {
            error_code: TRANSACTIONAL_ID,
            ..Default::default()
        })
    }
}

impl AccessFilter for TxnOffsetCommitRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let whole = if !auth.may_transact(Operation::Write, &self.transactional_id) {
            Some(TRANSACTIONAL_ID)
        } else if !auth.may_group(Operation::Read, &self.group_id) {
            Some(GROUP)
        } else {
            None
        };
        if let Some(code) = whole {
            let topics = self.topics.into_iter().map(|topic| not_committed(topic, code)).collect();
            return Authorization::No(TxnOffsetCommitResponse { topics, ..Default::default() });
        }
        let refused = take(&mut self.topics, |topic| auth.may_topic(Operation::Read, &topic.name));
        let answers = refused.into_iter().map(|topic| not_committed(topic, TOPIC));
        Authorization::beside(self, answers, |all| &mut all.topics)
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
            let own = highwater_access::is_internal(name);
            auth.may_topic(if own { Operation::Describe } else { Operation::Read }, name)
        };
        let refused = take(&mut self.topics, |topic| may(&topic.name));
        let partition = |partition_index| DescribedProducersPartition {
            partition_index,
            error_code: TOPIC,
            ..Default::default()
        };
        let answers = refused.into_iter().map(|topic| DescribedProducersTopic {
            partitions: topic.partition_indexes.into_iter().map(partition).collect(),
            name: topic.name,
        });
        Authorization::beside(self, answers, |all| &mut all.topics)
    }
}

impl AccessFilter for DescribeTransactionsRequest {
    /// Requires Describe on each transactional id, and omits the topics that the session may not
    /// describe.
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused =
            take(&mut self.transactional_ids, |id| auth.may_transact(Operation::Describe, id));
        let refused = refused.into_iter().map(|transactional_id| DescribedTransaction {
            error_code: TRANSACTIONAL_ID,
            transactional_id,
            ..Default::default()
        });
        let mut refused: Vec<_> = refused.collect();
        let auth = auth.clone();
        Authorization::rest(self, move |answer| {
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
        Authorization::rest(self, move |answer| {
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
        Authorization::whole(self, allowed, unmarked)
    }
}

fn unmarked(request: &WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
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

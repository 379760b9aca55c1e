//! Authorization of requests that read, write or delete records, or look up offsets.

use highwater_access::{Kind, Operation, Resource};
use highwater_protocol::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsTopicResult, EpochEndOffset,
    ErrorCode, FetchRequest, FetchableTopicResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopicResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderTopicResult, PartitionData,
    PartitionProduceResponse, ProduceRequest, Records, TopicProduceData, TopicProduceResponse,
};

use super::authorizer::Authorizer;
use super::filter::{AccessFilter, Authorization, remove_denied};

const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

impl AccessFilter for ProduceRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let may_transact =
            self.transactional_id.as_ref().is_none_or(|id| auth.may_transact(Operation::Write, id));
        let code = if may_transact {
            TOPIC_DENIED
        } else {
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        };
        let refused = remove_denied(&mut self.topic_data, |topic| {
            may_transact && auth.may_topic(Operation::Write, &topic.name)
        });
        let answer = |topic: TopicProduceData| {
            let partition = |index| PartitionProduceResponse {
                index,
                error_code: code,
                base_offset: -1,
                ..Default::default()
            };
            let partitions = topic.partition_data.iter().map(|one| partition(one.index));
            TopicProduceResponse { partition_responses: partitions.collect(), name: topic.name }
        };
        Authorization::with_denied_entries(self, refused.into_iter().map(answer), |response| {
            &mut response.responses
        })
    }
}

impl AccessFilter for FetchRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(Operation::Read, &topic.topic));
        if !refused.is_empty() {
            // Report the authorization error without waiting for records.
            self.max_wait_ms = 0;
        }

        let partition = |partition_index| PartitionData {
            partition_index,
            error_code: TOPIC_DENIED,
            high_watermark: -1,
            records: Some(Records::default()),
            ..Default::default()
        };
        let answers = refused.into_iter().map(|topic| FetchableTopicResponse {
            partitions: topic.partitions.iter().map(|one| partition(one.partition)).collect(),
            topic: topic.topic,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.responses)
    }
}

impl AccessFilter for ListOffsetsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused = remove_denied(&mut self.topics, |topic| {
            auth.may_topic(Operation::Describe, &topic.name)
        });
        let partition = |partition_index| ListOffsetsPartitionResponse {
            partition_index,
            error_code: TOPIC_DENIED,
            ..Default::default()
        };
        let answers = refused.into_iter().map(|topic| ListOffsetsTopicResponse {
            partitions: topic.partitions.iter().map(|one| partition(one.partition_index)).collect(),
            name: topic.name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

impl AccessFilter for OffsetForLeaderEpochRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused = remove_denied(&mut self.topics, |topic| {
            auth.may_topic(Operation::Describe, &topic.topic)
        });
        let partition = |partition| EpochEndOffset {
            error_code: TOPIC_DENIED,
            partition,
            ..Default::default()
        };
        let answers = refused.into_iter().map(|topic| OffsetForLeaderTopicResult {
            partitions: topic.partitions.iter().map(|one| partition(one.partition)).collect(),
            topic: topic.topic,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

impl AccessFilter for DeleteRecordsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(Operation::Delete, &topic.name));
        let partition = |partition_index| DeleteRecordsPartitionResult {
            partition_index,
            low_watermark: -1,
            error_code: TOPIC_DENIED,
        };
        let answers = refused.into_iter().map(|topic| DeleteRecordsTopicResult {
            partitions: topic.partitions.iter().map(|one| partition(one.partition_index)).collect(),
            name: topic.name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

impl AccessFilter for InitProducerIdRequest {
    /// Requires the Write permission on the transactional id. A request without a transactional id
    /// needs IdempotentWrite on the cluster or Write on any topic (KIP-679).
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let (allowed, error_code) = match &self.transactional_id {
            Some(id) => (
                auth.may_transact(Operation::Write, id),
                ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            ),
            None => (
                auth.may(Operation::IdempotentWrite, Resource::Cluster)
                    || auth.may_somewhere(Operation::Write, Kind::Topic),
                ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ),
        };
        Authorization::all_or_nothing(self, allowed, |_| InitProducerIdResponse {
            error_code,
            producer_epoch: -1,
            ..Default::default()
        })
    }
}

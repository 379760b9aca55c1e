//! A transactional producer's requests to its coordinator (KIP-98).
//!
//! On a cluster with `transaction.version` 2, each EndTxn raises the epoch (KIP-890, part 2), so a
//! delayed copy of a request cannot affect the next transaction. On other clusters the epoch stays
//! the same.
//!
//! Partitions are added with AddPartitionsToTxn on both. One request adds many of them, whereas
//! adding them through Produce would cost the coordinator one synced write per partition.

use std::sync::Arc;
use std::time::Duration;

use highwater_protocol::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic, EndTxnRequest,
    ErrorCode, InitProducerIdRequest, TopicPartition,
};

use super::batch_queue::Producer;
use crate::KafkaError;
use crate::network::cluster::{Cluster, Failure};
use crate::network::coordinator::{Coordinator, KeyType};

/// An AddPartitionsToTxn failure, with the index of the offending partition if there is one.
pub(crate) type NotAdded = (Option<usize>, Failure);

/// A client for the coordinator of one transactional id.
#[derive(Debug)]
pub(crate) struct TransactionCoordinator {
    coordinator: Coordinator,
    pub(crate) id: String,
    timeout: Duration,
}

impl TransactionCoordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, id: &str, timeout: Duration) -> Self {
        let coordinator = Coordinator::new(cluster, KeyType::Transaction, id);
        Self { coordinator, id: id.to_owned(), timeout }
    }

    /// Retries `attempt` under the cluster's retry policy.
    pub(crate) async fn persist<T, F>(&self, attempt: impl FnMut() -> F) -> Result<T, KafkaError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.coordinator.persist(attempt).await
    }

    /// Sends InitProducerId for the transactional id. On success, the previous owner is fenced and
    /// its open transaction is aborted.
    pub(crate) async fn request_producer_id(&self) -> Result<Producer, Failure> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let answer = self.coordinator.ask(&request).await?;
        let what = || format!("initialize transactional id {}", self.id);
        self.coordinator.check(answer.error_code, what).await?;
        Ok(Producer { id: answer.producer_id, epoch: answer.producer_epoch, transactional: true })
    }

    /// Adds partitions to the transaction. The first partition opens it.
    #[expect(clippy::result_large_err, reason = "a network request costs far more than the copy")]
    pub(crate) async fn add(
        &self,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<(), NotAdded> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: by_topic(partitions),
        };
        let answer = self.coordinator.ask(&request).await.map_err(|failure| (None, failure))?;
        match find_rejected_partition(&answer, partitions) {
            None => Ok(()),
            Some((at, code)) => {
                let refused = &partitions[at];
                if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                    let topic = refused.topic.to_string();
                    let partition = refused.partition;
                    let unknown = KafkaError::UnknownPartition { topic, partition };
                    return Err((Some(at), Failure::Final(unknown)));
                }
                let what = || format!("add {refused} to a transaction of {}", self.id);
                let checked = self.coordinator.check(code, what).await;
                checked.map_err(|failure| (Some(at), failure))
            }
        }
    }

    /// Commits or aborts the open transaction with an EndTxn request, which is safe to retry.
    /// Returns the producer id and epoch for the next transaction if they have changed.
    pub(crate) async fn end(
        &self,
        producer: Producer,
        committed: bool,
    ) -> Result<Option<Producer>, Failure> {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        let answer = self.coordinator.ask(&request).await?;
        let what = || {
            let end = if committed { "commit" } else { "abort" };
            format!("{end} a transaction of {}", self.id)
        };
        self.coordinator.check(answer.error_code, what).await?;
        let next = Producer { id: answer.producer_id, epoch: answer.producer_epoch, ..producer };
        // A response without a producer id has -1.
        Ok((next.id >= 0).then_some(next))
    }
}

fn by_topic(partitions: &[TopicPartition]) -> Vec<AddPartitionsToTxnTopic> {
    let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
    for TopicPartition { topic: name, partition } in partitions {
        match topics.iter_mut().find(|topic| topic.name == **name) {
            Some(topic) => topic.partitions.push(*partition),
            None => topics.push(AddPartitionsToTxnTopic {
                name: name.as_ref().to_owned(),
                partitions: vec![*partition],
            }),
        }
    }
    topics
}

/// Finds the partition that made an AddPartitionsToTxn request fail, and returns its index and
/// error.
///
/// The other partitions report only `OPERATION_NOT_ATTEMPTED`. A partition that is missing from the
/// response counts as failed.
fn find_rejected_partition(
    answer: &AddPartitionsToTxnResponse,
    partitions: &[TopicPartition],
) -> Option<(usize, ErrorCode)> {
    let code = |TopicPartition { topic: name, partition: index }: &TopicPartition| {
        let topics = answer.results_by_topic_v3_and_below.iter();
        let result = topics
            .filter(|topic| topic.name == **name)
            .flat_map(|topic| &topic.results_by_partition)
            .find(|result| result.partition_index == *index);
        result.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |result| result.partition_error_code)
    };
    let codes = partitions.iter().map(code).enumerate().filter(|(_, code)| !code.is_ok());
    // `false` sorts first, so a partition with an error of its own is preferred.
    codes.min_by_key(|(_, code)| *code == ErrorCode::OPERATION_NOT_ATTEMPTED)
}

#[cfg(test)]
mod tests {
    use highwater_protocol::{
        AddPartitionsToTxnPartitionResult as Partition, AddPartitionsToTxnTopicResult as Topic,
    };

    use super::*;

    fn partitions() -> Vec<TopicPartition> {
        [("a", 0), ("b", 0), ("a", 1)]
            .map(|(topic, index)| TopicPartition::new(topic, index))
            .into()
    }

    fn answer(codes: [ErrorCode; 3]) -> AddPartitionsToTxnResponse {
        let told = partitions().into_iter().zip(codes).map(|(told, code)| Topic {
            name: told.topic.to_string(),
            results_by_partition: vec![Partition {
                partition_index: told.partition,
                partition_error_code: code,
            }],
        });
        let results_by_topic_v3_and_below = told.collect();
        AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() }
    }

    #[test]
    fn partitions_are_grouped_by_topic() {
        let topics = by_topic(&partitions());
        let said: Vec<_> =
            topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.as_slice())).collect();
        assert_eq!(said, [("a", &[0, 1][..]), ("b", &[0][..])]);
    }

    #[test]
    fn refusal_names_the_offending_partition_not_the_skipped_ones() {
        let none = ErrorCode::NONE;
        let skipped = ErrorCode::OPERATION_NOT_ATTEMPTED;
        let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        assert_eq!(find_rejected_partition(&answer([none; 3]), &partitions()), None);
        assert_eq!(
            find_rejected_partition(&answer([skipped, skipped, denied]), &partitions()),
            Some((2, ErrorCode::TOPIC_AUTHORIZATION_FAILED))
        );
    }

    #[test]
    fn partition_missing_from_the_response_counts_as_not_added() {
        let silent = AddPartitionsToTxnResponse::default();
        assert_eq!(
            find_rejected_partition(&silent, &partitions()),
            Some((0, ErrorCode::UNKNOWN_SERVER_ERROR))
        );
    }
}

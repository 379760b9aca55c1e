//! Finds the transaction that holds back a partition's last stable offset (rule L8, KIP-664).

use highwater_protocol::{
    ActiveProducer, DescribeProducersRequest, DescribeProducersTopic, DescribeTransactionsRequest,
    ListTransactionsRequest,
};

use crate::network::cluster::{Cluster, Failure};
use crate::{Admin, KafkaError};

/// A transaction that has written to a partition and not ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// Id of the producer that owns the transaction.
    pub producer_id: i64,
    /// The transactional id; `None` if no coordinator reports the transaction.
    pub transactional_id: Option<String>,
    /// Start time in milliseconds since the Unix epoch. If no coordinator reports the transaction,
    /// this is the time of the producer's last write.
    pub since_ms: i64,
}

impl Admin {
    /// Returns the open transaction with the lowest start offset in a partition.
    ///
    /// # Errors
    /// Fails if a broker rejects the request or is unreachable.
    pub async fn oldest_open_transaction(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Option<OpenTransaction>, KafkaError> {
        let cluster = self.cluster();
        let Some(producer) =
            cluster.persist(|| oldest_active_producer(cluster, topic, partition)).await?
        else {
            return Ok(None);
        };
        let ActiveProducer { producer_id, last_timestamp, .. } = producer;
        let (transactional_id, began) = find_transaction(cluster, producer_id).await.unzip();
        Ok(Some(OpenTransaction {
            producer_id,
            transactional_id,
            since_ms: began.unwrap_or(last_timestamp),
        }))
    }
}

async fn oldest_active_producer(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
) -> Result<Option<ActiveProducer>, Failure> {
    let leader = cluster.leader(topic, partition).await?;
    let topics =
        vec![DescribeProducersTopic { name: topic.to_owned(), partition_indexes: vec![partition] }];
    let answer = cluster.ask(&leader, &DescribeProducersRequest { topics }).await?;
    let Some(result) = answer.topics.into_iter().flat_map(|topic| topic.partitions).next() else {
        return Ok(None);
    };
    cluster.check(&leader, result.error_code, || {
        format!("describe the producers of {topic}-{partition}")
    })?;
    let open = result.active_producers.into_iter().filter(|it| it.current_txn_start_offset >= 0);
    Ok(open.min_by_key(|it| it.current_txn_start_offset))
}

/// Returns a producer's transactional id and the start time of its transaction.
async fn find_transaction(cluster: &Cluster, producer_id: i64) -> Option<(String, i64)> {
    let request =
        ListTransactionsRequest { producer_id_filters: vec![producer_id], ..Default::default() };
    let listed = cluster.ask_each(&request).await.ok()?;
    let id = listed.into_iter().flat_map(|(_, it)| it.transaction_states).next()?.transactional_id;
    let described = cluster
        .ask_each(&DescribeTransactionsRequest { transactional_ids: vec![id] })
        .await
        .ok()?;
    let found = described
        .into_iter()
        .flat_map(|(_, it)| it.transaction_states)
        .find(|it| it.error_code.is_ok())?;
    Some((found.transactional_id, found.transaction_start_time_ms))
}

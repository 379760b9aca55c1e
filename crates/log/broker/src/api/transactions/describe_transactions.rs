//! DescribeTransactions: returns the current state of transactional ids.

use highwater_coordinator::TransactionMetadata;
use highwater_protocol::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
    TransactionTopic,
};

use crate::dedup_names::dedup_by_key;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Node,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    node.coordinator.transactions().loaded().await;
    let mut ids = request.transactional_ids;
    dedup_by_key(&mut ids, String::clone);
    let described = ids.into_iter().map(|id| describe(node, id));
    DescribeTransactionsResponse { transaction_states: described.collect(), ..Default::default() }
}

fn describe(node: &Node, transactional_id: String) -> DescribedTransaction {
    match node.coordinator.transactions().describe(&transactional_id) {
        Ok(metadata) => DescribedTransaction {
            transactional_id,
            transaction_state: metadata.state.name().to_owned(),
            transaction_timeout_ms: metadata.timeout_ms,
            transaction_start_time_ms: metadata.start_ms,
            producer_id: metadata.producer.id,
            producer_epoch: metadata.producer.epoch,
            topics: group_by_topic(&metadata),
            ..Default::default()
        },
        Err(error_code) => {
            DescribedTransaction { error_code, transactional_id, ..Default::default() }
        }
    }
}

/// Groups the transaction's partitions by topic. Relies on the partitions being sorted.
fn group_by_topic(metadata: &TransactionMetadata) -> Vec<TransactionTopic> {
    let mut topics = Vec::<TransactionTopic>::new();
    for added in &metadata.partitions {
        match topics.last_mut().filter(|last| *last.topic == *added.topic) {
            Some(last) => last.partitions.push(added.partition),
            None => topics.push(TransactionTopic {
                topic: added.topic.to_string(),
                partitions: vec![added.partition],
            }),
        }
    }
    topics
}

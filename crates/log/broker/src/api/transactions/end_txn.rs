//! EndTxn: commits or aborts a transaction.

use highwater_coordinator::{Producer, TransactionResult};
use highwater_protocol::{EndTxnRequest, EndTxnResponse};

use super::producer_fenced;
use crate::node::Node;

/// The first EndTxn version whose clients understand the error `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 2;

/// The first EndTxn version that increments the producer's epoch when a transaction ends (KIP-890,
/// part 2).
const BUMPS_SINCE: i16 = 5;

pub(crate) async fn answer(node: &Node, version: i16, request: EndTxnRequest) -> EndTxnResponse {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let result =
        if request.committed { TransactionResult::Commit } else { TransactionResult::Abort };
    let transactions = node.coordinator.transactions();
    let id = &request.transactional_id;
    if version >= BUMPS_SINCE {
        return match transactions.end_and_bump(id, producer, result).await {
            Ok(next) => EndTxnResponse {
                producer_id: next.id,
                producer_epoch: next.epoch,
                ..Default::default()
            },
            Err(error_code) => EndTxnResponse { error_code, ..Default::default() },
        };
    }

    let error = transactions.end(id, producer, result).await.err().unwrap_or_default();
    let error_code = producer_fenced::for_client_version(version, FENCED_SINCE, error);
    EndTxnResponse { error_code, ..Default::default() }
}

//! InitProducerId: assigns a producer id and epoch. With a transactional id, it fences the previous
//! producer.

use highwater_coordinator::Producer;
use highwater_protocol::{ErrorCode, InitProducerIdRequest, InitProducerIdResponse};

use super::producer_fenced;
use crate::node::Node;

/// The first InitProducerId version whose clients understand the error `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 4;

/// The wire value for a missing producer id or epoch.
const NONE: i64 = -1;

pub(crate) async fn answer(
    node: &Node,
    version: i16,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(node, request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: producer_fenced::for_client_version(version, FENCED_SINCE, error),
            producer_epoch: -1,
            ..Default::default()
        },
    }
}

async fn init(node: &Node, request: InitProducerIdRequest) -> Result<Producer, ErrorCode> {
    let existing = existing_producer(request.producer_id, request.producer_epoch)?;
    let id = request.transactional_id;
    let timeout_ms = request.transaction_timeout_ms;
    node.coordinator.transactions().init_producer_id(id, timeout_ms, existing).await
}

/// Returns the producer id and epoch that an existing producer sent to request a new epoch
/// (KIP-360). Returns `None` for a new producer.
fn existing_producer(id: i64, epoch: i16) -> Result<Option<Producer>, ErrorCode> {
    match (id, i64::from(epoch)) {
        (NONE, NONE) => Ok(None),
        (NONE, _) | (_, NONE) => Err(ErrorCode::INVALID_REQUEST),
        _ => Ok(Some(Producer { id, epoch })),
    }
}

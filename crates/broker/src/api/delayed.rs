//! Waits for coordinator responses that can take a long time.

use std::sync::Arc;

use highwater_coordinator::Waiting;

use crate::node::Node;

/// Waits for the coordinator's response. Returns `otherwise` if the broker stops first, because a
/// group member may wait for the others for minutes.
pub(crate) async fn awaited<T>(node: Arc<Node>, waiting: Waiting<T>, otherwise: T) -> T {
    let answer = tokio::select! {
        biased;
        answer = waiting.answer() => answer,
        () = node.stopped() => None,
    };
    answer.unwrap_or(otherwise)
}

//! Waits for coordinator responses that can take a long time.

use std::sync::Arc;

use highwater_coordinator::Waiting;

use crate::node::Node;

/// Waits for the coordinator's response, or returns `otherwise` if the broker stops first.
///
/// The wait can be long: a group member may wait minutes for the other members.
pub(crate) async fn answer_unless_stopped<T>(
    node: Arc<Node>,
    waiting: Waiting<T>,
    otherwise: T,
) -> T {
    let answer = tokio::select! {
        biased;
        answer = waiting.answer() => answer,
        () = node.stopped() => None,
    };
    answer.unwrap_or(otherwise)
}

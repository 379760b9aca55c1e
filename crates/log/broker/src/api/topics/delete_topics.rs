//! DeleteTopics, by name or by id.

use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse, ErrorCode,
};

use super::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(node: &Arc<Node>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let coordinator = node.coordinator.clone();
    let node = Arc::clone(node);
    // Older versions list names, and newer ones list names or ids. Convert both to the newer form.
    let by_name = |name| DeleteTopicState { name: Some(name), ..Default::default() };
    let states = request.topic_names.into_iter().map(by_name).chain(request.topics);
    let states: Vec<_> = states.collect();
    let responses =
        blocking(move || states.into_iter().map(|state| delete(&node, state)).collect());
    let responses: Vec<DeletableTopicResult> = responses.await;

    // Remove the offsets that groups committed for the deleted topics.
    for deleted in responses.iter().filter(|response| response.error_code.is_ok()) {
        coordinator.groups().topic_deleted(deleted.name.as_deref().unwrap_or_default()).await;
    }
    DeleteTopicsResponse { responses, ..Default::default() }
}

fn delete(node: &Node, state: DeleteTopicState) -> DeletableTopicResult {
    match try_delete(node, &state) {
        Ok(deleted) => deleted,
        Err(error) => DeletableTopicResult {
            name: state.name,
            topic_id: state.topic_id,
            error_code: error.code,
            error_message: Some(error.text),
        },
    }
}

fn try_delete(node: &Node, state: &DeleteTopicState) -> Result<DeletableTopicResult, ApiError> {
    let topic = match (&state.name, state.topic_id.is_nil()) {
        (Some(name), true) => node.log.topic(name),
        (None, false) => node.log.topic_by_id(state.topic_id),
        _ => {
            return Err(ApiError::new(
                ErrorCode::INVALID_REQUEST,
                "specify either a topic name or a topic id, but not both",
            ));
        }
    };
    let topic = topic.ok_or_else(|| unknown_topic_error(state))?;
    check_not_internal(&topic.name)?;
    node.log.delete_topic(&topic.name)?;
    Ok(DeletableTopicResult { name: Some(topic.name), topic_id: topic.id, ..Default::default() })
}

fn unknown_topic_error(state: &DeleteTopicState) -> ApiError {
    match &state.name {
        Some(name) => ApiError::unknown_topic(name),
        None => ApiError::new(
            ErrorCode::UNKNOWN_TOPIC_ID,
            format!("topic id {} does not exist", state.topic_id),
        ),
    }
}

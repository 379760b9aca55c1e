//! The handler for CreateTopics requests.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse, ErrorCode,
};
use highwater_storage::TopicConfig;
use uuid::Uuid;

use super::config_source;
use super::creation::{self, check_total_partitions};
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(node: &Arc<Node>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let node = Arc::clone(node);
    let topics = blocking(move || {
        let topics = mark_repeated(request.topics);
        let total_check =
            check_total_partitions(&node, topics.iter().map(|(topic, _)| partitions(&node, topic)));
        let create = |(topic, is_repeated): &(_, _)| match &total_check {
            Ok(()) => create(&node, topic, request.validate_only, *is_repeated),
            Err(error) => error_result(topic, error.clone()),
        };
        topics.iter().map(create).collect()
    });
    CreateTopicsResponse { topics: topics.await, ..Default::default() }
}

/// Removes repeated topic names from a CreateTopics request. Returns each remaining topic with a
/// flag that is true if its name was repeated.
fn mark_repeated(topics: Vec<CreatableTopic>) -> Vec<(CreatableTopic, bool)> {
    let mut index_by_name: HashMap<String, usize> = HashMap::new();
    let mut distinct: Vec<(CreatableTopic, bool)> = Vec::with_capacity(topics.len());
    for topic in topics {
        match index_by_name.get(&topic.name).and_then(|at| distinct.get_mut(*at)) {
            Some((_, is_repeated)) => *is_repeated = true,
            None => {
                index_by_name.insert(topic.name.clone(), distinct.len());
                distinct.push((topic, false));
            }
        }
    }
    distinct
}

fn create(
    node: &Node,
    asked: &CreatableTopic,
    validate_only: bool,
    is_repeated: bool,
) -> CreatableTopicResult {
    let result = if is_repeated {
        Err(ApiError::new(
            ErrorCode::INVALID_REQUEST,
            "the request contains this topic more than once",
        ))
    } else {
        try_create(node, asked, validate_only)
    };
    result.unwrap_or_else(|error| error_result(asked, error))
}

fn error_result(asked: &CreatableTopic, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: asked.name.clone(),
        error_code: error.code,
        error_message: Some(error.text),
        ..Default::default()
    }
}

/// Returns the requested number of partitions.
fn partitions(node: &Node, asked: &CreatableTopic) -> i32 {
    // A manual assignment determines the count. Without one, -1 means the broker's default.
    match (asked.assignments.len(), asked.num_partitions) {
        (0, -1) => node.config.default_partitions,
        (0, count) => count,
        (assigned, _) => i32::try_from(assigned).unwrap_or(i32::MAX),
    }
}

fn try_create(
    node: &Node,
    asked: &CreatableTopic,
    validate_only: bool,
) -> Result<CreatableTopicResult, ApiError> {
    let plan = creation::plan(node, asked)?;
    let partitions = plan.partitions;
    let configs = configs(&plan.config);
    // Kafka returns a topic id even for a validate-only request.
    let topic_id = if validate_only { Uuid::new_v4() } else { plan.execute(node)?.id };
    Ok(CreatableTopicResult {
        name: asked.name.clone(),
        topic_id,
        num_partitions: partitions,
        replication_factor: 1,
        configs: Some(configs),
        ..Default::default()
    })
}

fn configs(config: &TopicConfig) -> Vec<CreatableTopicConfigs> {
    let entry = |entry: highwater_storage::ConfigEntry| CreatableTopicConfigs {
        config_source: config_source::of_topic(&entry),
        name: entry.name,
        value: Some(entry.value),
        read_only: false,
        is_sensitive: false,
    };
    config.entries().into_iter().map(entry).collect()
}

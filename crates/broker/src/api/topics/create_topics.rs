//! The handler for CreateTopics requests.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_log::TopicConfig;
use highwater_protocol::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse, ErrorCode,
};
use uuid::Uuid;

use super::config_source;
use super::creation::{self, check_together};
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(node: &Arc<Node>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let node = Arc::clone(node);
    let topics = blocking(move || {
        let topics = once(request.topics);
        let together =
            check_together(&node, topics.iter().map(|(topic, _)| partitions(&node, topic)));
        let create = |(topic, twice): &(_, _)| match &together {
            Ok(()) => create(&node, topic, request.validate_only, *twice),
            Err(error) => refused(topic, error.clone()),
        };
        topics.iter().map(create).collect()
    });
    CreateTopicsResponse { topics: topics.await, ..Default::default() }
}

/// Removes repeated topic names from a CreateTopics request. Returns each remaining topic with a
/// flag that is true if its name was repeated.
fn once(topics: Vec<CreatableTopic>) -> Vec<(CreatableTopic, bool)> {
    let mut places: HashMap<String, usize> = HashMap::new();
    let mut all: Vec<(CreatableTopic, bool)> = Vec::with_capacity(topics.len());
    for topic in topics {
        match places.get(&topic.name).and_then(|at| all.get_mut(*at)) {
            Some((_, twice)) => *twice = true,
            None => {
                places.insert(topic.name.clone(), all.len());
                all.push((topic, false));
            }
        }
    }
    all
}

fn create(
    node: &Node,
    asked: &CreatableTopic,
    validate_only: bool,
    twice: bool,
) -> CreatableTopicResult {
    let made = if twice {
        Err(ApiError::new(
            ErrorCode::INVALID_REQUEST,
            "the request contains this topic more than once",
        ))
    } else {
        made(node, asked, validate_only)
    };
    made.unwrap_or_else(|error| refused(asked, error))
}

fn refused(asked: &CreatableTopic, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: asked.name.clone(),
        error_code: error.code,
        error_message: Some(error.text),
        ..Default::default()
    }
}

/// Returns the requested number of partitions.
fn partitions(node: &Node, asked: &CreatableTopic) -> i32 {
    match (asked.assignments.len(), asked.num_partitions) {
        (0, -1) => node.config.default_partitions,
        (0, count) => count,
        (assigned, _) => i32::try_from(assigned).unwrap_or(i32::MAX),
    }
}

fn made(
    node: &Node,
    asked: &CreatableTopic,
    validate_only: bool,
) -> Result<CreatableTopicResult, ApiError> {
    let plan = creation::plan(node, asked)?;
    let partitions = plan.partitions;
    let configs = configs(&plan.config);
    // Kafka returns a topic id even for a validate-only request.
    let topic_id = if validate_only { Uuid::new_v4() } else { plan.carry_out(node)?.id };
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
    let entry = |entry: highwater_log::ConfigEntry| CreatableTopicConfigs {
        config_source: config_source::of_topic(&entry),
        name: entry.name,
        value: Some(entry.value),
        read_only: false,
        is_sensitive: false,
    };
    config.entries().into_iter().map(entry).collect()
}

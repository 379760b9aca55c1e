//! CreatePartitions: increases a topic's partition count.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse,
    CreatePartitionsTopic, CreatePartitionsTopicResult, ErrorCode,
};
use highwater_storage::LogError;

use super::creation::check_total_partitions;
use super::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let node = Arc::clone(node);
    let results = blocking(move || {
        let validate_only = request.validate_only;
        let topics = index_by_name(request.topics);
        let added_counts = topics.values().flatten().filter_map(|asked| {
            Some(asked.count.saturating_sub(node.log.topic(&asked.name)?.partitions))
        });
        let total_check = check_total_partitions(&node, added_counts);
        let result =
            |(name, topic): (_, _)| result(&node, name, topic, &total_check, validate_only);
        topics.into_iter().map(result).collect()
    });
    CreatePartitionsResponse { results: results.await, ..Default::default() }
}

/// Indexes the topics by name. A topic that is listed more than once maps to None.
fn index_by_name(
    topics: Vec<CreatePartitionsTopic>,
) -> BTreeMap<String, Option<CreatePartitionsTopic>> {
    let mut by_name = BTreeMap::new();
    for topic in topics {
        by_name.entry(topic.name.clone()).and_modify(|one| *one = None).or_insert(Some(topic));
    }
    by_name
}

fn result(
    node: &Node,
    name: String,
    asked: Option<CreatePartitionsTopic>,
    total_check: &Result<(), ApiError>,
    validate_only: bool,
) -> CreatePartitionsTopicResult {
    let repeated_error = || {
        ApiError::new(ErrorCode::INVALID_REQUEST, "the request contains this topic more than once")
    };
    let asked = total_check.clone().and_then(|()| asked.ok_or_else(repeated_error));
    let error = asked.and_then(|asked| add_to_topic(node, &asked, validate_only)).err();
    CreatePartitionsTopicResult {
        name,
        error_code: error.as_ref().map_or(ErrorCode::NONE, |error| error.code),
        error_message: error.map(|error| error.text),
    }
}

fn add_to_topic(
    node: &Node,
    asked: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), ApiError> {
    let topic = node.log.topic(&asked.name).ok_or_else(|| ApiError::unknown_topic(&asked.name))?;
    check_not_internal(&asked.name)?;
    let most = node.config.limits.partitions_per_topic;
    if asked.count <= topic.partitions {
        let text = format!(
            "the topic already has {} partitions; the partition count can only be increased",
            topic.partitions
        );
        return Err(ApiError::new(ErrorCode::INVALID_PARTITIONS, text));
    }

    if asked.count > most {
        return Err(LogError::InvalidPartitions { asked: asked.count, most }.into());
    }
    if let Some(assignments) = &asked.assignments {
        check_assignments(node, assignments, asked.count - topic.partitions)?;
    }
    if !validate_only {
        node.log.add_partitions(&asked.name, asked.count)?;
    }
    Ok(())
}

/// Checks that a manual assignment names this broker as the only replica of each new partition.
fn check_assignments(
    node: &Node,
    assignments: &[CreatePartitionsAssignment],
    added_count: i32,
) -> Result<(), ApiError> {
    let refused = |text: &str| Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, text));
    if i32::try_from(assignments.len()) != Ok(added_count) {
        return refused("the request must contain exactly one assignment for each new partition");
    }
    if assignments.iter().any(|one| one.broker_ids != [node.config.node_id]) {
        return refused("each partition must have this broker as its only replica");
    }
    Ok(())
}

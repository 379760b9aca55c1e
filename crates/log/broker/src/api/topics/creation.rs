//! Topic creation: validation and broker defaults.

use highwater_protocol::{CreatableTopic, ErrorCode};
use highwater_storage::{LogError, Overrides, TopicConfig, TopicInfo, check_name};

use super::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::node::Node;

/// A validated topic that is ready to be created.
pub(crate) struct TopicCreationPlan {
    name: String,
    pub(crate) partitions: i32,
    pub(crate) config: TopicConfig,
}

impl TopicCreationPlan {
    /// Creates the topic. Blocks on disk I/O.
    pub(crate) fn execute(self, node: &Node) -> Result<TopicInfo, ApiError> {
        Ok(node.log.create_topic(&self.name, self.partitions, self.config)?)
    }
}

/// Creates a topic with the broker's defaults. Blocks on disk I/O.
pub(crate) fn auto_create(node: &Node, name: &str) -> Result<TopicInfo, ApiError> {
    let asked = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    plan(node, &asked)?.execute(node)
}

/// Validates a request and applies the defaults, without creating the topic.
pub(crate) fn plan(node: &Node, asked: &CreatableTopic) -> Result<TopicCreationPlan, ApiError> {
    check_name(&asked.name)?;
    check_not_internal(&asked.name)?;
    if node.log.topic(&asked.name).is_some() {
        return Err(LogError::TopicExists { name: asked.name.clone() }.into());
    }
    check_collision(node, &asked.name)?;
    let partitions = partitions(node, asked)?;
    let config = config(node, asked)?;
    Ok(TopicCreationPlan { name: asked.name.clone(), partitions, config })
}

/// Rejects a request that creates more partitions in total than one topic may have, as Apache Kafka
/// does.
///
/// `counts` has the number of new partitions for each topic. A count that is itself out of range is
/// left out of the total.
pub(crate) fn check_total_partitions(
    node: &Node,
    counts: impl Iterator<Item = i32>,
) -> Result<(), ApiError> {
    let most = node.config.limits.partitions_per_topic;
    let total: i64 = counts.filter(|count| (1..=most).contains(count)).map(i64::from).sum();
    if total <= most.into() {
        return Ok(());
    }
    let text = format!("a request can create at most {most} partitions, not {total}");
    Err(ApiError::new(ErrorCode::POLICY_VIOLATION, text))
}

/// Rejects a name that differs from an existing topic's only in dots and underscores, because
/// Kafka's metric names do not distinguish them.
fn check_collision(node: &Node, name: &str) -> Result<(), ApiError> {
    if !name.contains(['.', '_']) {
        return Ok(());
    }
    let normalize = |byte: u8| if byte == b'.' { b'_' } else { byte };
    let collides = |other: &str| other.bytes().map(normalize).eq(name.bytes().map(normalize));
    let other = node.log.find_topic(|topic| collides(&topic.name));
    other.map_or(Ok(()), |other| {
        let text = format!(
            "{name} collides with topic {}: the names differ only in dots and underscores",
            other.name
        );
        Err(ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, text))
    })
}

fn partitions(node: &Node, asked: &CreatableTopic) -> Result<i32, ApiError> {
    if !asked.assignments.is_empty() {
        return count_assigned_partitions(node, asked);
    }

    // For both the replication factor and the partition count, -1 means the broker's default.
    if !matches!(asked.replication_factor, 1 | -1) {
        let text = format!(
            "replication factor {} is invalid: the cluster has one broker",
            asked.replication_factor
        );
        return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, text));
    }

    let most = node.config.limits.partitions_per_topic;
    match asked.num_partitions {
        -1 => Ok(node.config.default_partitions),
        count if (1..=most).contains(&count) => Ok(count),
        asked => Err(LogError::InvalidPartitions { asked, most }.into()),
    }
}

/// Validates a manual assignment and returns its partition count. Partitions must be numbered from
/// 0 without gaps, with this broker as the only replica.
fn count_assigned_partitions(node: &Node, asked: &CreatableTopic) -> Result<i32, ApiError> {
    let refused = |text: &str| Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, text));
    if asked.num_partitions != -1 || asked.replication_factor != -1 {
        let text =
            "replica assignments cannot be combined with a partition count or replication factor";
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, text));
    }
    if asked.assignments.iter().any(|replica| replica.broker_ids != [node.config.node_id]) {
        return refused("each partition must have this broker as its only replica");
    }

    let count = i32::try_from(asked.assignments.len()).unwrap_or(i32::MAX);
    let mut indexes: Vec<_> = asked.assignments.iter().map(|one| one.partition_index).collect();
    indexes.sort_unstable();
    if !indexes.into_iter().eq(0..count) {
        return refused("partitions must be numbered from 0 without gaps");
    }

    let most = node.config.limits.partitions_per_topic;
    if count > most {
        return Err(LogError::InvalidPartitions { asked: count, most }.into());
    }
    Ok(count)
}

fn config(node: &Node, asked: &CreatableTopic) -> Result<TopicConfig, ApiError> {
    let mut overrides: Overrides = node.config.topic_defaults.clone();
    for entry in &asked.configs {
        let value = entry.value.clone().ok_or_else(|| {
            let text = format!("setting {} has no value", entry.name);
            ApiError::new(ErrorCode::INVALID_CONFIG, text)
        })?;
        overrides.insert(entry.name.clone(), value);
    }
    let config = TopicConfig::parse(overrides)?;
    config.check_new(&TopicConfig::default())?;
    Ok(config)
}

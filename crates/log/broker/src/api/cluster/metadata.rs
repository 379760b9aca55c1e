//! Metadata: describes the single broker and the topics.

use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    ErrorCode, MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use highwater_storage::{PartitionState, TopicInfo, check_name};

use crate::api::topics::creation;
use crate::api::topics::internal_topic::is_internal;
use crate::api_error::ApiError;
use crate::config::AutoCreate;
use crate::dedup_names::dedup_by_key;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    version: i16,
    request: MetadataRequest,
) -> MetadataResponse {
    // A null list means all topics. Version 0 has no null, and uses an empty list instead.
    let asked = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let may_create =
        request.allow_auto_topic_creation && node.config.auto_create == AutoCreate::WhenAsked;
    let topics = match asked {
        None => node.log.topics().iter().map(|topic| describe_topic(node, topic)).collect(),
        Some(asked) => describe_requested_topics(node, asked, may_create).await,
    };
    MetadataResponse {
        brokers: vec![broker(node)],
        cluster_id: Some(node.log.cluster_id().to_owned()),
        controller_id: node.config.node_id,
        topics,
        ..Default::default()
    }
}

fn broker(node: &Node) -> MetadataResponseBroker {
    MetadataResponseBroker {
        node_id: node.config.node_id,
        host: node.advertised.host.clone(),
        port: node.advertised.port.into(),
        rack: None,
    }
}

async fn describe_requested_topics(
    node: &Arc<Node>,
    mut asked: Vec<MetadataRequestTopic>,
    may_create: bool,
) -> Vec<MetadataResponseTopic> {
    dedup_by_key(&mut asked, |topic| (topic.name.clone(), topic.topic_id));
    let mut topics = Vec::with_capacity(asked.len());
    for asked in asked {
        topics.push(match find_or_create_topic(node, &asked, may_create).await {
            Ok(topic) => describe_topic(node, &topic),
            Err(error_code) => MetadataResponseTopic {
                error_code,
                name: asked.name,
                topic_id: asked.topic_id,
                ..Default::default()
            },
        });
    }
    topics
}

async fn find_or_create_topic(
    node: &Arc<Node>,
    asked: &MetadataRequestTopic,
    may_create: bool,
) -> Result<TopicInfo, ErrorCode> {
    let Some(name) = &asked.name else {
        return node.log.topic_by_id(asked.topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID);
    };
    match node.log.topic(name) {
        Some(topic) => Ok(topic),
        None if may_create => auto_create_topic(node, name).await,
        // An invalid name is reported as invalid, not as unknown.
        None => Err(check_name(name)
            .map_or_else(|error| error.kafka_code(), |()| ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
    }
}

/// Auto-creates a topic, or returns it if a concurrent request created it first.
async fn auto_create_topic(node: &Arc<Node>, name: &str) -> Result<TopicInfo, ErrorCode> {
    let node = Arc::clone(node);
    let name = name.to_owned();
    blocking(move || match creation::auto_create(&node, &name) {
        Err(ApiError { code: ErrorCode::TOPIC_ALREADY_EXISTS, .. }) => {
            node.log.topic(&name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        }
        result => result.map_err(|error| error.code),
    })
    .await
}

fn describe_topic(node: &Node, topic: &TopicInfo) -> MetadataResponseTopic {
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: (0..topic.partitions)
            .map(|index| describe_partition(node, topic, index))
            .collect(),
        ..Default::default()
    }
}

fn describe_partition(node: &Node, topic: &TopicInfo, index: i32) -> MetadataResponsePartition {
    let node_id = node.config.node_id;
    let watermarks = node
        .log
        .partition(&topic.name, index)
        .map(|partition| partition.watermarks_now())
        .filter(|watermarks| watermarks.state != PartitionState::Offline);
    match watermarks {
        Some(watermarks) => MetadataResponsePartition {
            partition_index: index,
            leader_id: node_id,
            leader_epoch: watermarks.leader_epoch,
            replica_nodes: vec![node_id],
            isr_nodes: vec![node_id],
            ..Default::default()
        },
        None => MetadataResponsePartition {
            error_code: ErrorCode::LEADER_NOT_AVAILABLE,
            partition_index: index,
            leader_id: -1,
            replica_nodes: vec![node_id],
            offline_replicas: vec![node_id],
            ..Default::default()
        },
    }
}

//! The admin client, which manages topics, configurations, groups and transactions.
//!
//! Dependency rule: this module may import any other module of the crate.

pub(super) mod alter_topic;
mod fencing;
pub(super) mod groups;
pub(super) mod log_dirs;
pub(super) mod open_transaction;
mod rights;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_protocol::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicResult, CreateTopicsRequest,
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DescribeConfigsRequest,
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult, ErrorCode,
    FetchRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest,
    MetadataResponsePartition, MetadataResponseTopic, OffsetForLeaderEpochRequest, ProduceRequest,
};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::network::cluster::{Cluster, Failure, check, refused};
use crate::{KafkaError, Reader};

/// Timeout for creating or deleting a topic, in milliseconds.
const CHANGE_TIMEOUT_MS: i32 = 30_000;

/// Maximum wait for all partitions of a new topic to have a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Name of the topic setting that controls when the embedded log syncs writes to disk.
const FLUSH: &str = "highwater.flush";
/// Prefix of the settings that only the embedded log supports.
const INTERNAL_SETTING_PREFIX: &str = "highwater.";
const DURABLE: &str = "durable";

/// Resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;

/// The `config_source` code with which a DescribeConfigs response marks a setting that is
/// overridden for the topic.
const TOPIC_CONFIG_SOURCE: i8 = 1;

/// Specification of a topic to create.
#[derive(Clone, Debug)]
pub struct NewTopic {
    /// Topic name.
    pub name: String,
    /// Number of partitions; -1 for the cluster's own default.
    pub partitions: i32,
    /// Number of replicas; -1 for the cluster's own default.
    pub replication: i16,
    /// Topic configuration, such as `cleanup.policy`.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// Returns the specification of a topic with one partition, the default replication factor and
    /// no configuration overrides.
    pub fn of_one(name: &str) -> Self {
        Self { name: name.to_owned(), partitions: 1, replication: -1, configs: BTreeMap::new() }
    }

    /// Returns the topic without `segment.*` settings, which some managed services reject.
    #[must_use]
    pub fn without_segment_settings(&self) -> Self {
        let mut topic = self.clone();
        topic.configs.retain(|name, _| !name.starts_with("segment."));
        topic
    }
}

/// A topic's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Topic name.
    pub name: String,
    /// Topic id. A recreated topic with the same name has a different id.
    pub id: Uuid,
    /// Number of partitions.
    pub partitions: i32,
    /// Whether the cluster marks the topic as internal.
    pub internal: bool,
}

/// A partition's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Partition index.
    pub index: i32,
    /// Broker id of the leader; `None` while there is no leader.
    pub leader: Option<i32>,
    /// Leader epoch; `None` if the cluster does not report it.
    pub leader_epoch: Option<i32>,
    /// Broker ids of the replicas.
    pub replicas: Vec<i32>,
    /// Broker ids of the in-sync replicas.
    pub in_sync: Vec<i32>,
}

/// One entry of a topic's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSetting {
    /// Configuration key.
    pub name: String,
    /// The value; `None` if it is sensitive.
    pub value: Option<String>,
    /// Whether the value is a topic-level override.
    pub own: bool,
}

/// The admin client for topics, groups and transactions.
#[derive(Clone, Debug)]
pub struct Admin {
    reader: Reader,
}

impl Admin {
    /// Creates an admin client that shares the connections of `reader`.
    pub const fn new(reader: Reader) -> Self {
        Self { reader }
    }

    /// Creates a topic and waits until its partitions have leaders. Returns `Ok(false)` if it
    /// already exists.
    ///
    /// A replication factor of -1 selects the cluster's default (KIP-464).
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<bool, KafkaError> {
        let cluster = self.cluster();
        let is_created = cluster.persist(|| create(cluster, topic)).await?;
        if is_created {
            self.wait_for_leaders(topic).await?;
        }
        Ok(is_created)
    }

    /// Creates a topic whose writes are acknowledged only once they are durable. Returns
    /// `Ok(false)` if the topic already exists.
    ///
    /// On Highwater's embedded log, this sets `highwater.flush=durable`. Apache Kafka rejects
    /// `highwater.*` settings and relies on replication instead, so there the topic is created
    /// without them.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn create_durable_topic(&self, topic: &NewTopic) -> Result<bool, KafkaError> {
        let mut durable = topic.clone();
        durable.configs.insert(FLUSH.to_owned(), DURABLE.to_owned());
        match self.create_topic(&durable).await {
            Err(error) if error.rejects_settings() => {
                durable.configs.retain(|name, _| !name.starts_with(INTERNAL_SETTING_PREFIX));
                self.create_topic(&durable).await
            }
            other => other,
        }
    }

    /// Like [`Self::create_durable_topic`], for a topic whose settings Highwater has chosen. Small
    /// segments only speed up compaction, so they are left out if the cluster rejects them.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn create_own_topic(&self, topic: &NewTopic) -> Result<bool, KafkaError> {
        let plain = topic.without_segment_settings();
        match self.create_durable_topic(topic).await {
            Err(error) if error.rejects_settings() && plain.configs != topic.configs => {
                self.create_durable_topic(&plain).await
            }
            other => other,
        }
    }

    /// Deletes a topic. Returns `Ok(false)` if it does not exist.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request, does not support it, or is unreachable.
    pub async fn delete_topic(&self, name: &str) -> Result<bool, KafkaError> {
        let cluster = self.cluster();
        cluster.persist(|| delete(cluster, name)).await
    }

    /// Describes a topic. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn describe_topic(&self, name: &str) -> Result<Option<TopicDescription>, KafkaError> {
        let cluster = self.cluster();
        cluster.persist(|| describe(cluster, name)).await
    }

    /// Lists all topics.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn topics(&self) -> Result<Vec<TopicDescription>, KafkaError> {
        let cluster = self.cluster();
        let answer = cluster.persist(|| cluster.metadata(None)).await?;
        let described = answer.topics.into_iter().filter(|topic| topic.error_code.is_ok());
        Ok(described.filter_map(description).collect())
    }

    /// Returns a topic's effective configuration, including defaults. Sensitive values are omitted.
    ///
    /// # Errors
    /// Fails if the topic does not exist or the request fails.
    pub async fn topic_config(&self, name: &str) -> Result<BTreeMap<String, String>, KafkaError> {
        let settings = self.topic_settings(name).await?.into_iter();
        Ok(settings.filter_map(|setting| Some((setting.name, setting.value?))).collect())
    }

    /// Returns a topic's settings, and marks those that are topic-level overrides.
    ///
    /// # Errors
    /// Fails if the topic does not exist or the request fails.
    pub async fn topic_settings(&self, name: &str) -> Result<Vec<TopicSetting>, KafkaError> {
        let cluster = self.cluster();
        let result = cluster.persist(|| describe_config(cluster, name)).await?;
        Ok(result.configs.into_iter().map(setting).collect())
    }

    /// Returns a topic's partitions in index order, or `None` if the topic does not exist.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn partitions(
        &self,
        name: &str,
    ) -> Result<Option<Vec<PartitionDescription>>, KafkaError> {
        let cluster = self.cluster();
        let metadata = cluster.persist(|| topic_metadata(cluster, name)).await?;
        Ok(metadata.map(|topic| {
            let mut partitions: Vec<_> = topic.partitions.into_iter().map(partition).collect();
            partitions.sort_by_key(|partition| partition.index);
            partitions
        }))
    }

    /// Returns the cluster id.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn cluster_id(&self) -> Result<String, KafkaError> {
        let cluster = self.cluster();
        let answer = cluster.persist(|| cluster.metadata(Some(&[]))).await?;
        answer.cluster_id.ok_or_else(|| KafkaError::Unsupported { what: "cluster ids".to_owned() })
    }

    /// Checks that the cluster supports every API version that this client needs. Kafka 2.8 or
    /// later is required, because Highwater stores topic ids with its read positions.
    ///
    /// # Errors
    /// Returns [`KafkaError::Unsupported`] naming the missing feature, or the error of the failed
    /// request.
    pub async fn check_release(&self) -> Result<(), KafkaError> {
        let cluster = self.cluster();
        cluster.persist(|| require_api_versions(cluster)).await
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        self.reader.cluster()
    }

    pub(crate) const fn shared_cluster(&self) -> &Arc<Cluster> {
        self.reader.shared_cluster()
    }

    /// Waits until the new topic's partitions have leaders. Brokers learn of a new topic at
    /// different times.
    async fn wait_for_leaders(&self, topic: &NewTopic) -> Result<(), KafkaError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while Instant::now() < deadline {
            let answer = self.cluster().metadata(Some(&[&topic.name])).await;
            let answer = answer.map_err(Failure::into_error)?;
            if answer.topics.iter().any(|metadata| has_leaders(metadata, topic.partitions)) {
                return Ok(());
            }
            sleep(Duration::from_millis(20)).await;
        }
        let what = format!("wait for leaders of the new topic {}", topic.name);
        Err(refused(what, ErrorCode::LEADER_NOT_AVAILABLE, None))
    }
}

/// Fails if the cluster does not support the minimum version of an API that this client needs.
async fn require_api_versions(cluster: &Cluster) -> Result<(), Failure> {
    const TOPIC_IDS: i16 = 10;
    const DEFAULT_REPLICATION: i16 = 4;
    cluster.needs::<MetadataRequest>(TOPIC_IDS, "topic ids").await?;
    cluster
        .needs::<CreateTopicsRequest>(DEFAULT_REPLICATION, "a default replication factor")
        .await?;
    cluster.needs::<ListOffsetsRequest>(2, "isolation levels").await?;
    cluster.needs::<FetchRequest>(4, "isolation levels").await?;
    cluster.needs::<ProduceRequest>(3, "record headers").await?;
    cluster.needs::<InitProducerIdRequest>(0, "idempotent producers").await?;
    cluster.needs::<OffsetForLeaderEpochRequest>(2, "leader epochs").await
}

/// Returns true if at least `partitions` partitions of the topic have a leader. If `partitions` is
/// -1, the topic must have partitions and all of them must have a leader.
fn has_leaders(topic: &MetadataResponseTopic, partitions: i32) -> bool {
    let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0).count();
    led >= usize::try_from(partitions).unwrap_or_else(|_| topic.partitions.len().max(1))
}

fn creation_request(topic: &NewTopic) -> CreateTopicsRequest {
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
    };
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.name.clone(),
            num_partitions: topic.partitions,
            replication_factor: topic.replication,
            configs: topic.configs.iter().map(config).collect(),
            ..Default::default()
        }],
        timeout_ms: CHANGE_TIMEOUT_MS,
        validate_only: false,
    }
}

async fn create(cluster: &Cluster, topic: &NewTopic) -> Result<bool, Failure> {
    let answer = cluster.ask_controller(&creation_request(topic)).await?;
    let result = answer.topics.into_iter().find(|result| result.name == topic.name);
    let result: CreatableTopicResult =
        result.ok_or_else(|| missing_from_response("CreateTopics", &topic.name))?;
    if result.error_code == ErrorCode::TOPIC_ALREADY_EXISTS {
        return Ok(false);
    }
    let what = || format!("create topic {}", topic.name);
    check(result.error_code, result.error_message.as_deref(), what).map(|()| true)
}

async fn delete(cluster: &Cluster, name: &str) -> Result<bool, Failure> {
    let state = DeleteTopicState { name: Some(name.to_owned()), topic_id: Uuid::nil() };
    let request = DeleteTopicsRequest {
        topics: vec![state],
        topic_names: vec![name.to_owned()],
        timeout_ms: CHANGE_TIMEOUT_MS,
    };
    let answer = cluster.ask_controller(&request).await?;
    let mut deleted = answer.responses.into_iter();
    let deleted = deleted.find(|deleted| deleted.name.as_deref() == Some(name));
    let deleted: DeletableTopicResult =
        deleted.ok_or_else(|| missing_from_response("DeleteTopics", name))?;
    if deleted.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        return Ok(false);
    }
    let what = || format!("delete topic {name}");
    check(deleted.error_code, deleted.error_message.as_deref(), what).map(|()| true)
}

async fn describe(cluster: &Cluster, name: &str) -> Result<Option<TopicDescription>, Failure> {
    Ok(topic_metadata(cluster, name).await?.and_then(description))
}

/// Returns a topic's metadata, or `None` if the topic does not exist.
async fn topic_metadata(
    cluster: &Cluster,
    name: &str,
) -> Result<Option<MetadataResponseTopic>, Failure> {
    let answer = cluster.metadata(Some(&[name])).await?;
    let metadata = answer.topics.into_iter().find(|topic| topic.name.as_deref() == Some(name));
    let metadata = metadata.ok_or_else(|| missing_from_response("Metadata", name))?;
    if metadata.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        return Ok(None);
    }
    check(metadata.error_code, None, || format!("describe topic {name}"))?;
    Ok(Some(metadata))
}

fn description(topic: MetadataResponseTopic) -> Option<TopicDescription> {
    let partitions = i32::try_from(topic.partitions.len()).ok()?;
    let MetadataResponseTopic { topic_id: id, is_internal: internal, .. } = topic;
    Some(TopicDescription { name: topic.name?, id, partitions, internal })
}

fn partition(metadata: MetadataResponsePartition) -> PartitionDescription {
    PartitionDescription {
        index: metadata.partition_index,
        leader: Some(metadata.leader_id).filter(|leader| *leader >= 0),
        leader_epoch: Some(metadata.leader_epoch).filter(|epoch| *epoch >= 0),
        replicas: metadata.replica_nodes,
        in_sync: metadata.isr_nodes,
    }
}

fn setting(config: DescribeConfigsResourceResult) -> TopicSetting {
    TopicSetting {
        name: config.name,
        value: config.value,
        own: config.config_source == TOPIC_CONFIG_SOURCE,
    }
}

async fn describe_config(cluster: &Cluster, name: &str) -> Result<DescribeConfigsResult, Failure> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.to_owned(),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    let answer = cluster.ask_any(&request).await?;
    let result = answer.results.into_iter().find(|result| result.resource_name == name);
    let result = result.ok_or_else(|| missing_from_response("DescribeConfigs", name))?;
    let what = || format!("describe the configuration of topic {name}");
    check_existing(result.error_code, result.error_message.as_deref(), what)?;
    Ok(result)
}

/// Converts a broker's error code into a result, for a request about a topic that must exist.
/// `UNKNOWN_TOPIC_OR_PARTITION` is therefore a permanent failure and is not retried.
fn check_existing(
    code: ErrorCode,
    message: Option<&str>,
    what: impl FnOnce() -> String,
) -> Result<(), Failure> {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Err(Failure::Final(refused(what(), code, None))),
        _ => check(code, message, what),
    }
}

/// Builds the error for a broker's response that has no entry for the requested resource `name`.
fn missing_from_response(api: &str, name: &str) -> Failure {
    let detail = format!("{name} is missing from the response");
    Failure::Final(KafkaError::Malformed { what: format!("the {api} response"), detail })
}

//! Asks what a client could do in a cluster, without changing anything.

use std::collections::BTreeMap;

use highwater_protocol::{CreateTopicsRequest, ErrorCode, MetadataRequest, MetadataRequestTopic};

use super::{creation_request, description, missing_from_response};
use crate::network::cluster::{Failure, address, check};
use crate::{Admin, KafkaError, NewTopic, TopicDescription};

/// The bits of the operations (KIP-430).
const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;

impl Admin {
    /// Returns the addresses that the cluster announces, as `host:port`.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn brokers(&self) -> Result<Vec<String>, KafkaError> {
        let cluster = self.cluster();
        let answer = cluster.persist(|| cluster.metadata(Some(&[]))).await?;
        Ok(answer.brokers.iter().map(|broker| address(&broker.host, broker.port)).collect())
    }

    /// Describes those of the named topics that exist, and that the client may see.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn describe_topics(
        &self,
        names: &[&str],
    ) -> Result<Vec<TopicDescription>, KafkaError> {
        let cluster = self.cluster();
        let absent = [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::TOPIC_AUTHORIZATION_FAILED];
        let attempt = || async {
            let mut topics = cluster.metadata(Some(names)).await?.topics;
            topics.retain(|topic| !absent.contains(&topic.error_code));
            for topic in &topics {
                check(topic.error_code, None, || "describe topics".to_owned())?;
            }
            Ok::<_, Failure>(topics)
        };
        Ok(cluster.persist(attempt).await?.into_iter().filter_map(description).collect())
    }

    /// Returns false if the cluster reports that the client may not read or write an existing topic.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn may_read_and_write(&self, topic: &str) -> Result<bool, KafkaError> {
        self.is_authorized(topic, READ | WRITE).await
    }

    /// Returns false if the cluster reports that the client may not write an existing topic.
    ///
    /// # Errors
    /// Fails if the metadata request fails.
    pub async fn may_write(&self, topic: &str) -> Result<bool, KafkaError> {
        self.is_authorized(topic, WRITE).await
    }

    async fn is_authorized(&self, topic: &str, operations: i32) -> Result<bool, KafkaError> {
        let named = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![named]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };

        let cluster = self.cluster();
        let answer = cluster.persist(|| cluster.ask_any(&request)).await?;
        // A cluster that reports the operations of a visible topic has at least Describe among them.
        let mut reported = answer.topics.iter().map(|it| it.topic_authorized_operations);
        Ok(reported.all(|bits| bits <= 0 || bits & operations == operations))
    }

    /// Checks that the client could create a topic, and returns the settings that it would have.
    ///
    /// # Errors
    /// Fails if the cluster would reject the topic, or is unreachable.
    pub async fn validate_topic(
        &self,
        topic: &NewTopic,
    ) -> Result<BTreeMap<String, String>, KafkaError> {
        let cluster = self.cluster();
        let request = CreateTopicsRequest { validate_only: true, ..creation_request(topic) };
        let attempt = || async {
            let result = cluster.ask_controller(&request).await?.topics.pop();
            let result =
                result.ok_or_else(|| missing_from_response("CreateTopics", &topic.name))?;
            let what = || format!("create topic {}", topic.name);
            check(result.error_code, result.error_message.as_deref(), what)?;
            Ok::<_, Failure>(result.configs.unwrap_or_default())
        };

        let settings = cluster.persist(attempt).await?.into_iter();
        Ok(settings.filter_map(|setting| Some((setting.name, setting.value?))).collect())
    }
}

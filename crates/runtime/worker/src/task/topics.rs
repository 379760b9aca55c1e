//! The topics that a task writes, each created or validated before its first record.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::ConnectorError;
use highwater_kafka_client::Admin;

use crate::config::{TopicCreation, ownership};
use crate::storage::{UsedTopics, log_error, topics};

/// The settings that determine whether a topic accepts a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicFacts {
    /// The topic's `max.message.bytes`, if the broker reports it.
    pub(crate) max_message_bytes: Option<usize>,
    /// Whether the topic is compacted, and so rejects records without a key.
    pub(crate) compacted: bool,
}

/// Prepares a task's topics for writing, and caches their settings.
pub(crate) struct TaskTopics {
    /// The settings of the topics that have already been created or validated, by topic name.
    known: HashMap<Arc<str>, TopicFacts>,
    /// The known topics that have also been reported as active since the last reset.
    prepared: HashMap<Arc<str>, TopicFacts>,
    /// The most recently used entry of `prepared`, which saves a lookup.
    last: Option<(Arc<str>, TopicFacts)>,
    /// The tracker to which written topics are reported.
    used: Option<UsedTopics>,
    /// The client and settings for creating per-table topics. With `None`, no topic is created.
    tables: Option<(Admin, TopicCreation)>,
    /// The worker's state topics, which must not be written.
    forbidden: Vec<String>,
}

impl TaskTopics {
    /// Creates a `TaskTopics` that allows only the `known` topics. No Kafka topic is created.
    pub(crate) fn fixed(known: impl IntoIterator<Item = (Arc<str>, TopicFacts)>) -> Self {
        let (prepared, last, used, tables, forbidden) = Default::default();
        Self { known: known.into_iter().collect(), prepared, last, used, tables, forbidden }
    }

    /// Allows writes to any topic that is not in `forbidden`. A missing topic is created on first
    /// use.
    pub(crate) fn with_tables(
        mut self,
        admin: Admin,
        creation: TopicCreation,
        forbidden: impl IntoIterator<Item = String>,
    ) -> Self {
        self.tables = Some((admin, creation));
        self.forbidden.extend(forbidden);
        self
    }

    /// Sets the tracker to which each written topic is reported.
    pub(crate) fn with_used_topics(mut self, used: UsedTopics) -> Self {
        self.used = Some(used);
        self
    }

    /// Returns a topic's cached settings if it needs no preparation. With `None`, the caller must
    /// use [`Self::ready`].
    pub(crate) fn prepared(&mut self, topic: &Arc<str>) -> Option<TopicFacts> {
        if self.used.as_ref().is_some_and(UsedTopics::is_reset) {
            return None;
        }
        if !self.last.as_ref().is_some_and(|(last, _)| Arc::ptr_eq(last, topic)) {
            self.last = Some((Arc::clone(topic), *self.prepared.get(topic)?));
        }
        self.last.as_ref().map(|(_, facts)| *facts)
    }

    /// Prepares a topic for writing, and returns its settings.
    ///
    /// # Errors
    /// The topic cannot be created, or its settings would break a guarantee.
    pub(crate) async fn ready(&mut self, topic: &Arc<str>) -> Result<TopicFacts, ConnectorError> {
        if let Some(facts) = self.prepared(topic) {
            return Ok(facts);
        }
        if let Some(used) = &mut self.used
            && used.note(topic).await
        {
            // The active topics were reset, so every topic must be reported again.
            (self.prepared, self.last) = Default::default();
        }
        let facts = self.ensure(topic).await?;
        self.prepared.insert(Arc::clone(topic), facts);
        Ok(facts)
    }

    async fn ensure(&mut self, topic: &Arc<str>) -> Result<TopicFacts, ConnectorError> {
        if let Some(facts) = self.known.get(topic) {
            return Ok(*facts);
        }
        let Some((admin, creation)) = &self.tables else { return Ok(TopicFacts::default()) };
        if ownership::is_internal(topic) || self.forbidden.iter().any(|own| **own == **topic) {
            return Err(topics::internal_topic_error(topic));
        }
        let is_created = topics::ensure_table(admin, topic, creation.of(topic)).await?;
        if is_created && let Some(used) = &self.used {
            used.note_creation(topic).await;
        }
        let facts = facts(admin, topic).await?;
        self.known.insert(Arc::clone(topic), facts);
        Ok(facts)
    }
}

/// Reads a topic's settings from the log.
///
/// # Errors
/// The log cannot be queried.
pub(crate) async fn facts(admin: &Admin, topic: &str) -> Result<TopicFacts, ConnectorError> {
    let config = admin.topic_config(topic).await.map_err(|error| log_error(&error))?;
    let value = |key| config.get(key).map(String::as_str);
    Ok(TopicFacts {
        max_message_bytes: value("max.message.bytes").and_then(|text| text.parse().ok()),
        compacted: value("cleanup.policy").unwrap_or_default().contains("compact"),
    })
}

//! Records the topics that each connector has created (rule R14).
//!
//! The status topic has one key `highwater-created-ID:CONNECTOR` for each. It names the topic by its
//! id, so that it proves nothing about a later topic of the same name.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_kafka_client::{Admin, Journal, KafkaError};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use super::record::record;

const PREFIX: &str = "highwater-created-";

/// The value of a record. It is only for a person who reads the status topic.
#[derive(Serialize)]
struct CreatedTopic<'a> {
    topic: &'a str,
}

/// The creators of topics, backed by the status topic.
pub(crate) struct CreatedTopics {
    status_topic: String,
    admin: Admin,
    journal: Arc<Journal>,
    /// Connector names by topic id.
    creators: Mutex<BTreeMap<String, String>>,
}

impl CreatedTopics {
    pub(super) fn new(status_topic: String, admin: Admin, journal: Arc<Journal>) -> Self {
        Self { status_topic, admin, journal, creators: Mutex::default() }
    }

    /// Applies one record of the status topic, from any worker.
    pub(super) fn apply(&self, key: Option<&[u8]>, has_value: bool) {
        let key = key.and_then(|key| std::str::from_utf8(key).ok());
        let entry = key.and_then(|key| key.strip_prefix(PREFIX)?.split_once(':'));
        let Some((id, connector)) = entry else { return };

        if has_value {
            self.creators.lock().insert(id.to_owned(), connector.to_owned());
        } else {
            self.creators.lock().remove(id);
        }
    }

    /// Returns the connector that created each topic, by the topic's id.
    pub(crate) fn creators(&self) -> BTreeMap<String, String> {
        self.creators.lock().clone()
    }

    /// Records that a connector has just created a topic. A failure is only logged, because its
    /// worst result is that the topic outlives its pipeline.
    pub(crate) async fn note(&self, connector: &str, topic: &str) {
        if let Err(error) = Box::pin(self.store(connector, topic)).await {
            tracing::warn!(topic, %error, "the creator of a topic could not be recorded");
        }
    }

    async fn store(&self, connector: &str, topic: &str) -> Result<(), KafkaError> {
        let Some(description) = self.admin.describe_topic(topic).await? else { return Ok(()) };
        // A broker without topic ids gives all topics the nil id, so the record would match every topic.
        if description.id.is_nil() {
            return Ok(());
        }
        let id = description.id.to_string();

        let value = json!(CreatedTopic { topic });
        let entry = record(&self.status_topic, &key(&id, connector), Some(&value));
        self.journal.write(vec![entry]).await?;

        self.creators.lock().insert(id, connector.to_owned());
        Ok(())
    }

    /// Removes the records of a deleted connector, so that a later one does not inherit them.
    pub(super) async fn forget(&self, connector: &str) -> Result<(), KafkaError> {
        let mut own = self.creators();
        own.retain(|_, creator| creator == connector);
        if own.is_empty() {
            return Ok(());
        }

        let tombstones = own.keys().map(|id| record(&self.status_topic, &key(id, connector), None));
        self.journal.write(tombstones.collect()).await?;

        self.creators.lock().retain(|id, _| !own.contains_key(id));
        Ok(())
    }
}

fn key(id: &str, connector: &str) -> String {
    format!("{PREFIX}{id}:{connector}")
}

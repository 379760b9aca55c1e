//! Tracks the topics that each connector has used since its creation or the last reset (KIP-558).
//! Uses the format of Kafka Connect's `status.storage.topic`: key
//! `status-topic-TOPIC:connector-NAME`, value
//! `{topic: {name, connector, task, discoverTimestamp}}`. A tombstone removes the entry.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_kafka_client::{Journal, KafkaError, OutgoingRecord};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::json;

use super::clients::Cluster;
use super::created_topics::CreatedTopics;
use super::record::{journal, record};
use crate::config::{TopicTracking, WorkerConfig};

const TOPIC: &str = "status-topic-";
/// Separator between the topic and the connector in a key. Topic names cannot contain a colon.
const CONNECTOR: &str = ":connector-";

/// Active topics by connector name.
type TopicsByConnector = BTreeMap<String, BTreeSet<String>>;

/// The active topics of all connectors, backed by the status topic.
pub(crate) struct ActiveTopics {
    status_topic: String,
    /// The tracking mode. With `Off`, nothing is recorded.
    tracking: TopicTracking,
    journal: Arc<Journal>,
    /// The topics that connectors have created. They are recorded in every tracking mode.
    pub(crate) created: CreatedTopics,
    known: Mutex<TopicsByConnector>,
    /// A counter that increases whenever an active topic is removed. When it changes, tasks report
    /// their topics again.
    resets: AtomicU64,
}

impl ActiveTopics {
    /// Creates an empty tracker, which [`Self::apply`] fills.
    pub(crate) fn new(cluster: &Cluster, config: &WorkerConfig) -> Self {
        let status_topic = config.status_topic.clone();
        let tracking = config.topic_tracking;
        let journal = Arc::new(journal(cluster));
        let created =
            CreatedTopics::new(status_topic.clone(), cluster.admin.clone(), Arc::clone(&journal));
        let known = Mutex::default();
        Self { status_topic, tracking, journal, created, known, resets: AtomicU64::new(0) }
    }

    /// Applies one record of the status topic, from any worker. `used` is false for a tombstone.
    pub(crate) fn apply(&self, key: Option<&[u8]>, used: bool) {
        self.created.apply(key, used);
        if apply(&mut self.known.lock(), key, used) == Applied::Forgotten {
            self.resets.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns a connector's active topics. Empty for an unknown connector.
    pub(crate) fn of(&self, connector: &str) -> BTreeSet<String> {
        self.known.lock().get(connector).cloned().unwrap_or_default()
    }

    /// Records that a task uses a topic. A failed write is only logged, and the task's next start
    /// reports the topic again.
    pub(crate) async fn note(&self, connector: &str, task: u32, topic: &str) {
        if self.tracking == TopicTracking::Off {
            return;
        }
        let new =
            self.known.lock().entry(connector.to_owned()).or_default().insert(topic.to_owned());
        if !new {
            return;
        }
        let entry = topic_record(&self.status_topic, connector, task, topic, Timestamp::now());
        if let Err(error) = self.journal.write(vec![entry]).await {
            tracing::warn!(topic, %error, "a connector's active topic could not be recorded in the log");
            if let Some(topics) = self.known.lock().get_mut(connector) {
                topics.remove(topic);
            }
        }
    }

    /// Returns the handle with which one task reports its topics.
    pub(crate) fn of_task(self: &Arc<Self>, connector: &str, task: u32) -> UsedTopics {
        let all = Arc::clone(self);
        let connector = connector.to_owned();
        UsedTopics { all, connector, task, resets: 0, reported: HashSet::new() }
    }

    /// Closes the connection to the log.
    pub(crate) async fn close(&self) {
        self.journal.close().await;
    }

    /// Clears a connector's active topics until they are used again.
    ///
    /// # Errors
    /// The write to the log failed. Nothing is cleared in that case.
    pub(crate) async fn reset(&self, connector: &str) -> Result<(), KafkaError> {
        let topics = self.of(connector);
        let tombstone = |topic| record(&self.status_topic, &key(connector, topic), None);
        let records: Vec<_> = topics.iter().map(|topic| tombstone(topic)).collect();
        if !records.is_empty() {
            self.journal.write(records).await?;
        }
        self.known.lock().remove(connector);
        self.resets.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Removes the active and created topics of a deleted connector, and logs any error.
    pub(crate) async fn forget(&self, connector: &str) {
        let removed = async {
            self.reset(connector).await?;
            self.created.forget(connector).await
        };
        if let Err(error) = removed.await {
            tracing::warn!(%error, "the active topics of a deleted connector could not be removed from the log");
        }
    }
}

/// A task's handle for marking topics as active. It reports each topic only once, until the active
/// topics are reset.
pub(crate) struct UsedTopics {
    all: Arc<ActiveTopics>,
    connector: String,
    task: u32,
    /// The value of the shared reset counter at the last check. If the counter changes, the cache
    /// of reported topics (`reported`) is cleared.
    resets: u64,
    reported: HashSet<Arc<str>>,
}

impl UsedTopics {
    /// Returns true if the topics were reset since the last [`Self::note`].
    pub(crate) fn is_reset(&self) -> bool {
        self.resets != self.all.resets.load(Ordering::Relaxed)
    }

    /// Records that the task has created a topic.
    pub(crate) async fn note_creation(&self, topic: &str) {
        self.all.created.note(&self.connector, topic).await;
    }

    /// Records that the task uses a topic. Cheap if the topic is already known. Returns true if the
    /// topics were reset since the last call.
    pub(crate) async fn note(&mut self, topic: &Arc<str>) -> bool {
        let resets = self.all.resets.load(Ordering::Relaxed);
        let is_reset = std::mem::replace(&mut self.resets, resets) != resets;
        if is_reset {
            self.reported.clear();
        }
        if self.reported.insert(Arc::clone(topic)) {
            self.all.note(&self.connector, self.task, topic).await;
        }
        is_reset
    }
}

fn key(connector: &str, topic: &str) -> String {
    format!("{TOPIC}{topic}{CONNECTOR}{connector}")
}

fn topic_record(
    status_topic: &str,
    connector: &str,
    task: u32,
    topic: &str,
    at: Timestamp,
) -> OutgoingRecord {
    let value = json!({ "topic": {
        "name": topic,
        "connector": connector,
        "task": task,
        "discoverTimestamp": at.as_millisecond(),
    } });
    record(status_topic, &key(connector, topic), Some(&value))
}

/// The effect of one status topic record on the active topics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Applied {
    Kept,
    /// A known topic was removed.
    Forgotten,
}

/// Applies one record of the status topic.
fn apply(known: &mut TopicsByConnector, key: Option<&[u8]>, used: bool) -> Applied {
    let key = key.and_then(|key| std::str::from_utf8(key).ok());
    let Some((topic, connector)) =
        key.and_then(|key| key.strip_prefix(TOPIC)?.split_once(CONNECTOR))
    else {
        return Applied::Kept;
    };
    let topics = known.entry(connector.to_owned()).or_default();
    if used {
        topics.insert(topic.to_owned());
        return Applied::Kept;
    }
    if topics.remove(topic) { Applied::Forgotten } else { Applied::Kept }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_kafka_connects() {
        let said =
            topic_record("s", "a:connector-b", 3, "lines", Timestamp::from_millisecond(7).unwrap());
        let key = String::from_utf8(said.key.unwrap().to_vec()).unwrap();
        assert_eq!(key, "status-topic-lines:connector-a:connector-b");
        let value: serde_json::Value = serde_json::from_slice(&said.value.unwrap()).unwrap();
        let expected = json!({ "name": "lines", "connector": "a:connector-b", "task": 3, "discoverTimestamp": 7 });
        assert_eq!(value["topic"], expected);
    }

    #[test]
    fn replay_restores_the_active_topics() {
        let mut known = TopicsByConnector::new();
        for (key, used) in [
            ("status-topic-t:connector-a", true),
            ("status-topic-u:connector-a", true),
            ("status-topic-t:connector-b:connector-c", true),
            ("status-topic-u:connector-a", false),
            ("status-connector-a", true),
            ("status-topic-t", true),
        ] {
            apply(&mut known, Some(key.as_bytes()), used);
        }

        let only = |topic: &str| BTreeSet::from([topic.to_owned()]);
        assert_eq!(
            known,
            [("a".to_owned(), only("t")), ("b:connector-c".to_owned(), only("t"))].into()
        );
    }
}

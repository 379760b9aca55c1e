//! The worker's offsets topic, and the separate offsets topics that individual connectors can
//! configure (KIP-618).
//!
//! If a connector's separate topic has no offset yet, the connector resumes from the offset in the
//! worker's topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::KafkaError;
use tokio::sync::Mutex;

use super::clients::Cluster;
use super::offset_store::{OffsetStore, StoredOffset};
use super::topics;

/// Reads offsets from the worker's topic and from connectors' separate topics.
pub(crate) struct OffsetTopics {
    cluster: Cluster,
    own: OffsetStore,
    /// A second reader of the worker's topic, because `own` is locked while it waits for an open
    /// transaction.
    pub(super) stable: OffsetStore,
    /// The separate topics by name, opened on first use. A connector has at most one.
    named: Mutex<BTreeMap<String, Arc<OffsetStore>>>,
}

impl OffsetTopics {
    pub(crate) async fn open(cluster: &Cluster, own: &str) -> Result<Self, KafkaError> {
        let stable = OffsetStore::open(cluster, own).await?;
        let own = OffsetStore::open(cluster, own).await?;
        Ok(Self { cluster: cluster.clone(), own, stable, named: Mutex::default() })
    }

    /// Returns the topic to which a connector's offsets are written. `named` is its separate topic,
    /// if any.
    pub(crate) fn write_topic<'a>(&'a self, named: Option<&'a str>) -> &'a str {
        named.unwrap_or_else(|| self.own.topic())
    }

    /// Returns the topics to which an operator's offset change is written.
    ///
    /// A reset is written to both the connector's separate offsets topic and the worker's offsets
    /// topic. Otherwise the old offset in the worker's topic would reappear once compaction removes
    /// the tombstone from the separate topic.
    pub(crate) fn topics_to_edit<'a>(
        &'a self,
        named: Option<&'a str>,
        offset: Option<&SourceOffset>,
    ) -> Vec<&'a str> {
        let mut topics = vec![self.write_topic(named)];
        if offset.is_none() && self.write_topic(named) != self.own.topic() {
            topics.push(self.own.topic());
        }
        topics
    }

    /// Returns the newest offset record of one source partition. Looks in the connector's separate
    /// offsets topic first, then in the worker's offsets topic.
    pub(crate) async fn find(
        &self,
        named: Option<&str>,
        connector: &str,
        partition: &SourcePartition,
    ) -> Result<Option<StoredOffset>, KafkaError> {
        if let Some(named) = self.open_separate(named).await?
            && let Some(found) = named.find(connector, partition).await?
        {
            return Ok(Some(found));
        }
        self.own.find(connector, partition).await
    }

    /// Returns the newest offset record of each of a connector's source partitions. The connector's
    /// separate offsets topic takes precedence over the worker's offsets topic.
    pub(crate) async fn all(
        &self,
        named: Option<&str>,
        connector: &str,
    ) -> Result<Vec<StoredOffset>, KafkaError> {
        let mut found = match self.open_separate(named).await? {
            Some(named) => named.all(connector).await?,
            None => Vec::new(),
        };
        let own = self.own.all(connector).await?.into_iter();
        let missing: Vec<_> =
            own.filter(|own| !found.iter().any(|named| named.partition == own.partition)).collect();
        found.extend(missing);
        Ok(found)
    }

    /// Opens a separate offsets topic, creating it if needed. Returns `None` for the worker's own
    /// topic.
    async fn open_separate(
        &self,
        named: Option<&str>,
    ) -> Result<Option<Arc<OffsetStore>>, KafkaError> {
        let Some(name) = named.filter(|name| *name != self.own.topic()) else { return Ok(None) };
        let mut open = self.named.lock().await;
        if let Some(offsets) = open.get(name) {
            return Ok(Some(Arc::clone(offsets)));
        }
        topics::ensure_internal(&self.cluster.admin, name).await?;
        let offsets = Arc::new(OffsetStore::open(&self.cluster, name).await?);
        open.insert(name.to_owned(), Arc::clone(&offsets));
        Ok(Some(offsets))
    }
}

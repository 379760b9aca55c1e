//! Reads and writes the status topic, which also carries events, audits and the servers' reports.

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use highwater_kafka_client::{KafkaError, OutgoingRecord, ReadRecord};
use serde_json::Value;

use super::listener::StateTopic;
use super::peers::Peers;
use crate::storage::{Audits, Replay, ReportKey, WatermarkWatch, status_store};
use crate::task::Shared;

/// The worker's reader and writer of the status topic.
pub(crate) struct StatusLog {
    shared: Arc<Shared>,
    peers: Arc<Peers>,
    tail: tokio::sync::Mutex<Replay>,
}

impl StatusLog {
    pub(crate) fn new(shared: &Arc<Shared>, peers: &Arc<Peers>, tail: Replay) -> Self {
        Self { shared: Arc::clone(shared), peers: Arc::clone(peers), tail: tail.into() }
    }

    /// Reads the status topic to its end.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) async fn catch_up(&self) -> Result<(), KafkaError> {
        let mut tail = self.tail.lock().await;
        tail.catch_up(&mut |record| self.apply_record(&record)).await
    }

    fn apply_record(&self, record: &ReadRecord) {
        let key = record.key.as_deref();
        let value = record.value.as_deref();
        if let Some(key) = ReportKey::parse(key) {
            self.peers.reports.lock().apply(&key, value, Some(Instant::now()));
            return;
        }

        // Each store ignores the keys of the others.
        self.shared.statuses.send_modify(|statuses| status_store::apply(statuses, key, value));
        self.shared.events.logs.lock().apply(key, value);
        self.shared.active_topics.apply(key, value.is_some());
        self.shared.audits.apply(key, value);
    }

    /// Writes a record to the status topic, and reads it back.
    pub(crate) async fn write(&self, record: OutgoingRecord) -> Result<(), KafkaError> {
        self.shared.journal.write(vec![record]).await?;
        self.catch_up().await
    }

    /// Writes the state of a sink's audit, or its tombstone, and reads the record back.
    pub(crate) async fn store_audit(
        &self,
        sink: &str,
        audit: Option<&Value>,
    ) -> Result<(), KafkaError> {
        self.write(Audits::record(&self.shared.worker.status_topic, sink, audit)).await
    }

    /// Deletes a connector's events, so that a later connector of its name does not show them.
    pub(crate) async fn forget_events(&self, name: &str) {
        for tombstone in self.shared.events.forget(name).await {
            if let Err(error) = self.write(tombstone).await {
                return tracing::warn!(%error, connector = name, "its recent events were not deleted");
            }
        }
    }
}

#[async_trait]
impl StateTopic for StatusLog {
    const NAME: &'static str = "Statuses";

    async fn watch_watermarks(&self) -> Result<WatermarkWatch, KafkaError> {
        self.tail.lock().await.watch_watermarks().await
    }

    async fn read_new_records(&self) -> Result<(), KafkaError> {
        self.catch_up().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, empty_herder, herder_on};

    #[tokio::test]
    async fn a_write_is_visible_at_once_and_elsewhere_after_catching_up() {
        let (log, writer) = empty_herder().await;
        let reader = herder_on(&log).await;

        writer.status_log.store_audit(SINK, Some(&Value::Bool(true))).await.unwrap();
        assert!(writer.shared.audits.of(SINK).is_some());
        assert!(reader.shared.audits.of(SINK).is_none());

        reader.status_log.catch_up().await.unwrap();
        assert!(reader.shared.audits.of(SINK).is_some());
    }
}

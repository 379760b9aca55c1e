//! Writes a sink's receipts to Kafka. A receipt is a record that reports the result of a write.

use highwater_connector::{ConnectorError, Receipt};
use highwater_kafka_client::{Journal, OutgoingRecord};
use tokio::sync::Mutex;

use crate::config::TaskSettings;
use crate::storage::{Cluster, log_error};
use crate::task::topics::TaskTopics;

/// A Kafka writer for a sink's receipts, which are records that report the result of a write. It
/// connects when the first receipt is published.
pub(crate) struct Reporter {
    journal: Journal,
    topics: Mutex<TaskTopics>,
}

impl Reporter {
    pub(crate) fn new(cluster: &Cluster, settings: &TaskSettings) -> Self {
        let admin = cluster.admin.clone();
        let own = cluster.own_topics.clone();
        let topics = TaskTopics::fixed([]).with_tables(admin, settings.creation.clone(), own);
        let cluster = cluster.clone();
        let sending = settings.sending;
        Self { journal: Journal::new(move || cluster.writer(sending, None)), topics: topics.into() }
    }

    /// Writes the receipts, and waits until all are acknowledged.
    pub(crate) async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        let mut records = Vec::new();
        for receipt in receipts {
            let Receipt { topic, key, value, headers } = receipt.clone();
            self.topics.lock().await.ready(&topic).await?;
            let headers = headers.into_iter().map(|(name, value)| (name.into(), value)).collect();
            let value = Some(value);
            records.push(OutgoingRecord { topic, partition: None, key, value, headers });
        }
        self.journal.write(records).await.map_err(|error| log_error(&error))
    }
}

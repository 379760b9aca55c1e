//! Shows a sink only the selected parts of the table descriptions.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::definitions::Definitions;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConnectorError, Receipt, RemovalEvidence, SideTopics,
    SinkContext, SinkRecord, SourceBarrier, TableDescription, TopicPartition,
};
use parking_lot::Mutex;

use super::Selector;
use crate::Result;

/// The worker's context, with descriptions that match the narrowed records.
pub(crate) struct NarrowedContext {
    pub(crate) inner: Arc<dyn SinkContext>,
    pub(crate) selector: Arc<Mutex<Selector>>,
}

#[async_trait]
impl SinkContext for NarrowedContext {
    async fn table_descriptions(&self, topic: &str) -> Result<Vec<TableDescription>> {
        let all = self.inner.table_descriptions(topic).await?;
        let mut selector = self.selector.lock();
        selector.update(&all);
        Ok(all.iter().filter_map(|table| selector.narrowed(&table.key())).collect())
    }

    fn is_source_running(&self, topic: &str) -> bool {
        self.inner.is_source_running(topic)
    }

    async fn source_barrier(&self, topic: &str) -> Result<Option<SourceBarrier>> {
        self.inner.source_barrier(topic).await
    }

    async fn table_stamps(&self, topic: &str) -> Result<Option<BTreeMap<String, String>>> {
        self.inner.table_stamps(topic).await
    }

    async fn request_repair(&self, topic: &str, table: &str) -> Result<()> {
        self.inner.request_repair(topic, table).await
    }

    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>> {
        self.inner.source_definitions(topic).await
    }

    fn rewind(&self, partition: &TopicPartition, offset: i64) {
        self.inner.rewind(partition, offset);
    }

    fn request_commit(&self) {
        self.inner.request_commit();
    }

    async fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        self.inner.report(record, error).await
    }

    fn keeps_dead_letters(&self) -> bool {
        self.inner.keeps_dead_letters()
    }

    fn note_attempt(&self, attempt: Attempt, content: AttemptContent) {
        self.inner.note_attempt(attempt, content);
    }

    fn side_topics(&self) -> Option<&dyn SideTopics> {
        self.inner.side_topics()
    }

    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        self.inner.removal_evidence()
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<()> {
        self.inner.publish(receipts).await
    }

    async fn flush_reports(&self) -> Result<()> {
        self.inner.flush_reports().await
    }

    async fn record_time(&self, partition: &TopicPartition, from: i64) -> Result<Option<i64>> {
        self.inner.record_time(partition, from).await
    }

    async fn first_offset(&self, partition: &TopicPartition) -> Result<i64> {
        self.inner.first_offset(partition).await
    }

    async fn current_config(&self) -> Option<Config> {
        self.inner.current_config().await
    }

    async fn topic_id(&self, topic: &str) -> Result<Option<String>> {
        self.inner.topic_id(topic).await
    }
}

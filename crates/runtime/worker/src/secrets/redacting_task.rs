//! Wraps tasks so that their errors and status texts contain no secrets, whether they go to
//! statuses, log lines or dead-letter headers.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::definitions::Definitions;
use highwater_connector::{
    Attempt, AttemptContent, Begin, Config, ConnectorError, Fact, Hold, Hw, LogRecord, Position,
    Receipt, RemovalEvidence, SideTopics, SinkContext, SinkFailure, SinkOffsets, SinkProgress,
    SinkRecord, SinkTask, SourceBarrier, SourceItem, SourceTask, StaleTable, Start,
    TableDescription, TaskStore, TopicPartition, ValueFormat,
};

use super::redact::Redactor;

/// A source task, sink task or sink context whose output is redacted.
struct Redacting<T> {
    inner: T,
    redactor: Redactor,
}

/// Wraps a source task so that its errors and status texts are redacted.
pub(crate) fn source(inner: Box<dyn SourceTask>, redactor: &Redactor) -> Box<dyn SourceTask> {
    if redactor.is_empty() {
        inner
    } else {
        Box::new(Redacting { inner, redactor: redactor.clone() })
    }
}

/// Wraps a sink task so that its errors and status texts are redacted.
pub(crate) fn sink(inner: Box<dyn SinkTask>, redactor: &Redactor) -> Box<dyn SinkTask> {
    if redactor.is_empty() {
        inner
    } else {
        Box::new(Redacting { inner, redactor: redactor.clone() })
    }
}

impl<T> Redacting<T> {
    fn facts(&self, facts: Vec<Fact>) -> Vec<Fact> {
        facts.into_iter().map(|(name, value)| (name, self.redactor.text(&value))).collect()
    }
}

#[async_trait]
impl SourceTask for Redacting<Box<dyn SourceTask>> {
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        self.inner.start(start, store).await.map_err(|error| self.redactor.error(error))
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        self.inner.poll().await.map_err(|error| self.redactor.error(error))
    }

    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        self.inner.committed(position).await.map_err(|error| self.redactor.error(error))
    }

    async fn stop(&mut self) {
        self.inner.stop().await;
    }

    fn table_topics(&self, tables: &[TableDescription]) -> Vec<Arc<str>> {
        self.inner.table_topics(tables)
    }

    fn may_merge_tables(&self) -> bool {
        self.inner.may_merge_tables()
    }

    fn value_format(&self) -> Option<ValueFormat> {
        self.inner.value_format()
    }

    fn activity(&self) -> String {
        self.redactor.text(&self.inner.activity())
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts(self.inner.facts())
    }

    fn awaits_commit(&self) -> bool {
        self.inner.awaits_commit()
    }

    fn stale_tables(&self) -> Vec<StaleTable> {
        let redacted =
            |stale: StaleTable| StaleTable { reason: self.redactor.text(&stale.reason), ..stale };
        self.inner.stale_tables().into_iter().map(redacted).collect()
    }

    fn request_barrier(&mut self) -> bool {
        self.inner.request_barrier()
    }

    fn has_passed_barrier(&self) -> bool {
        self.inner.has_passed_barrier()
    }

    fn hold(&self) -> Option<Hold> {
        self.inner.hold()
    }
}

#[async_trait]
impl SinkTask for Redacting<Box<dyn SinkTask>> {
    async fn start(&mut self, inner: Arc<dyn SinkContext>) -> Result<(), ConnectorError> {
        let context = Redacting { inner, redactor: self.redactor.clone() };
        self.inner.start(Arc::new(context)).await.map_err(|error| self.redactor.error(error))
    }

    fn keeps_ledger(&self) -> bool {
        self.inner.keeps_ledger()
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        self.inner.open(partitions).await.map_err(|error| self.redactor.error(error))
    }

    fn begin(&self, partition: &TopicPartition) -> Begin {
        self.inner.begin(partition)
    }

    fn passed_transaction(&mut self, partition: &TopicPartition, hw: &Hw) {
        self.inner.passed_transaction(partition, hw);
    }

    fn reads_raw(&self, record: &LogRecord) -> bool {
        self.inner.reads_raw(record)
    }

    fn skipped(&mut self, record: &LogRecord) {
        self.inner.skipped(record);
    }

    fn moved(
        &mut self,
        partition: &TopicPartition,
        from: i64,
        to: i64,
    ) -> Result<(), ConnectorError> {
        self.inner.moved(partition, from, to).map_err(|error| self.redactor.error(error))
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize, ConnectorError> {
        self.inner.put(records).await.map_err(|error| self.redactor.error(error))
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError> {
        self.inner.pre_commit(accepted).await.map_err(|error| self.redactor.error(error))
    }

    fn progress(&self, accepted: &SinkOffsets) -> Option<SinkProgress> {
        self.inner.progress(accepted)
    }

    fn trouble(&self) -> Option<SinkFailure> {
        Some(match self.inner.trouble()? {
            SinkFailure::Stalled(error) => SinkFailure::Stalled(self.redactor.error(error)),
            SinkFailure::Failed(error) => SinkFailure::Failed(self.redactor.error(error)),
        })
    }

    fn needs_reopening(&self) -> bool {
        self.inner.needs_reopening()
    }

    fn set_paused(&mut self, paused: bool) {
        self.inner.set_paused(paused);
    }

    async fn drain(&mut self, partitions: &[TopicPartition]) {
        self.inner.drain(partitions).await;
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        self.inner.close(partitions).await;
    }

    async fn stop(&mut self) {
        self.inner.stop().await;
    }

    fn activity(&self) -> String {
        self.redactor.text(&self.inner.activity())
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts(self.inner.facts())
    }
}

#[async_trait]
impl SinkContext for Redacting<Arc<dyn SinkContext>> {
    fn rewind(&self, partition: &TopicPartition, offset: i64) {
        self.inner.rewind(partition, offset);
    }

    fn request_commit(&self) {
        self.inner.request_commit();
    }

    fn keeps_dead_letters(&self) -> bool {
        self.inner.keeps_dead_letters()
    }

    fn note_attempt(&self, attempt: Attempt, content: AttemptContent) {
        self.inner.note_attempt(self.redactor.attempt(attempt), content);
    }

    async fn first_offset(&self, partition: &TopicPartition) -> Result<i64, ConnectorError> {
        self.inner.first_offset(partition).await
    }

    async fn current_config(&self) -> Option<Config> {
        self.inner.current_config().await
    }

    fn side_topics(&self) -> Option<&dyn SideTopics> {
        self.inner.side_topics()
    }

    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        self.inner.removal_evidence()
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        self.inner.publish(receipts).await
    }

    async fn flush_reports(&self) -> Result<(), ConnectorError> {
        self.inner.flush_reports().await
    }

    async fn topic_id(&self, topic: &str) -> Result<Option<String>, ConnectorError> {
        self.inner.topic_id(topic).await
    }

    fn is_source_running(&self, topic: &str) -> bool {
        self.inner.is_source_running(topic)
    }

    async fn source_barrier(&self, topic: &str) -> Result<Option<SourceBarrier>, ConnectorError> {
        self.inner.source_barrier(topic).await
    }

    async fn table_stamps(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError> {
        self.inner.table_stamps(topic).await
    }

    async fn request_repair(&self, topic: &str, table: &str) -> Result<(), ConnectorError> {
        self.inner.request_repair(topic, table).await
    }

    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>, ConnectorError> {
        self.inner.source_definitions(topic).await
    }

    async fn record_time(
        &self,
        partition: &TopicPartition,
        from: i64,
    ) -> Result<Option<i64>, ConnectorError> {
        self.inner.record_time(partition, from).await
    }

    async fn table_descriptions(
        &self,
        topic: &str,
    ) -> Result<Vec<TableDescription>, ConnectorError> {
        self.inner.table_descriptions(topic).await
    }

    async fn report(
        &self,
        record: &SinkRecord,
        error: ConnectorError,
    ) -> Result<(), ConnectorError> {
        self.inner.report(record, self.redactor.error(error)).await
    }
}

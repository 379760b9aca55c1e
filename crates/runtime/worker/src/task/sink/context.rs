//! The services that a sink can call from any thread: rewinds, early commits, and reports of
//! records that it cannot deliver.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use highwater_connector::definitions::Definitions;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConnectorError, ErrorKind, LogRecord, RebuildEdit,
    RebuildLedger, RebuildStore, Receipt, RemovalEvidence, RestartHistory, SideTopics, SinkContext,
    SinkOffsets, SinkRecord, SourceBarrier, SourceReads, TableDescription, TopicPartition,
};
use highwater_kafka_client::OffsetSpec;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::backlog::OpenBacklog;
use super::offset_tracker::SinkOffsetTracker;
use super::reporter::Reporter;
use crate::config::{ErrorTolerance, Stage, ToleranceDecision, WorkerConfig, or_tolerated};
use crate::plan::SinkPipeline;
use crate::status::NOT_RUNNING;
use crate::storage::{Cluster, OffsetTopics, log_error};
use crate::task::TaskServices;
use crate::task::dead_letters::{Cause, DeadLetters};
use crate::task::schema_topic::table_descriptions;
use crate::telemetry::TaskMetrics;

/// The worker's [`SinkContext`], shared by a sink and its poll loop.
pub(crate) struct WorkerSinkContext {
    pub(crate) connector: String,
    pub(crate) task: u32,
    /// The sink's class name.
    pub(crate) class: &'static str,
    /// Whether the sink follows rebuilds, or keeps its own state in their ledger.
    pub(crate) has_ledger: bool,
    pub(crate) tolerance: ErrorTolerance,
    pub(crate) dead_letters: Option<tokio::sync::Mutex<DeadLetters>>,
    pub(crate) reporter: Reporter,
    pub(crate) cluster: Cluster,
    pub(crate) tracker: Mutex<SinkOffsetTracker>,
    pub(crate) rewinds: Mutex<SinkOffsets>,
    pub(crate) backlog: Mutex<OpenBacklog>,
    pub(crate) commit_asked: AtomicBool,
    /// Ends the task's wait for records when an early commit is requested.
    pub(crate) wake: Notify,
    pub(crate) meter: Arc<TaskMetrics>,
    /// The herder's services, which are set before the task starts.
    pub(crate) services: OnceLock<Weak<TaskServices>>,
    /// The task's plan and the settings that resolve its secrets, which are set before it starts.
    pub(crate) planned: OnceLock<(Arc<SinkPipeline>, WorkerConfig)>,
}

impl WorkerSinkContext {
    pub(crate) fn tracker(&self) -> MutexGuard<'_, SinkOffsetTracker> {
        self.tracker.lock()
    }

    /// Returns and clears the offsets to which the sink has asked to seek since the last call.
    pub(crate) fn take_rewinds(&self) -> SinkOffsets {
        std::mem::take(&mut *self.rewinds.lock())
    }

    /// Returns true if a secret of the task has been replaced since it started.
    pub(super) async fn has_new_secrets(&self) -> bool {
        let used = self.planned.get().map(|(pipeline, _)| &pipeline.config);
        self.current_config().await.is_some_and(|current| used != Some(&current))
    }

    /// Returns true if an early commit was requested since the last call.
    pub(crate) fn take_commit(&self) -> bool {
        self.commit_asked.swap(false, Ordering::AcqRel)
    }

    /// Reads which records already have a pending dead letter, so that this run does not repeat them.
    pub(crate) async fn recall_dead_letters(
        &self,
        offsets: &OffsetTopics,
    ) -> Result<(), ConnectorError> {
        let Some(dead_letters) = &self.dead_letters else { return Ok(()) };
        dead_letters.lock().await.recall(&self.cluster, offsets, &self.connector).await
    }

    /// Skips a record. Logs it and sends it to the dead-letter topic, if so configured.
    ///
    /// # Errors
    /// The dead letter cannot be sent. The committed offset then never passes the record.
    pub(crate) async fn skip(
        &self,
        record: &LogRecord,
        stage: Stage,
        class: &str,
        error: &ConnectorError,
    ) -> Result<(), ConnectorError> {
        self.log(record, stage, error);
        self.meter.record_failures.one();
        self.meter.skipped_by_sink.add(usize::from(stage == Stage::TaskPut));
        self.meter.last_skipped.set(Some(jiff::Timestamp::now().as_millisecond()));
        let Some(dead_letters) = &self.dead_letters else {
            self.meter.skipped.one();
            return Ok(());
        };

        let mut dead_letters = dead_letters.lock().await;
        if dead_letters.has(record) {
            // The earlier letter may be unacknowledged, and a rebalance makes the tracker forget it.
            return self.mark_dead_lettered(dead_letters.settle().await);
        }

        self.meter.skipped.one();
        self.tracker().dead_letter_sent(&record.from, record.offset);
        let connector = self.connector.as_str();
        let task = self.task;
        let cause = Cause { connector, task, stage, class, error };
        let sent = dead_letters.send(record, &cause).await;
        self.count_dead_letter(&sent);
        sent
    }

    /// Returns the services. While the server is stopping this never returns, because the caller would
    /// mistake a default value for a real answer.
    async fn running_services(&self) -> Arc<TaskServices> {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => services,
            None => std::future::pending().await,
        }
    }

    fn count_dead_letter(&self, sent: &Result<(), ConnectorError>) {
        match sent {
            Ok(()) => self.meter.dead_letters.one(),
            Err(_) => self.meter.dead_letter_failures.one(),
        }
    }

    fn log(&self, record: &LogRecord, stage: Stage, error: &ConnectorError) {
        if !self.tolerance.logs {
            return;
        }
        let stage = stage.name();
        let task = self.task;
        if self.tolerance.logs_records {
            let LogRecord { from, offset, timestamp, .. } = record;
            tracing::error!(%error, stage, task, %from, offset, timestamp, "a record was skipped");
        } else {
            tracing::error!(%error, stage, task, "a record was skipped");
        }
    }

    /// Passes new dead-letter acknowledgements to the offset tracker.
    pub(crate) async fn collect(&self) -> Result<(), ConnectorError> {
        let Some(dead_letters) = &self.dead_letters else { return Ok(()) };
        self.mark_dead_lettered(dead_letters.lock().await.collect())
    }

    /// Waits until all dead letters are acknowledged.
    pub(crate) async fn settle(&self) -> Result<(), ConnectorError> {
        let Some(dead_letters) = &self.dead_letters else { return Ok(()) };
        self.mark_dead_lettered(dead_letters.lock().await.settle().await)
    }

    fn mark_dead_lettered(
        &self,
        acknowledged: Result<Vec<(TopicPartition, i64)>, ConnectorError>,
    ) -> Result<(), ConnectorError> {
        let safe = acknowledged.inspect_err(|_| self.meter.dead_letter_failures.one())?;
        let mut tracker = self.tracker();
        for (partition, offset) in safe {
            tracker.dead_letter_acknowledged(&partition, offset);
        }
        Ok(())
    }
}

#[async_trait]
impl SinkContext for WorkerSinkContext {
    fn rewind(&self, partition: &TopicPartition, offset: i64) {
        self.rewinds.lock().insert(partition.clone(), offset);
    }

    fn request_commit(&self) {
        self.commit_asked.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    fn keeps_dead_letters(&self) -> bool {
        self.dead_letters.is_some()
    }

    fn note_attempt(&self, attempt: Attempt, content: AttemptContent) {
        self.meter.attempts.lock().add(attempt, content);
    }

    async fn current_config(&self) -> Option<Config> {
        let (pipeline, worker) = self.planned.get()?;
        Some(pipeline.fresh(worker).await.ok()?.config.clone())
    }

    fn side_topics(&self) -> Option<&dyn SideTopics> {
        Some(&self.cluster)
    }

    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        Some(self)
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        self.reporter.publish(receipts).await
    }

    async fn flush_reports(&self) -> Result<(), ConnectorError> {
        self.settle().await
    }

    async fn record_time(
        &self,
        partition: &TopicPartition,
        from: i64,
    ) -> Result<Option<i64>, ConnectorError> {
        let spec = OffsetSpec::Timestamp(from);
        let found = self.cluster.reader.list_offset(&partition.topic, partition.partition, spec);
        Ok(found.await.map_err(|error| log_error(&error))?.map(|record| record.timestamp))
    }

    async fn first_offset(&self, partition: &TopicPartition) -> Result<i64, ConnectorError> {
        let spec = OffsetSpec::Earliest;
        let found = self.cluster.reader.list_offset(&partition.topic, partition.partition, spec);
        Ok(found.await.map_err(|error| log_error(&error))?.map_or(0, |first| first.offset))
    }

    async fn topic_id(&self, topic: &str) -> Result<Option<String>, ConnectorError> {
        let described = self.cluster.admin.describe_topic(topic).await;
        Ok(described.map_err(|error| log_error(&error))?.map(|topic| topic.id.to_string()))
    }

    fn is_source_running(&self, topic: &str) -> bool {
        let services = self.services.get().and_then(Weak::upgrade);
        services.is_some_and(|services| services.sources.is_source_running(topic))
    }

    async fn source_barrier(&self, topic: &str) -> Result<Option<SourceBarrier>, ConnectorError> {
        self.running_services().await.sources.source_barrier(&self.connector, topic).await
    }

    async fn table_stamps(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError> {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => services.sources.table_stamps(topic).await,
            None => {
                Err(ConnectorError::again(NOT_RUNNING, ErrorKind::Source, "the server is stopping"))
            }
        }
    }

    async fn request_repair(&self, topic: &str, table: &str) -> Result<(), ConnectorError> {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => services.sources.repair_for(&self.connector, topic, table).await,
            None => Ok(()),
        }
    }

    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>, ConnectorError> {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => services.baselines.source_definitions(topic).await,
            None => Ok(None),
        }
    }

    async fn table_descriptions(
        &self,
        topic: &str,
    ) -> Result<Vec<TableDescription>, ConnectorError> {
        if self.topic_id(topic).await?.is_none() {
            return Ok(Vec::new());
        }

        let mut tables = table_descriptions(&self.cluster, topic).await?;
        self.backlog.lock().describe(topic, &mut tables);
        Ok(tables)
    }

    async fn report(
        &self,
        record: &SinkRecord,
        error: ConnectorError,
    ) -> Result<(), ConnectorError> {
        match self.tolerance.judge_report() {
            ToleranceDecision::Skip => {
                self.skip(&record.original, Stage::TaskPut, self.class, &error).await
            }
            ToleranceDecision::Again(_) | ToleranceDecision::Stop => {
                self.meter.record_failures.one();
                Err(or_tolerated(error))
            }
        }
    }
}

#[async_trait]
impl RemovalEvidence for WorkerSinkContext {
    async fn restart_history(&self, trail: &str) -> Result<RestartHistory, ConnectorError> {
        self.running_services().await.evidence.restart_history(&self.connector, trail).await
    }

    async fn has_extra_rows(&self, trail: &str, table: &str) -> Result<bool, ConnectorError> {
        self.running_services().await.evidence.has_extra_rows(&self.connector, trail, table).await
    }

    async fn forget_extra_rows(&self, table: &str) -> Result<(), ConnectorError> {
        self.running_services().await.evidence.forget_extra_rows(&self.connector, table).await
    }

    async fn has_connector(&self, name: &str) -> bool {
        self.running_services().await.evidence.has_connector(name)
    }

    fn rebuild_store(&self) -> Option<&dyn RebuildStore> {
        if self.has_ledger { Some(self) } else { None }
    }
}

#[async_trait]
impl RebuildStore for WorkerSinkContext {
    async fn pipeline_of(&self, trail: &str) -> Option<String> {
        self.running_services().await.sources.trail_owner(trail)
    }

    async fn edit_rebuilds(&self, edit: RebuildEdit<'_>) -> Result<RebuildLedger, ConnectorError> {
        self.running_services().await.evidence.edit_rebuilds(&self.connector, edit).await
    }

    async fn source_reads(&self, trail: &str) -> Result<Option<SourceReads>, ConnectorError> {
        self.running_services().await.sources.source_reads(trail).await
    }

    async fn request_reads(&self, trail: &str, tables: &[String]) -> Result<(), ConnectorError> {
        self.running_services().await.sources.request_reads(&self.connector, trail, tables).await
    }

    async fn whole_row_statements(&self, trail: &str) -> BTreeMap<String, String> {
        let services = self.running_services().await;
        let catalog = services.baselines.catalog(trail).await.unwrap_or_default();
        catalog.old_values.into_iter().filter_map(|it| Some((it.table, it.sql?))).collect()
    }
}

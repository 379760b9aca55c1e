//! The state that all tasks of a worker share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{Answer, Baselines};
use highwater_connector::definitions::Definitions;
use highwater_connector::{
    ConnectorError, Generation, RebuildEdit, RebuildLedger, RestartHistory, SourceBarrier,
    SourceReads,
};
use highwater_kafka_client::{Journal, OutgoingRecord};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::events::EventStore;
use super::fencing::{self, Fences};
use super::fill::SharedFill;
use super::hidden_history::HiddenHistory;
use super::retention_probe::RetentionProbe;
use super::row_needs::UnsuitableRecords;
use crate::config::WorkerConfig;
use crate::distributed::{LocalAssignment, Work};
use crate::status::{FreshnessBook, State, Status};
use crate::storage::{ActiveTopics, Audits, Cluster, OffsetTopics, StatusAuthor, StoredStatuses};
use crate::telemetry::MeterRegistry;

/// Timeout for a write to the status topic. If the write fails, this worker still reports the
/// status from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// A channel that tells a task to stop. `Some(deadline)` means: stop at the end of the current
/// transaction, but no later than `deadline`.
pub(crate) type StopSignal = watch::Receiver<Option<Instant>>;

/// A function that returns true if a data stream may read a topic.
pub(crate) type StreamCheck = dyn Fn(&str) -> bool + Send + Sync;

/// The herder's knowledge of the others that use a source's topics.
#[async_trait]
pub(crate) trait ReaderFacts: Send + Sync {
    /// Returns true if every known reader of the trail applies the default of a new column.
    async fn readers_apply_defaults(&self, topic: &str) -> bool;

    /// Requests a repair of a table for `sink`, unless it has applied the default that the gap record at
    /// `offset` reports. Each record causes one request while the server runs.
    async fn replace_default(&self, sink: &str, topic: &str, offset: i64, table: &str);

    /// Returns the next offset of each sink that is reading the trail on this server.
    fn sink_positions(&self, topic: &str) -> BTreeMap<String, i64>;

    /// Returns the topics that other sources than `connector` have written.
    fn topics_of_other_sources(&self, connector: &str) -> BTreeSet<String>;
}

/// A sink's requests to the source connector that writes its trail.
#[async_trait]
pub(crate) trait SourceRequests: Send + Sync {
    /// Returns the name of the source whose trail is `topic`.
    fn trail_owner(&self, topic: &str) -> Option<String>;

    /// Returns the stored settings of the source that writes `topic`.
    fn source_settings(&self, topic: &str) -> Option<BTreeMap<String, String>>;

    /// Returns false if a source writes `topic`, and is not known to run on any server.
    fn is_source_running(&self, topic: &str) -> bool;

    async fn source_reads(&self, topic: &str) -> Result<Option<SourceReads>, ConnectorError>;

    async fn request_reads(
        &self,
        sink: &str,
        topic: &str,
        tables: &[String],
    ) -> Result<(), ConnectorError>;

    /// Waits for a barrier. Returns `None` if no source writes the trail.
    async fn source_barrier(
        &self,
        sink: &str,
        topic: &str,
    ) -> Result<Option<SourceBarrier>, ConnectorError>;

    /// Reads the stamps of the source's tables. They are empty if it needs none.
    async fn table_stamps(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError>;

    /// Requests a read of a whole table for one sink.
    async fn repair_for(&self, sink: &str, topic: &str, table: &str) -> Result<(), ConnectorError>;
}

/// The herder's side of [`highwater_connector::RemovalEvidence`], for any sink.
#[async_trait]
pub(crate) trait SinkEvidence: Send + Sync {
    async fn restart_history(
        &self,
        sink: &str,
        trail: &str,
    ) -> Result<RestartHistory, ConnectorError>;

    async fn has_extra_rows(
        &self,
        sink: &str,
        trail: &str,
        table: &str,
    ) -> Result<bool, ConnectorError>;

    async fn forget_extra_rows(&self, sink: &str, table: &str) -> Result<(), ConnectorError>;

    fn has_connector(&self, name: &str) -> bool;

    async fn edit_rebuilds(
        &self,
        sink: &str,
        edit: RebuildEdit<'_>,
    ) -> Result<RebuildLedger, ConnectorError>;
}

/// The herder's services for a sink: snapshots to start from, and the source's definitions.
#[async_trait]
pub(crate) trait SinkBaselines: Baselines {
    /// Does what [`Baselines::start`] does for all tables, and starts each after its `unsuitable` records.
    async fn start_after(
        &self,
        topic: &str,
        may_read: bool,
        unsuitable: &UnsuitableRecords,
    ) -> Result<Answer, ConnectorError>;

    /// Returns true if a database source writes the trail, and is set to deliver existing rows.
    async fn offers_rows(&self, topic: &str) -> Result<bool, ConnectorError>;

    /// Returns true if the log may free the trail's confirmed records before their retention time.
    fn follows_readers(&self, topic: &str) -> bool;

    /// Returns the sinks, separated by commas, that receive the source's first snapshot instead of
    /// the trail. The list is empty if the setting was cleared, possibly after such a copy. Returns
    /// `None` if the source lacks the setting, or was started by a recovery.
    fn direct_sink(&self, topic: &str) -> Option<String>;

    /// Returns true if a cut-over has ended this generation, so that the next one misses no change.
    fn was_handed_over(&self, generation: Generation) -> bool;

    /// Returns the captured tables, once the source has listed them.
    async fn captured_tables(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeSet<String>>, ConnectorError>;

    /// Requests baselines until a sink has read a complete snapshot of every table.
    async fn complete_fill(&self, topic: &str, fill: &SharedFill) -> Result<(), ConnectorError>;

    /// Returns the part of the trail that a new sink must not read.
    async fn hidden_history(&self, topic: &str) -> Result<HiddenHistory, ConnectorError>;

    /// Reads the definitions of the tables of the source connector that writes the trail.
    async fn source_definitions(&self, topic: &str) -> Result<Option<Definitions>, ConnectorError>;
}

/// The herder's services for tasks.
pub(crate) struct TaskServices {
    pub(crate) baselines: Arc<dyn SinkBaselines>,
    pub(crate) evidence: Arc<dyn SinkEvidence>,
    pub(crate) readers: Arc<dyn ReaderFacts>,
    pub(crate) sources: Arc<dyn SourceRequests>,
}

/// The clients and state that all runners of a worker share.
pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) offsets: OffsetTopics,
    pub(crate) journal: Journal,
    pub(crate) active_topics: Arc<ActiveTopics>,
    pub(crate) audits: Audits,
    pub(crate) events: Arc<EventStore>,
    /// The worker's settings.
    pub(crate) worker: WorkerConfig,
    pub(crate) retention_probe: RetentionProbe,
    /// The services, which are created after this state and before any task.
    pub(crate) services: OnceLock<Weak<TaskServices>>,
    pub(crate) stream_check: OnceLock<Weak<StreamCheck>>,
    pub(crate) fences: Fences,
    /// The consumer groups for which [`Self::remove_dead_members`] has already run.
    pub(crate) cleared_groups: tokio::sync::Mutex<BTreeSet<String>>,
    /// The connectors that existed when the offsets topic was recreated at this start.
    pub(crate) lost_offsets: Vec<String>,
    pub(crate) meters: MeterRegistry,
    pub(crate) freshness: parking_lot::Mutex<FreshnessBook>,
    /// The unfinished copies of sinks, by consumer group and trail. They outlive their tasks.
    pub(crate) fills: parking_lot::Mutex<BTreeMap<(String, String), SharedFill>>,
    /// Whether the embedded log is short of space, or was recently.
    pub(crate) is_log_crowded: AtomicBool,

    /// This worker's current assignment.
    pub(crate) assignment: watch::Sender<LocalAssignment>,
    /// The statuses of all connectors and tasks, from the status topic.
    pub(crate) statuses: watch::Sender<StoredStatuses>,
}

impl Shared {
    /// Returns this worker's current assignment.
    pub(crate) fn assignment(&self) -> watch::Ref<'_, LocalAssignment> {
        self.assignment.borrow()
    }

    /// Returns true if this worker is the leader or standalone, and may therefore change
    /// configurations.
    pub(crate) fn leads(&self) -> bool {
        self.assignment().leads()
    }

    /// Removes stale members, left by a crash of this server, from a sink's consumer group. They
    /// would delay the sink until their sessions time out.
    ///
    /// Does nothing if several workers share the connectors, because the members may then belong to
    /// another live worker.
    pub(crate) async fn remove_dead_members(&self, group: &str) {
        let mut cleared = self.cleared_groups.lock().await;
        if self.worker.sharing.is_none()
            && cleared.insert(group.to_owned())
            && let Err(error) = self.cluster.admin.remove_own_members(group).await
        {
            tracing::warn!(%error, group, "earlier members stay in the group until their sessions expire");
        }
    }

    /// Waits until a source's previous tasks are fenced.
    pub(crate) async fn pass_fence(self: &Arc<Self>, name: &str) -> Result<(), ConnectorError> {
        let shared = Arc::clone(self);
        let connector = name.to_owned();
        // Spawned so that it completes even if the caller is cancelled. Otherwise one fencing's
        // record could let tasks start that an overlapping fencing then cuts off.
        let passing = async move {
            shared.fences.pass(&connector, &shared.cluster.admin, &shared.journal).await
        };
        let passed = tokio::spawn(passing.in_current_span()).await;
        passed.unwrap_or_else(|_| Err(fencing::not_fenced(name)))
    }

    /// Writes the status of a connector or task to the status topic. UNASSIGNED is not written if
    /// another worker has reported a status in a later group generation.
    pub(crate) async fn publish_status(&self, work: Work, status: &Status, version: Option<&str>) {
        let WorkerConfig { worker_id, status_topic, .. } = &self.worker;
        let generation = self.assignment.borrow().generation();
        let has_newer_owner = self.statuses.borrow().get(&work).is_some_and(|stored| {
            stored.worker_id != *worker_id && stored.generation > i64::from(generation)
        });
        if status.state == State::Unassigned && has_newer_owner {
            return;
        }
        let author = StatusAuthor { worker_id, generation };
        let record = work.status_record(status_topic, status, author, version);
        self.write_statuses(vec![record]).await;
    }

    /// Writes status records with a timeout, and only logs a failure.
    pub(crate) async fn write_statuses(&self, records: Vec<OutgoingRecord>) {
        let written = tokio::time::timeout(STATUS_TIMEOUT, self.journal.write(records)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!("the status could not be written to the log");
        }
    }
}

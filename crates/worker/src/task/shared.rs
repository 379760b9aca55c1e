//! The state that all tasks of a worker share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::ConnectorError;
use highwater_kafka::{Journal, OutgoingRecord};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::fencing::{self, Fences};
use super::retention_probe::RetentionProbe;
use crate::config::WorkerConfig;
use crate::distributed::{LocalAssignment, Work};
use crate::status::{State, Status};
use crate::storage::{ActiveTopics, Book, Cluster, OffsetTopics, Speaker};
use crate::telemetry::MeterRegistry;

/// How long a status may take to be written; it can be read from the worker all the same.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// `Some` once the task shall stop: at the end of a transaction, or at this time.
pub(crate) type StopSignal = watch::Receiver<Option<Instant>>;

/// What all runners of a worker share.
pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) offsets: OffsetTopics,
    pub(crate) journal: Journal,
    pub(crate) active_topics: Arc<ActiveTopics>,
    /// The worker's settings.
    pub(crate) worker: WorkerConfig,
    pub(crate) retention_probe: RetentionProbe,
    pub(crate) fences: Fences,
    /// The groups in which [`Self::remove_dead_members`] has run.
    pub(crate) cleared_groups: tokio::sync::Mutex<BTreeSet<String>>,
    /// The topic of offsets was made anew at this start, beside connectors that were there.
    pub(crate) lost_offsets: bool,
    pub(crate) meters: MeterRegistry,

    /// What of the work is this worker's.
    pub(crate) assignment: watch::Sender<LocalAssignment>,
    /// How all parts stand, as the log says.
    pub(crate) statuses: watch::Sender<Book>,
}

impl Shared {
    /// Removes the members that a crash of this server left in a sink's group, which would delay
    /// the sink for a whole session. With several servers they may be alive, so they stay.
    pub(crate) async fn remove_dead_members(&self, group: &str) {
        let mut cleared = self.cleared_groups.lock().await;
        if self.worker.sharing.is_none()
            && cleared.insert(group.to_owned())
            && let Err(error) = self.cluster.admin.remove_own_members(group).await
        {
            tracing::warn!(%error, group, "earlier members stay in the group until their sessions expire");
        }
    }

    /// Fences who ran the tasks of a source before.
    pub(crate) async fn pass_fence(self: &Arc<Self>, name: &str) -> Result<(), ConnectorError> {
        let (shared, connector) = (Arc::clone(self), name.to_owned());
        // Seen to its end though nobody waits for it any more: what is said of one fence while the next is
        // begun lets tasks start that the next cuts off.
        let passing = async move {
            shared.fences.pass(&connector, &shared.cluster.admin, &shared.journal).await
        };
        let passed = tokio::spawn(passing.in_current_span()).await;
        passed.unwrap_or_else(|_| Err(fencing::not_fenced(name)))
    }

    /// Says in the log how a part stands. That nobody runs it is not said over the word of another
    /// worker that has it since.
    pub(crate) async fn say(&self, part: Work, status: &Status, version: Option<&str>) {
        let WorkerConfig { worker_id, status_topic, .. } = &self.worker;
        let generation = self.assignment.borrow().generation();
        let is_others = self.statuses.borrow().get(&part).is_some_and(|said| {
            said.worker_id != *worker_id && said.generation > i64::from(generation)
        });
        if status.state == State::Unassigned && is_others {
            return;
        }
        let speaker = Speaker { worker_id, generation };
        let record = part.status_record(status_topic, status, speaker, version);
        self.write_statuses(vec![record]).await;
    }

    /// Writes records of the status topic, within a bound.
    pub(crate) async fn write_statuses(&self, records: Vec<OutgoingRecord>) {
        let written = tokio::time::timeout(STATUS_TIMEOUT, self.journal.write(records)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!("the status could not be written to the log");
        }
    }
}

//! The herder, which coordinates the connectors on this worker.
//!
//! [`Herder`] only connects, starts and stops its parts. Each part owns its locks and caches, and holds
//! references to the parts that it calls. No part refers back to a caller.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `state`, `restore` | configurations, plans, statuses and runners; reading them at startup |
//! | `group` | membership in the worker group |
//! | `changes`, `validation`, `reconciler` | changes to connectors; their checks; connector files |
//! | `offsets`, `moves` | reading and editing offsets; previewed moves and their history |
//! | `sources`, `actions`, `barrier` | queries of a source; its operator actions; waiting for it |
//! | `dead_letters`, `sink_inputs` | a sink's rejected records; what it reads |
//! | `services` | the requests of running tasks |
//! | `health` | `GET /health` |
//!
//! This module may import from every module except `rest` and `doctor`.

mod actions;
mod barrier;
mod changes;
mod dead_letters;
mod error;
mod group;
mod health;
mod moves;
mod offsets;
mod reconciler;
mod restore;
mod services;
pub(crate) mod sink_inputs;
mod sources;
mod state;
#[cfg(test)]
mod test_support;
mod validation;

pub(crate) use barrier::{BarrierState, TrailEnd, answer_barriers};
pub(crate) use changes::Put;
pub(crate) use dead_letters::{LetterOutcome, Resolution};
pub(crate) use error::{Refusal, ResourceKind};
pub(crate) use health::Health;
pub(crate) use moves::{Approval, MoveRequest};
pub(crate) use offsets::{OffsetChangeOptions, WantedOffset};
pub(crate) use reconciler::Reconciler;
pub(crate) use services::{BaselineFinder, FilteredBaselines};
pub(crate) use sources::CheckOccasion;
pub use state::TaskHolds;
pub(crate) use validation::{reselection_warning, rule_problem};

use std::sync::Arc;
use std::time::Duration;

use highwater_kafka_client::KafkaError;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::actions::Actions;
use self::barrier::BarrierWaiter;
use self::changes::{ConfigEditor, ConnectorRemover, Leftovers, Lifecycle, keep_counting_slots};
use self::dead_letters::{DeadLetterResolver, keep_counting_letters};
use self::group::GroupMembership;
use self::health::HealthCheck;
use self::moves::{MoveLog, Mover};
use self::offsets::{OffsetEditor, OffsetReader, SinkOffsetEditor};
use self::reconciler::Folder;
use self::restore::restore;
use self::services::{EvidenceStore, ReaderSurvey, SourceRequester};
use self::sink_inputs::SinkInspector;
use self::sources::SourceClient;
use self::state::{
    ConfigLog, ConnectorRegistry, GroupWork, Peers, Runners, StatusLog, StatusView, Supervisor,
    WorkerState, apply_queued_effects, follow_topic, repair_on_assignment,
};
use self::validation::{EditPlanner, SinkChecks, Validator};
use crate::config::WorkerConfig;
use crate::plugins::Plugins;
use crate::task::{Shared, TaskServices};

/// Delay between attempts to reach the log at startup.
const START_RETRY: Duration = Duration::from_millis(200);

/// The parts that hold the desired state of all connectors, and run this worker's share of them.
pub(crate) struct Herder {
    pub(crate) config: WorkerConfig,
    pub(crate) cluster_id: String,
    pub(crate) shared: Arc<Shared>,
    pub(crate) registry: Arc<ConnectorRegistry>,
    pub(crate) runners: Arc<Runners>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) work: Arc<GroupWork>,
    supervisor: Arc<Supervisor>,
    pub(crate) config_log: Arc<ConfigLog>,
    pub(crate) status_log: Arc<StatusLog>,
    pub(crate) statuses: Arc<StatusView>,
    pub(crate) folder: Arc<Folder>,
    pub(crate) offsets: Arc<OffsetReader>,
    pub(crate) sources: Arc<SourceClient>,
    pub(crate) sink_checks: Arc<SinkChecks>,
    pub(crate) validator: Arc<Validator>,
    pub(crate) edit_planner: Arc<EditPlanner>,
    pub(crate) evidence: Arc<EvidenceStore>,
    pub(crate) leftovers: Arc<Leftovers>,
    pub(crate) config_editor: Arc<ConfigEditor>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) remover: Arc<ConnectorRemover>,
    pub(crate) move_log: Arc<MoveLog>,
    pub(crate) sink_offsets: Arc<SinkOffsetEditor>,
    pub(crate) offset_editor: Arc<OffsetEditor>,
    pub(crate) mover: Arc<Mover>,
    pub(crate) actions: Arc<Actions>,
    pub(crate) dead_letters: Arc<DeadLetterResolver>,
    pub(crate) barriers: Arc<BarrierWaiter>,
    pub(crate) baselines: Arc<BaselineFinder>,
    pub(crate) source_requests: Arc<SourceRequester>,
    pub(crate) sink_inspector: Arc<SinkInspector>,
    pub(crate) group: Arc<GroupMembership>,
    pub(crate) health: Arc<HealthCheck>,
    /// Tasks have only a weak reference to these, because the services refer to the tasks' runners.
    services: Arc<TaskServices>,
    background: Mutex<Vec<AbortHandle>>,
}

impl Herder {
    /// Restores the state from the log and, on a standalone worker, starts the connectors. Retries
    /// until the start timeout while the log is unreachable.
    pub(crate) async fn start(
        config: WorkerConfig,
        plugins: Plugins,
        holds: TaskHolds,
    ) -> Result<Arc<Self>, KafkaError> {
        let deadline = Instant::now() + config.start_timeout;
        let mut lost_offsets = Vec::new();
        loop {
            match Self::try_start(&config, &plugins, &holds, &mut lost_offsets).await {
                Ok(herder) => return Ok(herder),
                Err(error) if Instant::now() + START_RETRY >= deadline => return Err(error),
                Err(error) => tracing::warn!(%error, "the log is not available yet"),
            }
            tokio::time::sleep(START_RETRY).await;
        }
    }

    async fn try_start(
        config: &WorkerConfig,
        plugins: &Plugins,
        holds: &TaskHolds,
        lost_offsets: &mut Vec<String>,
    ) -> Result<Arc<Self>, KafkaError> {
        let state = restore(config, plugins, holds.clone(), lost_offsets).await?;
        let herder = Arc::new(Self::assemble(state));
        herder.shared.services.get_or_init(|| Arc::downgrade(&herder.services));
        herder.work.update_wanted();
        if herder.shared.leads() {
            herder.config_log.repair_as_leader().await?;
        }
        herder.supervisor.update_all_runners();
        herder.start_background_work();
        Ok(herder)
    }

    /// Connects the operations to the state and to each other. Starts nothing.
    fn assemble(state: WorkerState) -> Self {
        let folder = Arc::new(Folder::new(&state));
        let offsets = Arc::new(OffsetReader::new(&state));
        let sources = Arc::new(SourceClient::new(&state, &offsets));
        let sink_checks = Arc::new(SinkChecks::new(&state, &sources));
        let validator = Arc::new(Validator::new(&state, &sink_checks));
        let edit_planner =
            Arc::new(EditPlanner::new(&state, &folder, &sources, &sink_checks, &validator));
        let evidence = Arc::new(EvidenceStore::new(&state));
        let leftovers = Arc::new(Leftovers::new(&state));
        let config_editor = Arc::new(ConfigEditor::new(&state, &validator, &evidence));
        let lifecycle = Arc::new(Lifecycle::new(&state));
        let remover = Arc::new(ConnectorRemover::new(&state, &offsets, &leftovers, &lifecycle));
        let move_log = Arc::new(MoveLog::new(&state));
        let sink_offsets = Arc::new(SinkOffsetEditor::new(&state, &move_log));
        let offset_editor = Arc::new(OffsetEditor::new(&state, &offsets, &move_log, &sink_offsets));
        let mover =
            Arc::new(Mover::new(&state, &offsets, &lifecycle, &sink_offsets, &offset_editor));
        let actions = Arc::new(Actions::new(
            &state,
            &offsets,
            &sources,
            &leftovers,
            &lifecycle,
            &offset_editor,
        ));
        let dead_letters = Arc::new(DeadLetterResolver::new(&state, &sources, &actions));
        let barriers = Arc::new(BarrierWaiter::new(&state));
        let baselines = Arc::new(BaselineFinder::new(&state, &sources));
        let source_requests = Arc::new(SourceRequester::new(&state, &sources, &barriers));
        let sink_inspector = Arc::new(SinkInspector::new(&state, &sources));
        let group = Arc::new(GroupMembership::new(&state));
        let health = Arc::new(HealthCheck::new(&state));
        let services = Arc::new(TaskServices {
            baselines: Arc::<BaselineFinder>::clone(&baselines),
            evidence: Arc::<EvidenceStore>::clone(&evidence),
            readers: Arc::new(ReaderSurvey::new(&state, &baselines)),
            sources: Arc::<SourceRequester>::clone(&source_requests),
        });

        Self {
            config: state.shared.worker.clone(),
            cluster_id: state.cluster_id,
            shared: state.shared,
            registry: state.registry,
            runners: state.runners,
            peers: state.peers,
            work: state.work,
            supervisor: state.supervisor,
            config_log: state.config_log,
            status_log: state.status_log,
            statuses: state.statuses,
            folder,
            offsets,
            sources,
            sink_checks,
            validator,
            edit_planner,
            evidence,
            leftovers,
            config_editor,
            lifecycle,
            remover,
            move_log,
            sink_offsets,
            offset_editor,
            mover,
            actions,
            dead_letters,
            barriers,
            baselines,
            source_requests,
            sink_inspector,
            group,
            health,
            services,
            background: Mutex::default(),
        }
    }

    fn start_background_work(&self) {
        let config_log = Arc::downgrade(&self.config_log);
        self.until_shutdown(follow_topic(config_log.clone()));
        self.until_shutdown(follow_topic(Arc::downgrade(&self.status_log)));
        self.until_shutdown(keep_counting_slots(Arc::downgrade(&self.leftovers)));
        self.until_shutdown(repair_on_assignment(
            config_log.clone(),
            self.shared.assignment.subscribe(),
        ));
        self.until_shutdown(apply_queued_effects(config_log, self.registry.subscribe()));
        self.until_shutdown(keep_counting_letters(Arc::downgrade(&self.dead_letters)));
    }

    /// Runs background work, which the shutdown aborts.
    pub(crate) fn until_shutdown(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.background.lock().push(tokio::spawn(work).abort_handle());
    }

    /// Drains and stops all tasks, then leaves the group.
    pub(crate) async fn shutdown(&self) {
        let _change_lock = self.config_log.pause_changes().await;
        // Stop taking part in rebalances first, so that no new work is assigned.
        let member = self.group.stop_rebalancing().await;
        self.background.lock().drain(..).for_each(|task| task.abort());
        self.runners.end_all().await;
        if let Some(member) = member {
            member.leave().await;
        }
        // The log shuts down next, and open clients would log errors about it.
        self.shared.journal.close().await;
        self.shared.active_topics.close().await;
    }

    /// Replaces the set of connectors whose tasks must not run yet.
    pub(crate) async fn hold(&self, holds: TaskHolds) -> Result<(), KafkaError> {
        // A released connector must not start with the plan of its previous configuration.
        self.config_log.catch_up().await?;

        self.supervisor.replace_holds(&holds);
        Ok(())
    }
}

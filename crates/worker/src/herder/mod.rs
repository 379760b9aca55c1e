//! Applies operators' changes, follows the state topics, takes part in the group, and keeps a runner
//! for each connector on this worker. Uses every folder except `rest` and `doctor`.

mod actions;
mod connector_changes;
mod connector_runner;
mod error;
mod group;
pub(crate) mod health;
mod moves;
mod offset_changes;
mod reconciler;
mod restore;
mod runners;
mod sink_offsets;
mod source_check;
mod state_listener;
mod transform_check;
mod validation;

pub(crate) use connector_changes::Put;
pub(crate) use error::{Refusal, Thing};
pub(crate) use health::Health;
pub(crate) use moves::{Approval, MoveRequest};
pub(crate) use offset_changes::{Terms, Wanted};
pub(crate) use reconciler::Reconciler;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind, Problem};
use highwater_kafka::{KafkaError, OutgoingRecord};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::config::{WorkerConfig, keys};
use crate::distributed::{LocalAssignment, Portion, Work};
use crate::plan::{Division, PlanCache, Planned, task_plan};
use crate::plugins::{Plugin, Plugins, Properties, listed};
use crate::status::{ConnectorStatus, RemoteStatus, Seen, Status, StoredStatus};
use crate::storage::{ConfigState, Effect, Replay, TargetState, status_store};
use crate::task::Shared;
use connector_runner::ConnectorWish;
use group::{Joined, Round};
use health::LogProbe;
use reconciler::Folder;
use runners::Runners;

/// How long between attempts to reach the log at start.
const START_RETRY: Duration = Duration::from_millis(200);

/// Holds the wanted state of all connectors and runs this worker's share of them.
pub(crate) struct Herder {
    pub(crate) config: WorkerConfig,
    pub(crate) plugins: Plugins,
    pub(crate) cluster_id: String,
    pub(crate) shared: Arc<Shared>,
    configs: watch::Sender<ConfigState>,
    pub(crate) plans: PlanCache,
    /// All work that there is, for the leader of a group to share out.
    wanted: watch::Sender<BTreeSet<Work>>,
    /// What the group was when this worker shared out last.
    pub(crate) round: watch::Sender<Round>,
    joined: tokio::sync::Mutex<Option<Joined>>,
    pub(crate) runners: Runners,
    /// The folder of connector files.
    pub(crate) folder: Folder,
    /// One change at a time, as with Kafka Connect's herder.
    turn: tokio::sync::Mutex<()>,
    config_tail: tokio::sync::Mutex<Replay>,
    /// What was read of configurations and is still to be done, in this order.
    pending_effects: Mutex<VecDeque<Effect>>,
    /// Who does it: one at a time, while others read on.
    acting: tokio::sync::Mutex<()>,
    status_tail: tokio::sync::Mutex<Replay>,
    followers: Mutex<Vec<AbortHandle>>,
    probe: LogProbe,
}

/// What the log says of a connector at one time.
struct Given {
    properties: Properties,
    revision: u64,
    tasks: Vec<Properties>,
}

impl Herder {
    /// Restores everything from the log and, where it shares its work with nobody, starts what shall
    /// run; tries again while the log cannot be reached, within the start time-out.
    pub(crate) async fn start(
        config: WorkerConfig,
        plugins: Plugins,
    ) -> Result<Arc<Self>, KafkaError> {
        let deadline = Instant::now() + config.start_timeout;
        loop {
            match Self::try_start(&config, &plugins).await {
                Ok(herder) => return Ok(herder),
                Err(error) if Instant::now() + START_RETRY >= deadline => return Err(error),
                Err(error) => tracing::warn!(%error, "the log is not available yet"),
            }
            tokio::time::sleep(START_RETRY).await;
        }
    }

    async fn try_start(config: &WorkerConfig, plugins: &Plugins) -> Result<Arc<Self>, KafkaError> {
        let herder = Arc::new(restore::restore(config, plugins).await?);
        herder.update_wanted();
        if herder.leads() {
            herder.lead().await?;
        }
        herder.tell_all();
        herder.follow();
        Ok(herder)
    }

    /// All configurations as they are now.
    pub(crate) fn configs(&self) -> watch::Ref<'_, ConfigState> {
        self.configs.borrow()
    }

    /// Names of all connectors.
    pub(crate) fn names(&self) -> Vec<String> {
        self.configs().names().map(str::to_owned).collect()
    }

    /// What of the work is this worker's.
    pub(crate) fn assignment(&self) -> watch::Ref<'_, LocalAssignment> {
        self.shared.assignment.borrow()
    }

    /// Whether it alone changes what operators want.
    pub(crate) fn leads(&self) -> bool {
        self.assignment().leads()
    }

    /// A connector's properties.
    ///
    /// # Errors
    /// Not found.
    pub(crate) fn properties(&self, name: &str) -> Result<Properties, Refusal> {
        let properties = self.configs().properties(name).cloned();
        properties.ok_or_else(|| Refusal::NotFound(format!("Connector {name} not found")))
    }

    /// The plugin of a configuration, when this worker has it.
    pub(crate) fn plugin(&self, properties: &Properties) -> Option<&Plugin> {
        let class = properties.get(keys::CLASS)?;
        self.plugins.find(class)
    }

    /// What follows from a connector's configuration as it is stored.
    pub(crate) fn plan(&self, name: &str) -> Planned {
        self.plans.get(name)
    }

    /// What follows from a configuration, whether it is stored or not, with the tasks that are
    /// `stored`, if any are.
    pub(crate) async fn planned(
        &self,
        name: &str,
        properties: &Properties,
        stored: &[Properties],
    ) -> Planned {
        task_plan::within_time(name, properties, stored, &self.plugins, &self.config).await
    }

    /// What follows from a connector's configuration as the log says it. How the leader has divided its
    /// work counts for all.
    pub(crate) async fn replan(&self, name: &str) {
        let Some(given) = self.given(name) else { return };
        if !self.plans.fits(name, given.revision, &given.tasks) {
            self.plan_given(name, given).await;
        }
    }

    /// The same, whether there is a plan already or not: the one that there is counts until then.
    pub(crate) async fn plan_anew(&self, name: &str) {
        if let Some(given) = self.given(name) {
            self.plan_given(name, given).await;
        }
    }

    fn given(&self, name: &str) -> Option<Given> {
        let configs = self.configs();
        let properties = configs.properties(name)?.clone();
        let tasks = configs.tasks(name).committed().unwrap_or_default();
        let tasks = tasks.into_iter().cloned().collect();
        Some(Given { properties, revision: configs.revision(name), tasks })
    }

    async fn plan_given(&self, name: &str, given: Given) {
        let Given { properties, revision, tasks } = given;
        let own = self.planned(name, &properties, &[]).await;
        let differs = own.as_ref().is_ok_and(|plan| plan.stored != tasks) && !tasks.is_empty();
        let (planned, division) = if differs && !self.leads() {
            (self.planned(name, &properties, &tasks).await, Division::Stored)
        } else {
            (own, Division::Own)
        };
        // Kept until it is set: whoever deletes it next removes its plan.
        let configs = self.configs();
        // Else whoever changed or deleted it meanwhile has seen to its plan.
        if configs.revision(name) == revision {
            self.plans.set(name, revision, planned, division);
        }
    }

    /// What a connector is doing, as far as this worker knows.
    ///
    /// # Errors
    /// Not found.
    pub(crate) fn status(&self, name: &str) -> Result<ConnectorStatus, Refusal> {
        let whole = Work::Connector(name.to_owned());
        let (own, assignment) = self.runners.statuses(name);
        let book = self.shared.statuses.borrow();
        let remote = |said: &StoredStatus| {
            // Its own word of before, on what is not its any more.
            if said.worker_id == self.shared.worker.worker_id {
                return Seen::Here(Status::let_go().into());
            }
            let worker = assignment.whereabouts(&said.worker_id);
            Seen::Remote(RemoteStatus { said: said.clone(), worker })
        };
        let others = status_store::of_connector(&book, name)
            .filter(|(id, _)| !assignment.has(&Work::Task(name.to_owned(), *id)));
        let mut tasks: BTreeMap<u32, Seen> = others.map(|(id, said)| (id, remote(said))).collect();
        let (own, own_tasks) = own.unzip();
        let here = own.filter(|_| assignment.has(&whole)).map(|own| Seen::Here(own.into()));
        let connector = here.or_else(|| book.get(&whole).map(remote));
        // One that no worker was given yet exists all the same.
        let exists = self.configs().properties(name).is_some();
        let nobodys = || exists.then(|| Seen::Here(Status::unassigned().into()));
        let connector = connector.or_else(nobodys);
        let own_tasks = own_tasks.into_iter().flatten();
        tasks.extend(own_tasks.map(|(id, status)| (id, Seen::Here(status.into()))));
        match connector {
            Some(connector) => Ok(ConnectorStatus { connector, tasks }),
            None => Err(Refusal::NotFound(format!("No status found for connector {name}"))),
        }
    }

    /// Drains all tasks and ends them.
    pub(crate) async fn shutdown(&self) {
        let _turn = self.turn.lock().await;
        // First of all: nothing is given to it any more.
        let member = self.leave_off().await;
        self.followers.lock().drain(..).for_each(|follower| follower.abort());
        self.runners.end_all().await;
        if let Some(member) = member {
            member.leave().await;
        }
        // The log ends next, and its client would complain that it is gone.
        self.shared.journal.close().await;
        self.shared.active_topics.close().await;
    }

    /// Waits for its turn to change something.
    ///
    /// # Errors
    /// It is another worker that makes changes, since it waited.
    pub(crate) async fn turn(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, Refusal> {
        let turn = self.turn.lock().await;
        if self.leads() { Ok(turn) } else { Err(Refusal::rebalancing()) }
    }

    /// Whether any worker may run a task of a connector.
    pub(crate) fn has_tasks_of(&self, name: &str) -> bool {
        self.runners.has_tasks_of(name) || self.round.borrow().has_tasks_of(name)
    }

    /// Writes records of the configs topic; on return what they say is done.
    pub(crate) async fn write(&self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        self.shared.journal.write(records).await?;
        self.read_configs().await
    }

    /// Tells all runners what is wanted.
    pub(crate) fn tell_all(&self) {
        self.names().iter().for_each(|name| self.tell(name));
    }

    /// Tells a connector's runner what is wanted.
    pub(crate) fn tell(&self, name: &str) {
        self.runners.steer(name, |portion| self.wish(name, portion));
    }

    fn wish(&self, name: &str, portion: Portion) -> ConnectorWish {
        match (self.configs().target(name), self.plan(name)) {
            (TargetState::Stopped, plan) => ConnectorWish::Stop(plan.ok(), portion),
            (TargetState::Started, Ok(plan)) => ConnectorWish::Run(plan, portion),
            (TargetState::Paused, Ok(plan)) => ConnectorWish::Pause(plan, portion),
            (_, Err(problems)) => ConnectorWish::Refuse(unplannable(name, &problems), portion),
        }
    }
}

fn unplannable(name: &str, problems: &[Problem]) -> ConnectorError {
    let name = highwater_connector::text::shell_word(name);
    ConnectorError::stop(
        "CONFIG_INVALID",
        ErrorKind::Configuration,
        format!("the stored configuration is invalid: {}", listed(problems)),
        format!(
            "highwater connector update {name} --file FILE with a valid configuration, or highwater connector \
             patch {name} --unset KEY to remove a key"
        ),
    )
}

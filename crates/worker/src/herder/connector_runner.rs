//! Keeps one connector in its target state: maintains a runner for each planned task, and the
//! connector's own status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::ConnectorError;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::Instrument as _;

use crate::distributed::{Portion, Work};
use crate::plan::{Plan, TaskPlan};
use crate::status::{State, Status};
use crate::task::{Shared, TaskCommand, TaskHandle, failed, runner};
use crate::telemetry::counters;

/// Delay before a failed fencing attempt is retried.
const FENCE_PAUSE: Duration = Duration::from_secs(1);

/// Activity text of a connector that this worker no longer runs.
const LEFT: &str = "Shut down by its worker";

/// The desired state of a connector. `Portion` selects the tasks and connector instance that are
/// assigned to this worker.
#[derive(Clone)]
pub(crate) enum ConnectorCommand {
    /// Run the tasks.
    Run(Arc<Plan>, Portion),
    /// Drain the tasks and keep them paused.
    Pause(Arc<Plan>, Portion),
    /// Drain and remove the tasks.
    Stop(Option<Arc<Plan>>, Portion),
    /// Fail the connector, because its configuration has this error.
    Refuse(ConnectorError, Portion),
    /// Run no task, for this reason.
    Wait(String, Portion),
    /// Drain the tasks and exit the runner.
    Leave,
    /// Drain the tasks, delete all statuses and exit the runner.
    Vanish,
}

/// The parts of a connector that currently run on this worker.
#[derive(Clone, Default)]
pub(crate) struct Here {
    connector: bool,
    /// The task handles by task ID.
    tasks: BTreeMap<u32, TaskHandle>,
}

impl Here {
    /// Returns true if `portion` assigns to this worker every task and connector instance that is
    /// running here.
    pub(crate) fn is_within(&self, portion: &Portion) -> bool {
        let tasks = self.tasks.keys().all(|id| portion.has_task(*id));
        tasks && (!self.connector || portion.has_connector())
    }

    /// Returns true if any task is on this worker.
    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }
}

/// The worker's handle to a connector's runner.
pub(crate) struct Handle {
    wish: watch::Sender<ConnectorCommand>,
    status: watch::Receiver<Status>,
    here: watch::Receiver<Here>,
    ended: JoinHandle<()>,
}

impl Handle {
    /// Spawns the runner of connector `name`. It starts after `predecessor` has exited.
    pub(crate) fn spawn(
        name: &str,
        wish: ConnectorCommand,
        shared: Arc<Shared>,
        predecessor: Option<JoinHandle<()>>,
    ) -> Self {
        let (wish, wishes) = watch::channel(wish);
        let (status, shown) = watch::channel(Status::unassigned());
        let (seen, here) = watch::channel(Here::default());
        let runner = ConnectorRunner {
            name: name.to_owned(),
            version: None,
            warnings: Vec::new(),
            wishes,
            status,
            here: seen,
            tasks: BTreeMap::new(),
            portion: Portion::none(),
            shared,
        };
        let span = tracing::error_span!("connector", connector = name);
        let life = async move {
            if let Some(predecessor) = predecessor {
                // Any panic of the predecessor has already been logged.
                drop(predecessor.await);
            }
            runner.run().await;
        };
        let ended = tokio::spawn(life.instrument(span));
        Self { wish, status: shown, here, ended }
    }

    /// Sets the connector's desired state.
    pub(crate) fn send(&self, wish: ConnectorCommand) {
        self.wish.send_replace(wish);
    }

    /// Restarts the local tasks that `which` selects. Returns true if there were any.
    pub(crate) fn restart(&self, which: impl Fn(u32, &Status) -> bool) -> bool {
        let here = self.here.borrow();
        let tasks = here.tasks.iter().filter(|(id, line)| which(**id, &line.status()));
        tasks.map(|(_, line)| line.repeat()).count() > 0
    }

    /// Returns the status of the connector instance.
    pub(crate) fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Returns the statuses of the local tasks.
    pub(crate) fn tasks(&self) -> BTreeMap<u32, Status> {
        self.here.borrow().tasks.iter().map(|(id, line)| (*id, line.status())).collect()
    }

    /// Returns a channel that reports which of the connector's tasks and instance run on this
    /// worker.
    pub(crate) fn watch_here(&self) -> watch::Receiver<Here> {
        self.here.clone()
    }

    /// Subscribes to the status of the connector instance.
    pub(crate) fn watch(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Sends the final state, `Leave` or `Vanish`, and returns the runner's join handle.
    pub(crate) fn end(self, wish: ConnectorCommand) -> JoinHandle<()> {
        self.send(wish);
        self.ended
    }
}

/// A local task with its runner and current plan.
struct Kept {
    line: TaskHandle,
    plan: TaskPlan,
    paused: bool,
    ended: JoinHandle<()>,
}

impl Kept {
    /// Sends the plan and the pause flag to the task, unless both are unchanged.
    fn steer(&mut self, plan: &TaskPlan, paused: bool) {
        if self.paused == paused && self.plan.is(plan) {
            return;
        }
        (self.plan, self.paused) = (plan.clone(), paused);
        self.line.send(task_wish(plan, paused));
    }
}

fn task_wish(plan: &TaskPlan, paused: bool) -> TaskCommand {
    if paused { TaskCommand::Pause(plan.clone()) } else { TaskCommand::Run(plan.clone()) }
}

struct ConnectorRunner {
    name: String,
    version: Option<&'static str>,
    /// The configuration warnings that were last logged.
    warnings: Vec<String>,
    wishes: watch::Receiver<ConnectorCommand>,
    status: watch::Sender<Status>,
    /// Publishes the parts of the connector that run on this worker.
    here: watch::Sender<Here>,
    tasks: BTreeMap<u32, Kept>,
    /// The part of the connector that is assigned to this worker.
    portion: Portion,
    shared: Arc<Shared>,
}

impl ConnectorRunner {
    async fn run(mut self) {
        loop {
            let wish = self.wishes.borrow_and_update().clone();
            let at_rest = matches!(wish, ConnectorCommand::Pause(..) | ConnectorCommand::Stop(..));
            counters::wanted(&self.name, !at_rest);
            match wish {
                ConnectorCommand::Run(plan, portion) => {
                    self.take(portion).await;
                    self.enter(&plan, State::Running, &tasks_run(plan.tasks.len())).await;
                    self.keep(&plan, false).await;
                    self.fence_or_change(&plan).await;
                }
                ConnectorCommand::Pause(plan, portion) => {
                    self.take(portion).await;
                    let activity = "Paused by an operator; nothing is read";
                    self.enter(&plan, State::Paused, activity).await;
                    self.keep(&plan, true).await;
                    self.changed().await;
                }
                ConnectorCommand::Stop(plan, portion) => {
                    self.take(portion).await;
                    self.stop(plan).await;
                }
                ConnectorCommand::Refuse(error, portion) => {
                    self.take(portion).await;
                    let activity = failed(&error);
                    self.run_nothing(State::Failed, Some(error), &activity).await;
                }
                ConnectorCommand::Wait(reason, portion) => {
                    self.take(portion).await;
                    self.run_nothing(State::Unassigned, None, &reason).await;
                }
                ConnectorCommand::Leave => {
                    self.end_tasks(|_, _| true).await;
                    counters::connector_gone(&self.name);
                    self.stand(State::Unassigned, None, LEFT).await;
                    return;
                }
                ConnectorCommand::Vanish => {
                    self.end_all().await;
                    counters::connector_gone(&self.name);
                    self.vanish().await;
                    return;
                }
            }
        }
    }

    /// Adopts a new assignment of the connector's parts to this worker. Reports UNASSIGNED if the
    /// connector instance was revoked.
    async fn take(&mut self, portion: Portion) {
        if self.portion.has_connector() && !portion.has_connector() {
            self.stand(State::Unassigned, None, LEFT).await;
        }
        self.portion = portion;
        self.show();
    }

    /// Removes a deleted connector's status and active topics, if this worker owned the connector
    /// instance.
    async fn vanish(&self) {
        if !self.portion.has_connector() {
            return;
        }
        let part = Work::Connector(self.name.clone());
        let tombstone = part.status_tombstone(&self.shared.worker.status_topic);
        self.shared.write_statuses(vec![tombstone]).await;
        self.shared.active_topics.forget(&self.name).await;
    }

    /// Reports why no task runs, and waits until the desired state changes.
    async fn run_nothing(&mut self, state: State, error: Option<ConnectorError>, activity: &str) {
        self.end_all().await;
        counters::running(&self.name, 0, false);
        self.stand(state, error, activity).await;
        // The connector's own worker may accept the configuration, and would report it as running.
        let tasks = match &self.portion {
            Portion::Part { connector: false, tasks } => tasks.clone(),
            _ => Default::default(),
        };
        let status = self.status.borrow().clone();
        for id in &tasks {
            self.shared.say(Work::Task(self.name.clone(), *id), &status, self.version).await;
        }

        self.changed().await;
        if matches!(*self.wishes.borrow(), ConnectorCommand::Stop(..) | ConnectorCommand::Vanish) {
            self.forget(tasks.into_iter()).await;
        }
    }

    async fn stop(&mut self, plan: Option<Arc<Plan>>) {
        self.end_all().await;
        counters::running(&self.name, 0, false);
        let activity = "Stopped by an operator; the stored offset is kept";
        self.stand(State::Stopped, None, activity).await;
        // Any task's pipeline can report how much log the source retains while the connector is
        // stopped.
        let pipeline = plan.and_then(|plan| plan.tasks.first()?.source().cloned());
        let retention_probe = self.shared.retention_probe.clone().on(pipeline, self.status.clone());
        tokio::select! {
            () = self.changed() => {}
            never = retention_probe => match never {},
        }
    }

    /// Waits until the desired state changes. A dropped sender counts as `Leave`.
    async fn changed(&mut self) {
        if self.wishes.changed().await.is_err() {
            let (sender, wishes) = watch::channel(ConnectorCommand::Leave);
            drop(sender);
            self.wishes = wishes;
        }
    }

    async fn enter(&mut self, plan: &Plan, state: State, activity: &str) {
        self.version = plan.tasks.first().map(TaskPlan::version);
        self.warn_of(plan.warnings());
        self.stand(state, None, activity).await;
        // From now on the tasks report the source's retention.
        self.status.send_modify(|status| status.held = None);
    }

    /// Logs the warnings about the connector's configuration once.
    fn warn_of(&mut self, warnings: Vec<String>) {
        if self.portion.has_connector() && self.warnings != warnings {
            warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            self.warnings = warnings;
        }
    }

    /// Fences the Kafka producers of the connector's previous tasks, then waits until the desired
    /// state changes.
    ///
    /// Fencing is done even if this worker runs none of the tasks. Other workers may already use
    /// exactly-once delivery, and they rely on it.
    async fn fence_or_change(&mut self, plan: &Plan) {
        let is_source = plan.tasks.first().and_then(TaskPlan::source).is_some();
        let support = self.shared.worker.exactly_once;
        let passes = is_source && support.passes_fences() && self.portion.has_connector();
        let shared = Arc::clone(&self.shared);
        let name = self.name.clone();
        let fencing = async move {
            if passes {
                while let Err(error) = shared.pass_fence(&name).await {
                    tracing::warn!(%error, "the previous tasks are not fenced yet");
                    tokio::time::sleep(FENCE_PAUSE).await;
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = self.changed() => {}
            () = fencing => {}
        }
    }

    /// Runs the tasks of `plan` that are assigned to this worker, and stops all others.
    async fn keep(&mut self, plan: &Plan, paused: bool) {
        let own = plan.tasks.iter().filter(|task| self.portion.has_task(task.id()));
        let wanted: BTreeMap<u32, TaskPlan> = own.map(|task| (task.id(), task.clone())).collect();
        // Stop tasks whose partitions change first, so that two tasks never read the same
        // partition.
        let moved = |id: u32, kept: &Kept| {
            wanted.get(&id).is_none_or(|task| task.partitions() != kept.plan.partitions())
        };
        let ended = self.end_tasks(moved).await;
        let exists = |id: &u32| plan.tasks.iter().any(|task| task.id() == *id);
        self.forget(ended.into_iter().filter(|id| !exists(id))).await;
        for (id, task) in wanted {
            if let Some(kept) = self.tasks.get_mut(&id) {
                kept.steer(&task, paused);
                continue;
            }
            let wish = task_wish(&task, paused);
            let (line, ended) = runner::spawn(&self.name, id, wish, &self.shared);
            self.tasks.insert(id, Kept { line, plan: task, paused, ended });
        }
        self.show();
    }

    /// Stops all tasks and deletes their statuses.
    async fn end_all(&mut self) {
        let ended = self.end_tasks(|_, _| true).await;
        self.forget(ended.into_iter()).await;
    }

    /// Drains the selected tasks concurrently and waits for them to exit. Returns their IDs.
    async fn end_tasks(&mut self, which: impl Fn(u32, &Kept) -> bool) -> Vec<u32> {
        let leaving: Vec<u32> =
            self.tasks.iter().filter(|(id, kept)| which(**id, kept)).map(|(id, _)| *id).collect();
        for id in &leaving {
            if let Some(kept) = self.tasks.get(id) {
                kept.line.send(TaskCommand::Leave);
            }
        }

        for id in &leaving {
            // The task stays listed until it has exited. Any panic has already been logged.
            if let Some(kept) = self.tasks.get_mut(id) {
                drop((&mut kept.ended).await);
            }
            self.tasks.remove(id);
        }
        self.show();
        leaving
    }

    /// Deletes the statuses of tasks that no longer exist.
    async fn forget(&self, tasks: impl Iterator<Item = u32>) {
        let topic = &self.shared.worker.status_topic;
        let gone = tasks.map(|id| Work::Task(self.name.clone(), id).status_tombstone(topic));
        let gone: Vec<_> = gone.collect();
        if !gone.is_empty() {
            self.shared.write_statuses(gone).await;
        }
    }

    fn show(&self) {
        let tasks = self.tasks.iter().map(|(id, kept)| (*id, kept.line.clone())).collect();
        self.here.send_replace(Here { connector: self.portion.has_connector(), tasks });
    }

    /// Sets the connector's state, and writes it to the status topic if this worker owns the
    /// connector instance.
    async fn stand(&self, state: State, error: Option<ConnectorError>, activity: &str) {
        self.status.send_modify(|status| status.enter(state, error, activity));
        if self.portion.has_connector() {
            let status = self.status.borrow().clone();
            self.shared.say(Work::Connector(self.name.clone()), &status, self.version).await;
        }
    }
}

fn tasks_run(tasks: usize) -> String {
    match tasks {
        1 => "Running one task".to_owned(),
        tasks => format!("Running {tasks} tasks"),
    }
}

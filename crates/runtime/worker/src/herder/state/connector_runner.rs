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
const SHUT_DOWN_ACTIVITY: &str = "Shut down by its worker";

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
    command: watch::Sender<ConnectorCommand>,
    status: watch::Receiver<Status>,
    here: watch::Receiver<Here>,
    join_handle: JoinHandle<()>,
}

impl Handle {
    /// Spawns the runner of connector `name`. It starts after `predecessor` has exited.
    pub(crate) fn spawn(
        name: &str,
        command: ConnectorCommand,
        shared: Arc<Shared>,
        predecessor: Option<JoinHandle<()>>,
    ) -> Self {
        let (command, commands) = watch::channel(command);
        let (status, status_receiver) = watch::channel(Status::unassigned());
        let (here_sender, here) = watch::channel(Here::default());
        let runner = ConnectorRunner {
            name: name.to_owned(),
            version: None,
            warnings: Vec::new(),
            commands,
            status,
            here: here_sender,
            tasks: BTreeMap::new(),
            portion: Portion::none(),
            shared,
        };
        let span = tracing::error_span!("connector", connector = name);
        let run = async move {
            if let Some(predecessor) = predecessor {
                // Any panic of the predecessor has already been logged.
                drop(predecessor.await);
            }
            runner.run().await;
        };
        let join_handle = tokio::spawn(run.instrument(span));
        Self { command, status: status_receiver, here, join_handle }
    }

    /// Sets the connector's desired state.
    pub(crate) fn send(&self, command: ConnectorCommand) {
        self.command.send_replace(command);
    }

    /// Restarts the local tasks that `which` selects. Returns true if there were any.
    pub(crate) fn restart(&self, which: impl Fn(u32, &Status) -> bool) -> bool {
        let here = self.here.borrow();
        let tasks = here.tasks.iter().filter(|(id, handle)| which(**id, &handle.status()));
        // `count` drives the iterator, so every selected task is restarted.
        tasks.map(|(_, handle)| handle.repeat()).count() > 0
    }

    /// Returns the status of the connector instance.
    pub(crate) fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Returns the statuses of the local tasks.
    pub(crate) fn tasks(&self) -> BTreeMap<u32, Status> {
        self.here.borrow().tasks.iter().map(|(id, handle)| (*id, handle.status())).collect()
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
    pub(crate) fn end(self, command: ConnectorCommand) -> JoinHandle<()> {
        self.send(command);
        self.join_handle
    }
}

/// A local task with its runner and current plan.
struct LocalTask {
    handle: TaskHandle,
    plan: TaskPlan,
    paused: bool,
    join_handle: JoinHandle<()>,
}

impl LocalTask {
    /// Sends the plan and the pause flag to the task, unless both are unchanged.
    fn update(&mut self, plan: &TaskPlan, paused: bool) {
        if self.paused == paused && self.plan.is(plan) {
            return;
        }
        (self.plan, self.paused) = (plan.clone(), paused);
        self.handle.send(task_command(plan, paused));
    }
}

fn task_command(plan: &TaskPlan, paused: bool) -> TaskCommand {
    if paused { TaskCommand::Pause(plan.clone()) } else { TaskCommand::Run(plan.clone()) }
}

struct ConnectorRunner {
    name: String,
    version: Option<&'static str>,
    /// The configuration warnings that were last logged.
    warnings: Vec<String>,
    commands: watch::Receiver<ConnectorCommand>,
    status: watch::Sender<Status>,
    /// Publishes the parts of the connector that run on this worker.
    here: watch::Sender<Here>,
    tasks: BTreeMap<u32, LocalTask>,
    /// The part of the connector that is assigned to this worker.
    portion: Portion,
    shared: Arc<Shared>,
}

impl ConnectorRunner {
    async fn run(mut self) {
        loop {
            let command = self.commands.borrow_and_update().clone();
            let at_rest =
                matches!(command, ConnectorCommand::Pause(..) | ConnectorCommand::Stop(..));
            counters::wanted(&self.name, !at_rest);
            match command {
                ConnectorCommand::Run(plan, portion) => {
                    self.adopt_portion(portion).await;
                    self.enter(&plan, State::Running, &running_activity(plan.tasks.len())).await;
                    self.reconcile_tasks(&plan, false).await;
                    self.fence_or_change(&plan).await;
                }
                ConnectorCommand::Pause(plan, portion) => {
                    self.adopt_portion(portion).await;
                    let activity = "Paused by an operator; nothing is read";
                    self.enter(&plan, State::Paused, activity).await;
                    self.reconcile_tasks(&plan, true).await;
                    self.changed().await;
                }
                ConnectorCommand::Stop(plan, portion) => {
                    self.adopt_portion(portion).await;
                    self.stop(plan).await;
                }
                ConnectorCommand::Refuse(error, portion) => {
                    self.adopt_portion(portion).await;
                    let activity = failed(&error);
                    self.run_nothing(State::Failed, Some(error), &activity).await;
                }
                ConnectorCommand::Wait(reason, portion) => {
                    self.adopt_portion(portion).await;
                    self.run_nothing(State::Unassigned, None, &reason).await;
                }
                ConnectorCommand::Leave => {
                    self.end_tasks(|_, _| true).await;
                    counters::connector_gone(&self.name);
                    self.set_state(State::Unassigned, None, SHUT_DOWN_ACTIVITY).await;
                    return;
                }
                ConnectorCommand::Vanish => {
                    self.end_all().await;
                    counters::connector_gone(&self.name);
                    self.delete_statuses().await;
                    return;
                }
            }
        }
    }

    /// Adopts a new assignment of the connector's parts to this worker. Reports UNASSIGNED if the
    /// connector instance was revoked.
    async fn adopt_portion(&mut self, portion: Portion) {
        if self.portion.has_connector() && !portion.has_connector() {
            self.set_state(State::Unassigned, None, SHUT_DOWN_ACTIVITY).await;
        }
        self.portion = portion;
        self.publish_local_parts();
    }

    /// Removes a deleted connector's status and active topics, if this worker owned the connector
    /// instance.
    async fn delete_statuses(&self) {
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
        self.set_state(state, error, activity).await;
        // The connector's own worker may accept the configuration, and would report it as running.
        // This worker therefore writes the status for the tasks that are assigned to it.
        let tasks = match &self.portion {
            Portion::Part { connector: false, tasks } => tasks.clone(),
            _ => Default::default(),
        };
        let status = self.status.borrow().clone();
        for id in &tasks {
            self.shared
                .publish_status(Work::Task(self.name.clone(), *id), &status, self.version)
                .await;
        }

        self.changed().await;
        if matches!(*self.commands.borrow(), ConnectorCommand::Stop(..) | ConnectorCommand::Vanish)
        {
            self.delete_task_statuses(tasks.into_iter()).await;
        }
    }

    async fn stop(&mut self, plan: Option<Arc<Plan>>) {
        self.end_all().await;
        counters::running(&self.name, 0, false);
        let activity = "Stopped by an operator; the stored offset is kept";
        self.set_state(State::Stopped, None, activity).await;
        // Any task's pipeline can report how much log the source retains while the connector is
        // stopped.
        let pipeline = plan.and_then(|plan| plan.tasks.first()?.source().cloned());
        let retention_probe =
            self.shared.retention_probe.clone().run(pipeline, self.status.clone());
        tokio::select! {
            () = self.changed() => {}
            never = retention_probe => match never {},
        }
    }

    /// Waits until the desired state changes. A dropped sender counts as `Leave`.
    async fn changed(&mut self) {
        if self.commands.changed().await.is_err() {
            let (sender, commands) = watch::channel(ConnectorCommand::Leave);
            drop(sender);
            self.commands = commands;
        }
    }

    async fn enter(&mut self, plan: &Plan, state: State, activity: &str) {
        self.version = plan.tasks.first().map(TaskPlan::version);
        self.log_warnings(plan.warnings());
        self.set_state(state, None, activity).await;
        // From now on the tasks report the source's retention.
        self.status.send_modify(|status| status.held = None);
    }

    /// Logs the warnings about the connector's configuration once.
    fn log_warnings(&mut self, warnings: Vec<String>) {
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
        let must_fence = is_source && support.passes_fences() && self.portion.has_connector();
        let shared = Arc::clone(&self.shared);
        let name = self.name.clone();
        let fencing = async move {
            if must_fence {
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
    async fn reconcile_tasks(&mut self, plan: &Plan, paused: bool) {
        let own = plan.tasks.iter().filter(|task| self.portion.has_task(task.id()));
        let wanted: BTreeMap<u32, TaskPlan> = own.map(|task| (task.id(), task.clone())).collect();
        // Stop tasks whose partitions change first, so that two tasks never read the same
        // partition.
        let mut stopped = self
            .end_tasks(|id, local| {
                wanted.get(&id).is_none_or(|task| task.partitions() != local.plan.partitions())
            })
            .await;
        // A task that is still planned restarts here or on another worker, and keeps its status.
        stopped.retain(|id| plan.tasks.iter().all(|task| task.id() != *id));
        self.delete_task_statuses(stopped.into_iter()).await;
        for (id, task) in wanted {
            if let Some(local) = self.tasks.get_mut(&id) {
                local.update(&task, paused);
                continue;
            }
            let command = task_command(&task, paused);
            let (handle, join_handle) = runner::spawn(&self.name, id, command, &self.shared);
            self.tasks.insert(id, LocalTask { handle, plan: task, paused, join_handle });
        }
        self.publish_local_parts();
    }

    /// Stops all tasks and deletes their statuses.
    async fn end_all(&mut self) {
        let stopped = self.end_tasks(|_, _| true).await;
        self.delete_task_statuses(stopped.into_iter()).await;
    }

    /// Drains the selected tasks concurrently and waits for them to exit. Returns their IDs.
    async fn end_tasks(&mut self, which: impl Fn(u32, &LocalTask) -> bool) -> Vec<u32> {
        let leaving: Vec<u32> =
            self.tasks.iter().filter(|(id, local)| which(**id, local)).map(|(id, _)| *id).collect();
        for id in &leaving {
            if let Some(local) = self.tasks.get(id) {
                local.handle.send(TaskCommand::Leave);
            }
        }

        for id in &leaving {
            // The task stays listed until it has exited. Any panic has already been logged.
            if let Some(local) = self.tasks.get_mut(id) {
                drop((&mut local.join_handle).await);
            }
            self.tasks.remove(id);
        }
        self.publish_local_parts();
        leaving
    }

    /// Deletes the statuses of tasks that no longer exist.
    async fn delete_task_statuses(&self, tasks: impl Iterator<Item = u32>) {
        let topic = &self.shared.worker.status_topic;
        let tombstones = tasks.map(|id| Work::Task(self.name.clone(), id).status_tombstone(topic));
        let tombstones: Vec<_> = tombstones.collect();
        if !tombstones.is_empty() {
            self.shared.write_statuses(tombstones).await;
        }
    }

    fn publish_local_parts(&self) {
        let tasks = self.tasks.iter().map(|(id, local)| (*id, local.handle.clone())).collect();
        self.here.send_replace(Here { connector: self.portion.has_connector(), tasks });
    }

    /// Sets the connector's state, and writes it to the status topic if this worker owns the
    /// connector instance.
    async fn set_state(&self, state: State, error: Option<ConnectorError>, activity: &str) {
        self.status.send_modify(|status| status.enter(state, error, activity));
        if self.portion.has_connector() {
            let status = self.status.borrow().clone();
            self.shared
                .publish_status(Work::Connector(self.name.clone()), &status, self.version)
                .await;
        }
    }
}

fn running_activity(tasks: usize) -> String {
    match tasks {
        1 => "Running one task".to_owned(),
        tasks => format!("Running {tasks} tasks"),
    }
}

//! Runs one task in its desired state: restarts it with backoff, drains it, and reports its status.

mod setting_warnings;
mod skip_count;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_cdc::HandledEvent;
use highwater_connector::{ConnectorError, ErrorKind, Fact, Retry, SourceOffset};
use jiff::Timestamp;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument as _;

use self::skip_count::StoredSkips;
use super::overlong::Overlong;
use super::remedy;
use super::rotation::UsedSecrets;
use super::shared::{Shared, StopSignal};
use super::sink::lag_probe::{self, LagProbe};
use super::sink::{group_expiry, startup as sink_opening};
use super::source::readers::Readers;
use super::source::startup;
use crate::config::Delivery;
use crate::distributed::Work;
use crate::plan::{SourcePipeline, TaskPlan};
use crate::plugins::isolated;
use crate::status::{Restarts, State, Status};
use crate::storage::log_error;
use crate::telemetry::{TaskMetrics, counters};

/// The desired state of a task. Sending the same value again restarts the task.
#[derive(Clone)]
pub(crate) enum TaskCommand {
    /// Run the task.
    Run(TaskPlan),
    /// Stop reading. A source task is drained and waits, and a sink task stays in its consumer
    /// group.
    Pause(TaskPlan),
    /// Drain the task and exit the runner.
    Leave,
}

/// Extra time that a stopping task gets after its drain timeout has expired. The task is then
/// aborted.
const ABORT_GRACE: Duration = Duration::from_secs(5);

/// Minimum time that a restarted source task must run before a repeat of the same error counts as a
/// new failure.
///
/// Writing records is not enough to count as recovered, because many sources write a few records at
/// every start.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// The pause before a task that failed with outdated secrets runs with the new ones.
const ROTATION_PAUSE: Duration = Duration::from_secs(1);

/// The longest time between two probes of a sink's lag.
const MAX_PROBE_PAUSE: Duration = Duration::from_secs(30);

/// A handle for controlling a task's runner and reading its status. Cheap to clone.
#[derive(Clone)]
pub(crate) struct TaskHandle {
    command: watch::Sender<TaskCommand>,
    status: watch::Receiver<Status>,
}

impl TaskHandle {
    /// Sets the task's desired state.
    pub(crate) fn send(&self, command: TaskCommand) {
        self.command.send_replace(command);
    }

    /// Resends the current desired state, which restarts the task.
    pub(crate) fn repeat(&self) {
        self.command.send_modify(|_| {});
    }

    /// Returns the task's current status.
    pub(crate) fn status(&self) -> Status {
        self.status.borrow().clone()
    }
}

/// Starts a runner for task `task` of connector `name`.
pub(crate) fn spawn(
    name: &str,
    task: u32,
    command: TaskCommand,
    shared: &Arc<Shared>,
) -> (TaskHandle, JoinHandle<()>) {
    let (command, commands) = watch::channel(command);
    let (status, status_receiver) = watch::channel(Status::unassigned());
    let runner = Runner {
        name: name.to_owned(),
        task,
        version: None,
        commands,
        status,
        shared: Arc::clone(shared),
        streak: None,
        overlong: Overlong::default(),
        meter: shared.meters.begin(name, task),
        paused: false,
        secrets: UsedSecrets::default(),
    };
    tokio::spawn(probe_lag(runner.commands.clone(), Arc::clone(shared), Arc::clone(&runner.meter)));
    // Use the error level, so that every log line has the connector's name at any log level.
    let span = tracing::error_span!(parent: None, "connector", connector = name, task);
    let join_handle = tokio::spawn(runner.run().instrument(span));
    (TaskHandle { command, status: status_receiver }, join_handle)
}

/// Periodically measures a sink's lag whenever the sink's poll loop is not measuring it, for
/// example during a restart. Returns when the task's runner exits.
async fn probe_lag(
    mut commands: watch::Receiver<TaskCommand>,
    shared: Arc<Shared>,
    meter: Arc<TaskMetrics>,
) {
    let mut probe = LagProbe::default();
    let mut pause = lag_probe::INTERVAL;
    loop {
        let command = commands.borrow_and_update().clone();
        let probing = async {
            let (TaskCommand::Run(TaskPlan::Sink(pipeline))
            | TaskCommand::Pause(TaskPlan::Sink(pipeline))) = &command
            else {
                return std::future::pending().await;
            };
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            Box::pin(probe.update(pipeline, &shared, &meter)).await;
            if matches!(command, TaskCommand::Pause(_)) {
                meter.target_wait.end();
            }
            // A sink with many partitions is probed less often.
            pause = began.elapsed().saturating_mul(10).clamp(lag_probe::INTERVAL, MAX_PROBE_PAUSE);
        };
        tokio::select! {
            () = probing => {}
            changed = commands.changed() => {
                if changed.is_err() || matches!(*commands.borrow(), TaskCommand::Leave) {
                    return;
                }
            }
        }
    }
}

struct Runner {
    name: String,
    task: u32,
    version: Option<&'static str>,
    commands: watch::Receiver<TaskCommand>,
    status: watch::Sender<Status>,
    shared: Arc<Shared>,
    streak: Option<FailureStreak>,
    overlong: Overlong,
    meter: Arc<TaskMetrics>,
    /// Whether the last desired state was `Pause`.
    paused: bool,
    secrets: UsedSecrets,
}

/// Consecutive failures of a task that has not recovered between them.
struct FailureStreak {
    since: Instant,
    attempts: u32,
    /// The code of the last error.
    code: &'static str,
}

impl Runner {
    async fn run(mut self) {
        loop {
            let command = self.commands.borrow_and_update().clone();
            self.paused = matches!(command, TaskCommand::Pause(_));
            match command {
                TaskCommand::Run(plan) => self.run_once(&plan).await,
                TaskCommand::Pause(TaskPlan::Source(pipeline)) => {
                    let activity = "Paused by an operator; the source is not read";
                    self.enter(State::Paused, None, activity).await;
                    self.idle(Some(pipeline)).await;
                }
                TaskCommand::Pause(plan) => self.run_once(&plan).await,
                TaskCommand::Leave => {
                    self.enter(State::Unassigned, None, "Shut down by its worker").await;
                    counters::gone(&self.name, self.task);
                    self.shared.meters.end(&self.name, self.task, &self.meter);
                    return;
                }
            }
        }
    }

    /// Waits until the desired state changes. A dropped sender counts as `Leave`.
    async fn changed(&mut self) {
        if self.commands.changed().await.is_err() {
            let (sender, commands) = watch::channel(TaskCommand::Leave);
            drop(sender);
            self.commands = commands;
        }
    }

    /// Waits until the task's desired state changes. Meanwhile, periodically measures how much data
    /// the source system retains for the task.
    async fn idle(&mut self, pipeline: Option<Arc<SourcePipeline>>) {
        let retention_probe =
            self.shared.retention_probe.clone().run(pipeline, self.status.clone());
        tokio::select! {
            () = self.changed() => {}
            never = retention_probe => match never {},
        }
    }

    /// Starts the task and runs it until it ends. If the task fails, waits for the retry delay or
    /// for an operator's command before returning.
    async fn run_once(&mut self, plan: &TaskPlan) {
        self.version = Some(plan.version());
        self.meter.is_sink.store(plan.source().is_none(), Ordering::Relaxed);
        self.enter_opening(plan).await;
        let before = self.progress_marker(plan);
        let began = Instant::now();
        let result = self.run_until_ended(plan).await;
        self.meter.run_ended();

        // Progress ends a failure streak, unless a source has quickly failed again with the same code.
        let codes = self.streak.as_ref().zip(result.as_ref().err());
        let is_recurring = plan.source().is_some()
            && began.elapsed() < RECOVERY_TIME
            && codes.is_some_and(|(streak, error)| streak.code == error.code);
        if self.progress_marker(plan) != before && !is_recurring {
            self.streak = None;
        }

        match result {
            Ok(()) => self.streak = None,
            Err(error) => self.handle_failure(plan, error.of(&self.name)).await,
        }
    }

    /// Returns a value that changes when the task makes progress: the time of its last record, or
    /// its stored offset.
    ///
    /// The stored offset is used for an exactly-once task with one source partition, because
    /// acknowledged records can still be aborted.
    fn progress_marker(&self, plan: &TaskPlan) -> (Option<Timestamp>, Option<SourceOffset>) {
        let status = self.status.borrow();
        let has_position = plan.partitions().len() == 1;
        match plan.settings().delivery {
            Delivery::ExactlyOnce(_) if has_position => (None, status.position.clone()),
            _ => (status.last_record, None),
        }
    }

    /// Sets the state of a starting task to RESTARTING after a failure, and to UNASSIGNED
    /// otherwise. The state becomes RUNNING only once the task has opened.
    async fn enter_opening(&self, plan: &TaskPlan) {
        let error = if self.streak.is_some() { self.status.borrow().error.clone() } else { None };
        let state = if error.is_some() { State::Restarting } else { State::Unassigned };
        let activity = match plan {
            TaskPlan::Source(_) => "Opening the source",
            TaskPlan::Sink(_) => "Opening the sink",
        };
        let restarts = self.streak.as_ref().zip(error.clone());
        let restarts = restarts.map(|(streak, error)| Restarts { count: streak.attempts, error });
        self.enter_with(state, |status: &mut Status| {
            status.enter(state, error, activity);
            status.restarts = restarts;
        })
        .await;
    }

    /// Moves the failures of a task that works again from its status to the recent events.
    fn end_restarts(&self) {
        let mut restarts = None;
        self.status.send_modify(|status| restarts = status.restarts.take());
        let Some(Restarts { error, .. }) = restarts else { return };

        // The error's text can quote a row.
        let what = format!("task {} was restarted after {}, and runs again", self.task, error.code);
        self.shared.events.add(&self.name, &self.task.to_string(), HandledEvent::now(&what));
    }

    /// Runs the task until it exits, fails, or is stopped for a new desired state.
    async fn run_until_ended(&mut self, plan: &TaskPlan) -> Result<(), ConnectorError> {
        let (stop, stopped) = watch::channel(None);
        let (pause, is_paused) = watch::channel(self.paused);
        let (opened, mut is_open) = oneshot::channel();
        let drain = plan.settings().drain_timeout;
        let shown = (self.status.clone(), Arc::clone(&self.meter));
        let signals = Signals { opened, stopped, is_paused, shown };
        let running =
            resolve_and_run(plan.clone(), Arc::clone(&self.shared), signals, self.secrets.clone());
        let mut task = tokio::spawn(running.in_current_span());
        let recovered = Instant::now() + RECOVERY_TIME;
        loop {
            let is_recovering = is_open.is_terminated() && self.status.borrow().restarts.is_some();
            tokio::select! {
                ended = &mut task => return task_result(ended),
                () = tokio::time::sleep_until(recovered), if is_recovering => self.end_restarts(),
                () = self.changed() => {
                    let Some(paused) = self.pause_change(plan) else { break };
                    self.paused = paused;
                    pause.send_replace(paused);
                    if is_open.is_terminated() {
                        self.enter_running(None).await;
                    }
                }
                Ok(opened) = &mut is_open, if !is_open.is_terminated() => {
                    self.enter_running(Some(opened)).await;
                }
            }
        }

        stop.send_replace(Some(Instant::now() + drain));
        match tokio::time::timeout(drain + ABORT_GRACE, &mut task).await {
            Ok(ended) => self.log_stop_error(task_result(ended)),
            Err(_) => {
                task.abort();
                drop(task.await);
                tracing::warn!("the task did not stop in time and was aborted");
            }
        }
        Ok(())
    }

    /// Returns `Some(true)` if the new desired state only pauses a sink task, and `Some(false)` if
    /// it only resumes one. Returns `None` if the task must be stopped.
    fn pause_change(&self, plan: &TaskPlan) -> Option<bool> {
        if plan.source().is_some() {
            return None;
        }
        if self.is_only_pause(plan) {
            return Some(true);
        }
        match &*self.commands.borrow() {
            TaskCommand::Run(wanted) if wanted.is(plan) && self.paused => Some(false),
            _ => None,
        }
    }

    /// Returns true if the new desired state only pauses the task. A pause of an already paused
    /// task requests a restart instead.
    fn is_only_pause(&self, plan: &TaskPlan) -> bool {
        let command = self.commands.borrow();
        !self.paused && matches!(&*command, TaskCommand::Pause(wanted) if wanted.is(plan))
    }

    async fn enter_running(&self, opened: Option<Opened>) {
        if self.paused {
            let activity = "Paused by an operator; the task stays in its group and reads nothing";
            self.enter(State::Paused, None, activity).await;
        } else {
            let (activity, facts) = opened.unwrap_or_else(|| ("Reading".to_owned(), Vec::new()));
            // Both change at once, so that a command which waits for RUNNING sees the warnings.
            self.enter_with(State::Running, |status: &mut Status| {
                status.enter(State::Running, None, activity);
                if !facts.is_empty() {
                    status.facts = facts;
                }
            })
            .await;
        }
    }

    /// Logs an error that occurred while the task was stopping. The error does not mark the task as
    /// failed.
    fn log_stop_error(&self, ended: Result<(), ConnectorError>) {
        if let Err(error) = ended {
            tracing::warn!(%error, "the task failed while stopping");
        }
    }

    async fn handle_failure(&mut self, plan: &TaskPlan, error: ConnectorError) {
        self.meter.failures.one();
        let position = self.status.borrow().position.clone();
        let error = self.overlong.classify(error, position.as_ref(), &plan.settings().delivery);
        let may_be_login = !matches!(error.kind, ErrorKind::Position | ErrorKind::Data);
        match self.delay(plan, &error) {
            Some(delay) => self.wait(delay, error).await,
            None if may_be_login && self.secrets.were_outdated(plan, &self.shared.worker).await => {
                self.wait(ROTATION_PAUSE, error).await;
            }
            None => {
                let error =
                    remedy::offer_recovery(plan, remedy::for_failed_task(error)).of(&self.name);
                tracing::error!(%error, "the task failed");
                let activity = failed(&error);
                self.enter(State::Failed, Some(error), activity).await;
                self.stay_failed(plan, may_be_login).await;
                (self.streak, self.overlong) = (None, Overlong::default());
            }
        }
    }

    /// Keeps a failed task in the state FAILED until it must run again. As in Kafka Connect,
    /// pausing the task does not change that state or hide the error. If the failure may be a rejected
    /// login (`may_be_login`), replaced secrets also end the wait.
    async fn stay_failed(&mut self, plan: &TaskPlan, may_be_login: bool) {
        let secrets = self.secrets.clone();
        let shared = Arc::clone(&self.shared);
        loop {
            let awaits_secrets = may_be_login && !self.paused;
            tokio::select! {
                () = self.idle(plan.source().cloned()) => {}
                () = secrets.wait_for_replacement(plan, &shared.worker), if awaits_secrets => return,
            }
            if !self.is_only_pause(plan) {
                return;
            }
            self.paused = true;
        }
    }

    /// Counts a failure, and returns the delay before the retry. `None` if the policy allows no retry.
    fn delay(&mut self, plan: &TaskPlan, error: &ConnectorError) -> Option<Duration> {
        let now = Instant::now();
        let streak = self.streak.get_or_insert(FailureStreak { since: now, attempts: 0, code: "" });
        streak.code = error.code;
        streak.attempts = streak.attempts.saturating_add(1);
        match error.retry {
            Retry::Never => None,
            Retry::Backoff => plan.settings().tolerance.retry.delay(
                streak.attempts,
                now.duration_since(streak.since),
                rand::random(),
            ),
        }
    }

    async fn wait(&mut self, delay: Duration, error: ConnectorError) {
        let attempt = self.streak.as_ref().map_or(1, |streak| streak.attempts) + 1;
        let wait = format!("{:.1} s", delay.as_secs_f64());
        tracing::warn!(%error, wait, attempt, "the task is started again");
        let activity = format!("Waiting {wait} before attempt {attempt}: {}", error.what);
        self.enter(State::Restarting, Some(error), activity).await;
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            () = self.changed() => self.streak = None,
        }
    }

    /// Sets the task's state, and writes it to the status topic.
    async fn enter(
        &self,
        state: State,
        error: Option<ConnectorError>,
        activity: impl Into<String>,
    ) {
        self.enter_with(state, |status| status.enter(state, error, activity)).await;
    }

    async fn enter_with(&self, state: State, enter: impl FnOnce(&mut Status)) {
        counters::running(&self.name, self.task, state == State::Running);
        self.status.send_modify(enter);
        let status = self.status.borrow().clone();
        let part = Work::Task(self.name.clone(), self.task);
        self.shared.publish_status(part, &status, self.version).await;
    }
}

/// The initial status of a task that has just opened: a sentence on what it is doing, and named
/// values.
type Opened = (String, Vec<Fact>);

/// The channels between a runner and its running task.
struct Signals {
    opened: oneshot::Sender<Opened>,
    stopped: StopSignal,
    is_paused: watch::Receiver<bool>,
    /// The status and metrics that the task updates.
    shown: (watch::Sender<Status>, Arc<TaskMetrics>),
}

/// Resolves the task's secrets and runs it, catching panics and redacting its error.
async fn resolve_and_run(
    plan: TaskPlan,
    shared: Arc<Shared>,
    signals: Signals,
    secrets: UsedSecrets,
) -> Result<(), ConnectorError> {
    let plan = isolated(plan.fresh(&shared.worker)).await;
    secrets.set(plan.as_ref().ok(), &shared.worker).await;
    let plan = plan?;
    let redactor = plan.redactor().clone();
    let meter = Arc::clone(&signals.shown.1);
    let skips = StoredSkips::new(&plan, &shared, &meter);
    let running = Box::pin(isolated(run(plan, Arc::clone(&shared), signals)));
    skips.during(running).await.map_err(|error| redactor.error(error))
}

async fn run(plan: TaskPlan, shared: Arc<Shared>, signals: Signals) -> Result<(), ConnectorError> {
    let Shared { cluster, offsets, active_topics, .. } = shared.as_ref();
    let Signals { opened, stopped, is_paused, shown } = signals;
    shown.0.send_modify(|status| status.transforms = plan.transforms());
    // Sending on `opened` fails if the task is already being stopped, which is harmless.
    match plan {
        TaskPlan::Source(pipeline) => {
            if let Delivery::ExactlyOnce(_) = pipeline.settings.delivery {
                shared.pass_fence(&pipeline.name).await?;
            }
            if !pipeline.partition_readers.is_empty() {
                let readers = Readers::open(&pipeline, &shared, &shown.1).await?;
                let _ = opened.send((
                    format!("Reading {} partitions", pipeline.partition_readers.len()),
                    Vec::new(),
                ));
                return readers.run(stopped, &shown.0).await;
            }
            let used = active_topics.of_task(&pipeline.name, pipeline.task);
            let task = startup::open(&pipeline, &shared, used, stopped, shown).await?;
            let _ = opened.send((task.activity(), task.facts()));
            task.run().await
        }
        TaskPlan::Sink(pipeline) => {
            let status = shown.0.clone();
            setting_warnings::publish(&pipeline, &shared, &status);

            let used = active_topics.of_task(&pipeline.name, pipeline.task);
            shared.remove_dead_members(&pipeline.sink.consumer.group).await;
            let restored = Box::pin(group_expiry::restore(&shared, &pipeline)).await;
            let generations = restored.map_err(|error| log_error(&error))?;
            let mut task =
                sink_opening::open(&pipeline, cluster, Some(&used), stopped, is_paused, shown)
                    .await?;
            task.generations = generations;
            let fixing = task.resolve_begin_now(&shared, &pipeline.sink.consumer.subscription);
            Box::pin(fixing).await.map_err(|error| log_error(&error))?;
            if let Some(services) = shared.services.get() {
                task.context.services.get_or_init(|| services.clone());
            }

            task.context.planned.get_or_init(|| (Arc::clone(&pipeline), shared.worker.clone()));
            Box::pin(task.context.recall_dead_letters(offsets)).await?;
            let _ = opened.send((task.activity(), Vec::new()));
            let task = task.with_used_topics(used).with_shared(Arc::clone(&shared));
            tokio::select! {
                ended = task.run() => ended,
                never = setting_warnings::follow(&pipeline, &shared, &status) => match never {},
            }
        }
    }
}

/// Returns the status sentence that describes a connector or task that failed with `error`.
pub(crate) fn failed(error: &ConnectorError) -> String {
    format!("Failed: {}", error.what)
}

/// Returns a task's result. An aborted task counts as a clean exit.
fn task_result(
    ended: Result<Result<(), ConnectorError>, tokio::task::JoinError>,
) -> Result<(), ConnectorError> {
    ended.unwrap_or(Ok(()))
}

//! Watches the tasks that an operation has started.

use std::time::Duration;

use highwater_api::ConnectorState;
use highwater_connector::remedy::Action;
use http::Method;
use serde_json::Value;
use tokio::time::Instant;

use super::Server;
use super::status::{StatusEntry, connector_entry, doing, tasks, telling};
use crate::error::{CommandError, Exit};
use crate::text::segment;

/// Time that a task must stay `RUNNING` before the command reports success, because the task's
/// first read can fail.
const STABLE_TIME: Duration = Duration::from_millis(500);

/// Time after which a task status from another worker is trusted even though it has not changed.
/// Such a status has no timestamp, so it could be from before this command.
const REMOTE_DELAY: Duration = Duration::from_secs(3);

/// Polls a connector's status after a command has changed the connector. Ignores task states that
/// date from before the change.
pub struct Watch<'a> {
    api: &'a dyn Server,
    /// The connector's name.
    pub name: &'a str,
    /// The states that the connector and its tasks had before the command changed them. The command
    /// waits until none of these states is reported any longer.
    stale: Vec<StateMark>,
    timeout: Duration,
    /// Maximum wait for a task in the `RESTARTING` state to recover.
    retry_timeout: Duration,
}

impl<'a> Watch<'a> {
    /// Returns a watch on a connector that does not exist yet.
    pub const fn new(api: &'a dyn Server, name: &'a str) -> Self {
        let timeout = Duration::from_secs(30);
        let retry_timeout = Duration::from_secs(3);
        Self { api, name, stale: Vec::new(), timeout, retry_timeout }
    }

    /// Records the states of an existing connector and its tasks, so that their restart can be
    /// detected. Call it before changing the connector.
    ///
    /// `is_restarted` receives the whole status and the entry of the connector or of one task. It
    /// returns true if the change restarts that connector or task.
    pub async fn before_change(
        api: &'a dyn Server,
        name: &'a str,
        wait: bool,
        is_restarted: impl Fn(&Value, &Value) -> bool,
    ) -> Self {
        let mut watch = Self::new(api, name);
        // The change itself reports an unknown connector or a missing grant.
        let status = watch.status().await.unwrap_or_default();
        let restarted = parts(&status).filter(|part| is_restarted(&status, part));
        // A task that is being retried keeps its state and time across a restart.
        let is_retried = |mark: &StateMark| mark.state == Some(ConnectorState::Restarting);
        watch.stale = restarted.map(StateMark::of).filter(|mark| !is_retried(mark)).collect();

        watch.timeout = Duration::from_secs(if wait { 120 } else { 10 });
        watch.retry_timeout = Duration::from_secs(if wait { 10 } else { 3 });
        watch
    }

    /// Reads the current status.
    pub async fn status(&self) -> Result<Value, CommandError> {
        self.api.get(&format!("/connectors/{}/status", segment(self.name))).await
    }

    /// Waits until the connector's tasks run, fail, or are paused or stopped, and returns the
    /// status. Returns `None` on a timeout.
    pub async fn settled(&self) -> Result<Option<Value>, CommandError> {
        use ConnectorState::{Restarting, Running, Unassigned};

        let began = Instant::now();
        let mut progress = self.api.operator().progress();
        // The times at which the task was first seen running, and first seen being retried.
        let mut running_since = None;
        let mut retrying_since = None;
        loop {
            let status = self.status().await?;
            let is_stale = |mark: StateMark| {
                let is_remote = mark.since.is_none();
                self.stale.contains(&mark) && !(is_remote && began.elapsed() > REMOTE_DELAY)
            };

            let connector_state = connector_entry(&status).state;
            let task_state = StatusEntry::of(telling(&status)).state;
            let is_settled = match (connector_state, task_state) {
                _ if parts(&status).map(StateMark::of).any(is_stale) => false,
                (None | Some(Unassigned), _) | (Some(Running), None | Some(Unassigned)) => false,
                (Some(Running), Some(Restarting)) => {
                    retrying_since.get_or_insert_with(Instant::now).elapsed() >= self.retry_timeout
                }
                (Some(Running), Some(Running)) => {
                    running_since.get_or_insert_with(Instant::now).elapsed() >= STABLE_TIME
                }
                _ => true,
            };
            if is_settled || began.elapsed() >= self.timeout {
                return Ok(is_settled.then_some(status));
            }

            progress.say(&format!("{}: {}", self.name, doing(&status)));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the error for tasks that have not settled.
    pub fn timed_out(&self) -> CommandError {
        let name = self.name;
        let seconds = self.timeout.as_secs();
        let what = format!("{name} has not started within {seconds} s");
        CommandError::new(Exit::Failed, "CONNECTOR_NOT_RUNNING", what)
            .kept("the change was made, and the server continues to start it")
            .remedy(Action::Show.of(name))
    }
}

/// Returns the statuses of the connector and of each task.
fn parts(status: &Value) -> impl Iterator<Item = &Value> {
    std::iter::once(&status["connector"]).chain(tasks(status))
}

/// Identifies one stay of a connector or task in a state.
#[derive(PartialEq, Eq)]
struct StateMark {
    task: Option<u64>,
    state: Option<ConnectorState>,
    since: Option<String>,
}

impl StateMark {
    fn of(part: &Value) -> Self {
        let entry = StatusEntry::of(part);
        Self { task: entry.id, state: entry.state, since: entry.highwater.since }
    }
}

/// Resumes a connector, and returns the watch on its tasks.
pub async fn resume<'a>(
    api: &'a dyn Server,
    name: &'a str,
    wait: bool,
) -> Result<Watch<'a>, CommandError> {
    let is_resumed = |_: &Value, part: &Value| {
        StatusEntry::of(part).state.is_some_and(|state| state.is_inactive())
    };
    let watch = Watch::before_change(api, name, wait, is_resumed).await;
    api.call(Method::PUT, &format!("/connectors/{}/resume", segment(name)), None).await?;
    Ok(watch)
}

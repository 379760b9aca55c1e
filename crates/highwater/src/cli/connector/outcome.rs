//! Watches the tasks that a command has started, and reports whether they run.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::status::{RESTARTING, doing, telling, warnings};
use crate::cli::api::{Api, segment};
use crate::cli::args::Wait;
use crate::error::{CliError, Exit};
use crate::output::{self, Report, shell_word};

/// Time that a task must stay `RUNNING` before the command reports success, because the task's
/// first read can fail.
const STABLE: Duration = Duration::from_millis(500);

/// Time after which a task status from another worker is trusted even though it has not changed.
/// Such a status has no timestamp, so it could be from before this command.
const REMOTE_DELAY: Duration = Duration::from_secs(3);

/// Polls a connector's status after a command has changed the connector. Ignores task states that
/// date from before the change.
pub(crate) struct Watch<'a> {
    api: &'a Api,
    name: &'a str,
    /// The states that the connector and its tasks had before the command changed them. The command
    /// waits until none of these states is reported any longer.
    stale: Vec<Value>,
    timeout: Duration,
    /// Maximum wait for a task in the `RESTARTING` state to recover.
    retry_timeout: Duration,
}

impl<'a> Watch<'a> {
    /// Returns a watch on a connector that does not exist yet.
    pub(crate) const fn new(api: &'a Api, name: &'a str) -> Self {
        let (timeout, retry_timeout) = (Duration::from_secs(30), Duration::from_secs(3));
        Self { api, name, stale: Vec::new(), timeout, retry_timeout }
    }

    /// Records the states of an existing connector and its tasks, so that their restart can be
    /// detected. Call it before changing the connector.
    ///
    /// `is_restarted` receives the whole status and the entry of the connector or of one task. It
    /// returns true if the change restarts that connector or task.
    pub(crate) async fn before_change(
        api: &'a Api,
        name: &'a str,
        Wait { wait }: Wait,
        is_restarted: impl Fn(&Value, &Value) -> bool,
    ) -> Self {
        let mut watch = Self::new(api, name);
        // The change itself reports an unknown connector or a missing grant.
        let status = watch.status().await.unwrap_or_default();
        let restarted = parts(&status).filter(|part| is_restarted(&status, part));
        // A task that is being retried keeps its state and time across a restart.
        watch.stale = restarted.filter(|part| part["state"] != RESTARTING).map(mark).collect();
        watch.timeout = Duration::from_secs(if wait { 120 } else { 10 });
        watch.retry_timeout = Duration::from_secs(if wait { 10 } else { 3 });
        watch
    }

    pub(crate) async fn status(&self) -> Result<Value, CliError> {
        self.api.get(&format!("/connectors/{}/status", segment(self.name))).await
    }

    /// Waits until the connector's tasks run, fail, or are paused or stopped, and returns the
    /// status. Returns `None` on a timeout.
    pub(crate) async fn settled(&self) -> Result<Option<Value>, CliError> {
        let (began, mut progress) = (Instant::now(), output::Progress::new());
        let (mut running, mut retrying) = (None, None);
        loop {
            let status = self.status().await?;
            let is_stale = |part: &Value| {
                let is_remote = part["highwater"]["since"].is_null();
                self.stale.contains(&mark(part)) && !(is_remote && began.elapsed() > REMOTE_DELAY)
            };
            let states = [&status["connector"], telling(&status)].map(|it| it["state"].as_str());
            let is_settled = match states {
                _ if parts(&status).any(is_stale) => false,
                [None | Some("UNASSIGNED"), _] | [Some("RUNNING"), None | Some("UNASSIGNED")] => {
                    false
                }
                [Some("RUNNING"), Some(RESTARTING)] => {
                    retrying.get_or_insert_with(Instant::now).elapsed() >= self.retry_timeout
                }
                [Some("RUNNING"), Some("RUNNING")] => {
                    running.get_or_insert_with(Instant::now).elapsed() >= STABLE
                }
                _ => true,
            };
            if is_settled || began.elapsed() >= self.timeout {
                return Ok(is_settled.then_some(status));
            }
            progress.say(&format!("connector {}: {}", self.name, doing(&status)));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits for the tasks after a connector change, and builds the command's report. Without
    /// `--wait`, a task failure is printed and the command still succeeds.
    ///
    /// `retry` is the command to suggest after a failure.
    pub(crate) async fn report(
        &self,
        (mut document, done): (Value, &str),
        Wait { wait }: Wait,
        retry: &str,
    ) -> Result<Report, CliError> {
        let name = self.name;
        let outcome = self.settled().await.and_then(|status| {
            let status = status.ok_or_else(|| self.timed_out())?;
            failure(name, &status, retry).map_or(Ok(status), Err)
        });
        match outcome {
            Ok(status) => Ok(running(name, document, done, &status)),
            Err(error) if wait => {
                Err(CliError { what: format!("{done}, but {}", error.what), ..error })
            }
            Err(error) => {
                document["error"] = json!(error);
                Ok(Report::new(document, format!("connector {name}: {done}\n{}", error.text())))
            }
        }
    }

    fn timed_out(&self) -> CliError {
        let (name, seconds) = (self.name, self.timeout.as_secs());
        let what = format!("connector {name} has not started within {seconds} s");
        CliError::new(Exit::Failed, "CONNECTOR_NOT_RUNNING", what)
            .kept("the change was made, and the server continues to start the connector")
            .remedy(format!("highwater connector show {}", shell_word(name)))
    }
}

/// Returns the statuses of the connector and of each task.
fn parts(status: &Value) -> impl Iterator<Item = &Value> {
    std::iter::once(&status["connector"]).chain(output::items(&status["tasks"]))
}

fn mark(part: &Value) -> Value {
    json!([part["id"], part["state"], part["highwater"]["since"]])
}

/// Builds a command's success report, with the connector's state, current activity and warnings.
/// `done` names the completed action.
pub(crate) fn running(name: &str, mut document: Value, done: &str, status: &Value) -> Report {
    let state = output::plain(&status["connector"]["state"]);
    let mut text = format!("connector {name}: {done}, {state}: {}", doing(status));
    let warnings = warnings(status);
    text.extend(warnings.iter().map(|warning| format!("\nwarning  {warning}")));
    if !warnings.is_empty() {
        document["warnings"] = json!(warnings);
    }
    Report::new(document, text)
}

/// Returns the error that keeps a connector from running. `retry` is the command to run once the
/// cause is fixed.
pub(crate) fn failure(name: &str, status: &Value, retry: &str) -> Option<CliError> {
    let failed = [telling(status), &status["connector"]]
        .into_iter()
        .find(|part| part["state"] == "FAILED" || part["state"] == RESTARTING)?;
    let error = failed["highwater"]["error"].as_object()?;
    let part = |key: &str| error.get(key).map(output::plain).unwrap_or_default();
    let (state, remedy) = match part("do") {
        remedy if failed["state"] == RESTARTING => {
            ("is not running yet", format!("{remedy}; if you change the configuration: {retry}"))
        }
        remedy => {
            // A restart alone does not apply a corrected file, so the command's own advice replaces it.
            let restart = format!("highwater connector restart {}", output::shell_word(name));
            let fix = remedy
                .trim_end_matches(&format!("; then {restart}"))
                .trim_end_matches(&format!(", then restart the connector ({restart})"));
            let has_command = fix.contains("highwater connector");
            ("failed", if has_command { remedy.clone() } else { format!("{fix}; then {retry}") })
        }
    };
    let what = format!("connector {name} {state}: {}", part("what"));
    Some(CliError::new(Exit::Failed, &part("code"), what).kept(part("kept")).remedy(remedy))
}

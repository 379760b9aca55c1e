//! Reads a connector's status. No I/O.

use serde_json::Value;

use highwater_connector::remedy::{Subcommand, before_restart, followed_by};

use crate::error::{CommandError, Exit};
use crate::text::{items, plain};

/// State of a task that failed and is retried automatically.
pub const RESTARTING: &str = "RESTARTING";

/// Returns the statuses of the tasks.
pub fn tasks(status: &Value) -> &[Value] {
    items(&status["tasks"])
}

/// Returns one of the facts that a task reports.
pub fn task_fact<'a>(task: &'a Value, name: &str) -> Option<&'a str> {
    task["highwater"]["facts"][name].as_str()
}

/// Returns the warnings of all tasks (rule U5).
pub fn warnings(status: &Value) -> Vec<&str> {
    let all = tasks(status).iter().filter_map(|task| task_fact(task, "warnings"));
    all.flat_map(str::lines).filter(|line| !line.is_empty()).collect()
}

/// Returns the status of the task that most needs attention. The order of preference is failed,
/// restarting, unassigned, and finally the first task.
pub fn telling(status: &Value) -> &Value {
    let all = tasks(status);
    let states = ["FAILED", RESTARTING, "UNASSIGNED"].into_iter();
    let mut found = states.filter_map(|state| all.iter().find(|task| task["state"] == state));
    found.next().unwrap_or(&status["tasks"][0])
}

/// Returns the connector's own status entry if the connector has failed or has no tasks. Otherwise
/// returns the entry of the task that most needs attention.
pub fn part(status: &Value) -> &Value {
    let connector = &status["connector"];
    if connector["state"] == "FAILED" || tasks(status).is_empty() {
        return connector;
    }
    telling(status)
}

/// Returns one sentence with the connector's activity or error. If there are several tasks, the
/// sentence names the task.
pub fn doing(status: &Value) -> String {
    let part = part(status);
    let said = said(part).or_else(|| said(&status["connector"])).unwrap_or_else(|| "-".to_owned());
    match &part["id"] {
        Value::Number(id) if tasks(status).len() > 1 => format!("task {id}: {said}"),
        _ => said,
    }
}

/// Returns the current activity of a connector or task. If it reports none, returns the first line
/// of its error trace.
pub fn said(part: &Value) -> Option<String> {
    let mut texts = [&part["highwater"]["activity"], &part["trace"]].into_iter();
    Some(texts.find_map(Value::as_str)?.lines().next()?.to_owned())
}

/// Returns the error that keeps a connector from running. `retry` is the command to run once the
/// cause is fixed.
pub fn failure(name: &str, status: &Value, retry: impl std::fmt::Display) -> Option<CommandError> {
    let failed = [telling(status), &status["connector"]]
        .into_iter()
        .find(|part| part["state"] == "FAILED" || part["state"] == RESTARTING)?;
    let error = failed["highwater"]["error"].as_object()?;
    let part = |key: &str| error.get(key).map(plain).unwrap_or_default();
    let (state, remedy) = match part("do") {
        remedy if failed["state"] == RESTARTING => {
            ("is not running yet", format!("{remedy}; if you change the configuration: {retry}"))
        }
        remedy => {
            // A restart alone does not apply a corrected file, so the command's own advice replaces it.
            let fix = before_restart(&remedy, name);
            let has_command = Subcommand::Connector.is_in(fix);
            ("failed", if has_command { remedy.clone() } else { followed_by(fix, retry) })
        }
    };
    let what = format!("connector {name} {state}: {}", part("what"));
    Some(CommandError::new(Exit::Failed, &part("code"), what).kept(part("kept")).remedy(remedy))
}

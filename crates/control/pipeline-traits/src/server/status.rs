//! Reads a connector's status. No I/O.

use highwater_api::ConnectorState;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice};
use serde::Deserialize;
use serde_json::Value;

use super::typed::or_default;
use crate::error::{CommandError, Exit};
use crate::text::items;

/// The entry of a connector or of one task in a status. Every member may be missing.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StatusEntry {
    /// The task's number. The connector's entry has none.
    pub(super) id: Option<u64>,
    pub(super) state: Option<ConnectorState>,
    trace: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) highwater: EntryAdditions,
}

/// Highwater's additions to an entry of Kafka Connect's status.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct EntryAdditions {
    activity: Option<String>,
    /// The time at which the state began. Another worker may not report it.
    pub(super) since: Option<String>,
    #[serde(deserialize_with = "or_default")]
    error: Option<EntryError>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct EntryError {
    code: String,
    what: String,
    kept: String,
    #[serde(flatten)]
    remedy: Advice,
}

impl StatusEntry {
    pub(super) fn of(entry: &Value) -> Self {
        Self::deserialize(entry).unwrap_or_default()
    }

    /// Returns the first line of the activity, or else of the error trace.
    fn sentence(&self) -> Option<String> {
        let text = self.highwater.activity.as_ref().or(self.trace.as_ref())?;
        text.lines().next().map(str::to_owned)
    }
}

/// Returns the entry of the connector itself.
pub(super) fn connector_entry(status: &Value) -> StatusEntry {
    StatusEntry::of(&status["connector"])
}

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
    let most_urgent = tasks(status).iter().min_by_key(|task| match StatusEntry::of(task).state {
        Some(ConnectorState::Failed) => 0,
        Some(ConnectorState::Restarting) => 1,
        Some(ConnectorState::Unassigned) => 2,
        _ => 3,
    });
    most_urgent.unwrap_or(&Value::Null)
}

/// Returns the connector's own status entry if the connector has failed or has no tasks. Otherwise
/// returns the entry of the task that most needs attention.
pub fn part(status: &Value) -> &Value {
    if connector_entry(status).state == Some(ConnectorState::Failed) || tasks(status).is_empty() {
        return &status["connector"];
    }
    telling(status)
}

/// Returns one sentence with the connector's activity or error. If there are several tasks, the
/// sentence names the task.
pub fn doing(status: &Value) -> String {
    let entry = StatusEntry::of(part(status));
    let sentence = entry.sentence().or_else(|| connector_entry(status).sentence());
    let sentence = sentence.unwrap_or_else(|| "-".to_owned());

    match entry.id {
        Some(id) if tasks(status).len() > 1 => format!("task {id}: {sentence}"),
        _ => sentence,
    }
}

/// Returns the current activity of a connector or task. If it reports none, returns the first line
/// of its error trace.
pub fn said(part: &Value) -> Option<String> {
    StatusEntry::of(part).sentence()
}

/// Returns the error that keeps a connector from running. `retry` is the command to run once the
/// cause is fixed.
pub fn failure(name: &str, status: &Value, retry: impl std::fmt::Display) -> Option<CommandError> {
    let failed = [StatusEntry::of(telling(status)), connector_entry(status)]
        .into_iter()
        .find(|entry| entry.state.as_ref().is_some_and(ConnectorState::is_failing))?;
    let EntryError { code, what, kept, remedy } = failed.highwater.error?;

    let (state, remedy) = if failed.state == Some(ConnectorState::Restarting) {
        ("is not running yet", advice!("{remedy}; if you change the configuration: {retry}"))
    } else {
        // A restart alone does not apply a corrected file, so the command's own advice replaces it.
        let fix = remedy.before_restart(name);
        let has_command = fix.actions().any(Action::manages_connector);
        ("failed", if has_command { remedy } else { fix.followed_by(advice!("{retry}")) })
    };

    let what = format!("{name} {state}: {what}");
    Some(CommandError::new(Exit::Failed, &code, what).kept(kept).remedy(remedy))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_members_and_unknown_states_do_not_hide_a_failed_task() {
        let status = json!({
            "connector": { "state": "RUNNING", "highwater": null },
            "tasks": [
                { "id": 0, "state": "HIBERNATING" },
                { "id": 1, "state": "FAILED", "trace": "X: broken\nat line 1",
                  "highwater": { "since": null, "error": { "code": "X", "what": "broken" } } },
            ],
        });

        assert_eq!(doing(&status), "task 1: X: broken");
        assert_eq!(failure("a", &status, "retry").unwrap().what, "a failed: broken");
        assert_eq!(doing(&Value::Null), "-");
    }
}

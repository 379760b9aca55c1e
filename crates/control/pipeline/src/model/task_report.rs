//! A task's entry in a connector's status. No I/O.

use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::server::status::tasks;
use serde::Deserialize;
use serde_json::Value;

use super::recovery::Failure;
use crate::lenient::{decode_members, or_default};

/// The entry of one task, or of the connector itself.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TaskReport {
    /// The task's number. The connector's entry has none.
    #[serde(deserialize_with = "or_default")]
    pub(crate) id: Option<u64>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) state: Option<ConnectorState>,
    #[serde(rename = "highwater", deserialize_with = "or_default")]
    pub(crate) details: TaskDetails,
}

impl TaskReport {
    pub(crate) fn of(entry: &Value) -> Self {
        decode_members(entry)
    }

    /// Decodes the first task of a connector's `status`. Without a task, the report is empty.
    pub(crate) fn first_in(status: &Value) -> Self {
        tasks(status).first().map(Self::of).unwrap_or_default()
    }
}

/// Highwater's additions to a task's entry.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TaskDetails {
    /// The time at which the state began, or null. It is only compared, to detect a restart.
    pub(crate) since: Value,
    /// A source's generation (rule P4).
    #[serde(deserialize_with = "or_default")]
    pub(crate) generation: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) error: Option<Failure>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) facts: WarningFacts,
    /// Each reader decodes the entries, because an invalid one must fail a wait but not an audit.
    #[serde(deserialize_with = "or_default")]
    pub(crate) stale_tables: Vec<Value>,
}

impl TaskDetails {
    /// Decodes the member `highwater` of a task's entry.
    pub(crate) fn of(additions: &Value) -> Self {
        decode_members(additions)
    }
}

/// The facts that list a task's warnings, one on each line.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WarningFacts {
    #[serde(deserialize_with = "or_default")]
    pub(crate) warnings: String,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unreadable_member_does_not_hide_the_others() {
        let details = json!({ "generation": "a7", "error": 5, "facts": null, "stale_tables": {} });
        let status = json!({ "tasks": [{ "state": "DRAINING", "highwater": details }] });
        let task = TaskReport::first_in(&status);

        assert_eq!(task.state, Some(ConnectorState::from("DRAINING")));
        assert_eq!(task.details.generation.as_deref(), Some("a7"));
        assert!(task.details.error.is_none() && task.details.stale_tables.is_empty());
        assert_eq!(TaskReport::first_in(&Value::Null).state, None);
    }
}

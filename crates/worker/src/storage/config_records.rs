//! Records of the configuration topic that say what operators want: `config_store` reads them.

use highwater_kafka::OutgoingRecord;
use serde_json::{Value, json};

use super::record::record;
use super::target_state::TargetState;
use super::task_configs::TaskConfigs;
use crate::plugins::Properties;

pub(crate) const CONNECTOR: &str = "connector-";
pub(crate) const TASK: &str = "task-";
pub(crate) const COMMIT: &str = "commit-";
pub(crate) const TARGET: &str = "target-state-";
/// Ours; Kafka Connect leaves keys alone that it does not know.
pub(crate) const DECLARED: &str = "highwater-declared-";
pub(crate) const RESTART: &str = "restart-connector-";
/// How the keys begin of levels that all workers are told.
pub(crate) const LOGGER: &str = "logger-cluster-";

/// Key prefix of the records that say how many tasks were fenced.
pub(crate) const FENCING: &str = "tasks-fencing-";

/// Most tasks that a record is believed: more would be asked for one by one.
const MOST_TASKS: u64 = 10_000;

/// Which parts of a connector are started anew (KIP-745).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Restart {
    pub(crate) tasks: bool,
    pub(crate) only_failed: bool,
}

/// Whose a connector is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Mark {
    /// The file that wants it so.
    pub(crate) file: String,
    /// Whether it was not there before the file.
    pub(crate) made: bool,
}

impl Mark {
    pub(crate) fn value(&self) -> Value {
        json!({ "file": self.file, "made": self.made })
    }

    pub(crate) fn from_value(value: &Value) -> Option<Self> {
        let file = value.get("file")?.as_str()?.to_owned();
        Some(Self { file, made: value.get("made")?.as_bool()? })
    }
}

/// Records that set a configuration, its target state, and its tasks.
pub(crate) fn put_connector(
    topic: &str,
    name: &str,
    properties: &Properties,
    target: TargetState,
    tasks: &[Properties],
) -> Vec<OutgoingRecord> {
    let value = json!({ "properties": properties });
    // The state first: a reader that stops in between must not start what shall be stopped.
    let mut records = put_target(topic, name, target, tasks);
    records.insert(1, record(topic, &format!("{CONNECTOR}{name}"), Some(&value)));
    records
}

/// Records that set a target state, and the tasks that follow from it.
pub(crate) fn put_target(
    topic: &str,
    name: &str,
    target: TargetState,
    tasks: &[Properties],
) -> Vec<OutgoingRecord> {
    let mut records = vec![record(topic, &format!("{TARGET}{name}"), Some(&target.value()))];
    records.extend(put_tasks(topic, name, tasks));
    records
}

/// Records that set all tasks of a connector: their configurations count from the commit on.
pub(crate) fn put_tasks(topic: &str, name: &str, tasks: &[Properties]) -> Vec<OutgoingRecord> {
    let task = |(id, properties): (usize, &Properties)| {
        let value = json!({ "properties": properties });
        record(topic, &format!("{TASK}{name}-{id}"), Some(&value))
    };
    let mut records: Vec<_> = tasks.iter().enumerate().map(task).collect();
    let commit = json!({ "tasks": tasks.len() });
    records.push(record(topic, &format!("{COMMIT}{name}"), Some(&commit)));
    records
}

/// The record that says which file wants a connector, or that none does.
pub(crate) fn put_mark(topic: &str, name: &str, mark: Option<&Mark>) -> OutgoingRecord {
    record(topic, &format!("{DECLARED}{name}"), mark.map(Mark::value).as_ref())
}

/// The record that has all workers start a connector anew.
pub(crate) fn restart(topic: &str, name: &str, restart: Restart) -> OutgoingRecord {
    let Restart { tasks, only_failed } = restart;
    let value = json!({ "include-tasks": tasks, "only-failed": only_failed });
    record(topic, &format!("{RESTART}{name}"), Some(&value))
}

/// Records that delete a connector that has these tasks.
pub(crate) fn delete(topic: &str, name: &str, tasks: &TaskConfigs) -> Vec<OutgoingRecord> {
    let tasks = tasks.known().map(|id| format!("{TASK}{name}-{id}"));
    [format!("{CONNECTOR}{name}"), format!("{TARGET}{name}")]
        .into_iter()
        .chain(tasks)
        .chain([format!("{COMMIT}{name}")])
        .map(|key| record(topic, &key, None))
        .collect()
}

/// Returns the record that says how many tasks of a connector were fenced.
pub(crate) fn put_fencing(topic: &str, connector: &str, tasks: usize) -> OutgoingRecord {
    record(topic, &format!("{FENCING}{connector}"), Some(&json!({ "task-count": tasks })))
}

/// The number of tasks that a record of the topic says.
pub(crate) fn tasks_of(value: &Value) -> Option<u32> {
    let tasks = value.get("task-count")?.as_u64()?;
    u32::try_from(tasks.min(MOST_TASKS)).ok()
}

//! Builds the records of the configuration topic. `config_store` reads them.

use highwater_kafka_client::OutgoingRecord;
use serde_json::{Value, json};

use super::record::record;
use super::target_state::TargetState;
use super::task_configs::TaskConfigs;
use crate::plugins::Properties;

pub(crate) const CONNECTOR: &str = "connector-";
pub(crate) const TASK: &str = "task-";
pub(crate) const COMMIT: &str = "commit-";
pub(crate) const TARGET: &str = "target-state-";
/// Key prefix of the records that say which file manages a connector. Kafka Connect ignores keys
/// that it does not know.
pub(crate) const DECLARED: &str = "highwater-declared-";
/// Key prefix of the records of pipelines, which the worker stores but does not interpret.
pub(crate) const PIPELINE: &str = "highwater-pipeline-";
pub(crate) const RESTART: &str = "restart-connector-";
/// Key prefix of cluster-wide log level changes.
pub(crate) const LOGGER: &str = "logger-cluster-";

/// Key prefix of the records that say how many tasks were fenced.
pub(crate) const FENCING: &str = "tasks-fencing-";

/// Upper limit on the task count read from a `tasks-fencing-NAME` record. Each task is fenced
/// separately, so a huge count would cause a huge number of requests.
const MAX_FENCED_TASKS: u64 = 10_000;

/// The options of a connector restart request: whether to include the tasks, and whether to restart
/// only failed instances (KIP-745).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Restart {
    pub(crate) tasks: bool,
    pub(crate) only_failed: bool,
}

/// Marks a connector as managed by a connector file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FileMark {
    /// The name of the file that defines the connector.
    pub(crate) file: String,
    /// True if the connector was created from the file, and did not exist before.
    pub(crate) is_created_from_file: bool,
}

impl FileMark {
    pub(crate) fn value(&self) -> Value {
        json!({ "file": self.file, "made": self.is_created_from_file })
    }

    pub(crate) fn from_value(value: &Value) -> Option<Self> {
        let file = value.get("file")?.as_str()?.to_owned();
        Some(Self { file, is_created_from_file: value.get("made")?.as_bool()? })
    }
}

/// Returns the records that store a connector's configuration, target state and tasks.
pub(crate) fn put_connector(
    topic: &str,
    name: &str,
    properties: &Properties,
    target: TargetState,
    tasks: &[Properties],
) -> Vec<OutgoingRecord> {
    let value = json!({ "properties": properties });
    // The target state goes first, so that a reader that stops in between never starts a connector
    // that should be stopped.
    let mut records = put_target(topic, name, target, tasks);
    records.insert(1, record(topic, &format!("{CONNECTOR}{name}"), Some(&value)));
    records
}

/// Returns the configuration topic records that store a connector's target state, such as PAUSED,
/// and its task configurations.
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

/// Returns the records that store all tasks of a connector. They take effect with the final commit
/// record.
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

/// Returns the record that stores which file manages a connector, or a tombstone for `None`.
pub(crate) fn put_mark(topic: &str, name: &str, mark: Option<&FileMark>) -> OutgoingRecord {
    record(topic, &format!("{DECLARED}{name}"), mark.map(FileMark::value).as_ref())
}

/// Returns the record that stores a pipeline's state, or a tombstone for `None`.
pub(crate) fn put_pipeline(topic: &str, name: &str, value: Option<&Value>) -> OutgoingRecord {
    record(topic, &format!("{PIPELINE}{name}"), value)
}

/// Returns the record that tells all workers to restart a connector.
pub(crate) fn restart(topic: &str, name: &str, restart: Restart) -> OutgoingRecord {
    let Restart { tasks, only_failed } = restart;
    let value = json!({ "include-tasks": tasks, "only-failed": only_failed });
    record(topic, &format!("{RESTART}{name}"), Some(&value))
}

/// Returns the tombstones that delete a connector and its tasks.
pub(crate) fn delete(topic: &str, name: &str, tasks: &TaskConfigs) -> Vec<OutgoingRecord> {
    let tasks = tasks.task_ids().map(|id| format!("{TASK}{name}-{id}"));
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

/// Reads the task count from a fencing record's value.
pub(crate) fn tasks_of(value: &Value) -> Option<u32> {
    let tasks = value.get("task-count")?.as_u64()?;
    u32::try_from(tasks.min(MAX_FENCED_TASKS)).ok()
}

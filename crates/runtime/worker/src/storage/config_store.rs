//! Connector configurations and target states, in the format of Kafka Connect's
//! `config.storage.topic`.
//!
//! The keys are `connector-NAME`, `task-NAME-N`, `commit-NAME` and `target-state-NAME`. Values are
//! JSON without a schema, and a tombstone deletes. `restart-connector-NAME` and
//! `logger-cluster-NAME` are commands to all workers. `highwater-declared-NAME` names the file that
//! manages a connector, and `highwater-pipeline-NAME` holds a pipeline's state. Other keys are
//! ignored. `task_configs` interprets the task records, and `config_records` builds the records to
//! write.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::config_records::{
    COMMIT, CONNECTOR, DECLARED, FENCING, FileMark, LOGGER, PIPELINE, RESTART, Restart, TARGET,
    TASK, tasks_of,
};
use super::target_state::TargetState;
use super::task_configs::TaskConfigs;
use crate::plugins::Properties;

#[cfg(test)]
use highwater_kafka_client::OutgoingRecord;

/// An action that a configuration record requires of a worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// A change to the named connector and its tasks is complete, or the connector was deleted.
    Settled(String),
    /// The named connector must be restarted.
    Restart(String, Restart),
    /// The named logger must be set to this level.
    Level(String, String),
}

impl Effect {
    /// Returns the name of the connector or logger.
    pub(crate) fn name(&self) -> &str {
        let (Self::Settled(name) | Self::Restart(name, _) | Self::Level(name, _)) = self;
        name
    }
}

/// The contents of the configuration topic, as far as it has been read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ConfigState {
    properties: BTreeMap<String, Properties>,
    /// The revision of each connector's latest configuration.
    revisions: BTreeMap<String, u64>,
    /// The number of connector configurations read so far, from which revisions are numbered. The
    /// count covers all connectors, so a recreated connector never reuses a revision.
    last_revision: u64,
    targets: BTreeMap<String, TargetState>,
    tasks: BTreeMap<String, TaskConfigs>,
    /// The number of tasks in each connector's latest `tasks-fencing-NAME` record, by connector
    /// name.
    fenced: BTreeMap<String, u32>,
    /// The file that manages each file-defined connector, by connector name.
    marks: BTreeMap<String, FileMark>,
    /// The record of each pipeline, by name.
    pipelines: BTreeMap<String, Value>,
    /// Connectors whose tasks changed since the last fencing, so that their previous tasks must
    /// still be fenced.
    unfenced: BTreeSet<String>,
}

impl ConfigState {
    /// Returns the names of all connectors, sorted.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.properties.keys().map(String::as_str)
    }

    /// Returns a connector's properties, or `None` if it does not exist.
    pub(crate) fn properties(&self, name: &str) -> Option<&Properties> {
        self.properties.get(name)
    }

    /// Returns the revision of a connector's configuration, or 0 if it does not exist. Revisions
    /// are local to this process and never repeat.
    pub(crate) fn revision(&self, name: &str) -> u64 {
        self.revisions.get(name).copied().unwrap_or(0)
    }

    /// Returns a connector's target state.
    pub(crate) fn target(&self, name: &str) -> TargetState {
        self.targets.get(name).copied().unwrap_or_default()
    }

    /// Returns a connector's stored task configurations.
    pub(crate) fn tasks(&self, name: &str) -> &TaskConfigs {
        const NONE: &TaskConfigs = &TaskConfigs::none();
        self.tasks.get(name).unwrap_or(NONE)
    }

    /// Returns the number of a connector's tasks, or 0 if some of their records are missing.
    pub(crate) fn task_count(&self, name: &str) -> usize {
        self.tasks(name).committed().map_or(0, |tasks| tasks.len())
    }

    /// Returns the number of tasks in each connector's latest `tasks-fencing-NAME` record.
    ///
    /// The number is kept after the connector is deleted, because a new connector of the same name
    /// reuses the transactional IDs.
    pub(crate) const fn fenced(&self) -> &BTreeMap<String, u32> {
        &self.fenced
    }

    /// Returns the file that manages each file-defined connector, by connector name.
    pub(crate) const fn marks(&self) -> &BTreeMap<String, FileMark> {
        &self.marks
    }

    /// Returns the record of each pipeline, by name.
    pub(crate) const fn pipelines(&self) -> &BTreeMap<String, Value> {
        &self.pipelines
    }

    /// Returns which file manages a connector, if any does.
    pub(crate) fn mark(&self, name: &str) -> Option<&FileMark> {
        self.marks.get(name)
    }

    /// Returns true if the connector's previous tasks must still be fenced.
    pub(crate) fn is_fence_due(&self, name: &str) -> bool {
        let tasks = self.task_count(name);
        let fenced = self.fenced.get(name).and_then(|fenced| usize::try_from(*fenced).ok());
        tasks > 0 && (self.unfenced.contains(name) || fenced != Some(tasks))
    }

    /// Returns true if no connector has any state left. Ignores the revision counter.
    #[cfg(any(test, feature = "fuzz"))]
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self { last_revision: self.last_revision, ..Self::default() }
    }

    /// Applies one record of the topic and returns its effect. Unreadable records are ignored.
    pub(crate) fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Effect> {
        let key = key.and_then(|key| std::str::from_utf8(key).ok())?;
        let is_readable = if let Some(name) = key.strip_prefix(TARGET) {
            put(&mut self.targets, name, value, TargetState::from_value)
        } else if let Some(name) = key.strip_prefix(CONNECTOR) {
            self.apply_connector(name, value)
        } else if let Some(task) = key.strip_prefix(TASK) {
            self.apply_task(task, value)
        } else if let Some(name) = key.strip_prefix(COMMIT) {
            self.apply_commit(name, value)
        } else if let Some(name) = key.strip_prefix(FENCING) {
            self.unfenced.remove(name);
            put(&mut self.fenced, name, value, tasks_of)
        } else if let Some(name) = key.strip_prefix(DECLARED) {
            put(&mut self.marks, name, value, FileMark::from_value)
        } else if let Some(name) = key.strip_prefix(PIPELINE) {
            put(&mut self.pipelines, name, value, |record| Some(record.clone()))
        } else {
            true
        };
        if !is_readable {
            tracing::error!(key, "ignoring an unreadable record in the configuration topic");
            return None;
        }
        effect_of(key, value)
    }

    /// Returns false if the record is unreadable, as do `apply_task` and `apply_commit`.
    fn apply_connector(&mut self, name: &str, value: Option<&[u8]>) -> bool {
        let is_readable = put(&mut self.properties, name, value, properties_of);
        match value {
            Some(_) if is_readable => {
                self.last_revision += 1;
                self.revisions.insert(name.to_owned(), self.last_revision);
            }
            Some(_) => {}
            None => drop(self.revisions.remove(name)),
        }
        is_readable
    }

    fn apply_task(&mut self, task: &str, value: Option<&[u8]>) -> bool {
        let Some((name, id)) = task.rsplit_once('-') else { return false };
        let Ok(id) = id.parse() else { return false };
        let Ok(properties) = read(value, properties_of) else { return false };
        self.change_tasks(name, |tasks| tasks.task(id, properties));
        true
    }

    fn apply_commit(&mut self, name: &str, value: Option<&[u8]>) -> bool {
        let count = |value: &Value| value.get("tasks")?.as_u64()?.try_into().ok();
        let Ok(count) = read(value, count) else { return false };
        self.change_tasks(name, |tasks| tasks.commit(count));
        match count {
            Some(1..) => drop(self.unfenced.insert(name.to_owned())),
            _ => drop(self.unfenced.remove(name)),
        }
        true
    }

    fn change_tasks(&mut self, name: &str, change: impl FnOnce(&mut TaskConfigs)) {
        let tasks = self.tasks.entry(name.to_owned()).or_default();
        change(tasks);
        if *tasks == TaskConfigs::none() {
            self.tasks.remove(name);
        }
    }

    /// Updates this in-memory state with outgoing `records`, as if they had been read from the
    /// configuration topic. Writes nothing to the topic.
    #[cfg(test)]
    pub(crate) fn apply_written(&mut self, records: &[OutgoingRecord]) {
        for record in records {
            self.apply(record.key.as_deref(), record.value.as_deref());
        }
    }
}

/// Returns a record's effect. A connector change takes effect only at its commit record, which is
/// written last.
fn effect_of(key: &str, value: Option<&[u8]>) -> Option<Effect> {
    if let Some(name) = key.strip_prefix(COMMIT) {
        return Some(Effect::Settled(name.to_owned()));
    }
    let value: Value = serde_json::from_slice(value?).ok()?;
    if let Some(name) = key.strip_prefix(RESTART) {
        let flag = |key| value.get(key).and_then(Value::as_bool);
        let restart = Restart { tasks: flag("include-tasks")?, only_failed: flag("only-failed")? };
        return Some(Effect::Restart(name.to_owned(), restart));
    }
    let name = key.strip_prefix(LOGGER)?;
    let level = value.get("level")?.as_str()?;
    Some(Effect::Level(name.to_owned(), level.to_owned()))
}

/// Inserts a record's value into `map`, or removes the entry for a tombstone. Returns false if the
/// value is unreadable.
fn put<T>(
    map: &mut BTreeMap<String, T>,
    name: &str,
    value: Option<&[u8]>,
    parse: impl FnOnce(&Value) -> Option<T>,
) -> bool {
    match read(value, parse) {
        Ok(Some(value)) => drop(map.insert(name.to_owned(), value)),
        Ok(None) => drop(map.remove(name)),
        Err(Unreadable) => return false,
    }
    true
}

/// The error for a value that cannot be parsed, as distinct from a tombstone.
struct Unreadable;

fn read<T>(
    value: Option<&[u8]>,
    parse: impl FnOnce(&Value) -> Option<T>,
) -> Result<Option<T>, Unreadable> {
    let Some(value) = value else { return Ok(None) };
    let value = serde_json::from_slice(value).map_err(|_| Unreadable)?;
    parse(&value).map(Some).ok_or(Unreadable)
}

fn properties_of(value: &Value) -> Option<Properties> {
    let properties = value.get("properties")?.as_object()?;
    let text = |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
    Some(properties.iter().filter_map(text).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::storage::config_records::{delete, put_connector, put_target, restart};
    use crate::storage::record::record;

    fn properties() -> Properties {
        [("connector.class", "fake"), ("topic.prefix", "shop")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into()
    }

    fn keys(records: &[OutgoingRecord]) -> Vec<String> {
        let key = |record: &OutgoingRecord| {
            String::from_utf8(record.key.clone().unwrap_or_default().to_vec()).unwrap()
        };
        records.iter().map(key).collect()
    }

    #[test]
    fn a_replay_restores_what_was_written() {
        let mut state = ConfigState::default();
        let tasks = [properties(), properties()];
        state.apply_written(&put_connector("c", "a-b", &properties(), TargetState::Paused, &tasks));
        assert_eq!(state.names().collect::<Vec<_>>(), ["a-b"]);
        assert_eq!(state.properties("a-b"), Some(&properties()));
        assert_eq!(state.target("a-b"), TargetState::Paused);
        assert_eq!(state.tasks("a-b").committed().unwrap().len(), 2);

        state.apply_written(&put_target("c", "a-b", TargetState::Stopped, &[]));
        assert_eq!(state.target("a-b"), TargetState::Stopped);
        assert_eq!(state.tasks("a-b").committed().unwrap().len(), 0);
        let deleted = delete("c", "a-b", state.tasks("a-b"));
        assert_eq!(keys(&deleted)[2..4], ["task-a-b-0", "task-a-b-1"]);
        state.apply_written(&deleted);
        assert!(state.is_empty(), "{state:?}");
    }

    #[test]
    fn recreated_connector_gets_a_new_revision() {
        let mut state = ConfigState::default();
        let put = |name| put_connector("c", name, &properties(), TargetState::Stopped, &[]);
        let mut seen = BTreeSet::new();
        for name in ["a", "b", "a", "a"] {
            state.apply_written(&put(name));
            assert!(seen.insert(state.revision(name)), "{seen:?}");
            state.apply_written(&delete("c", name, state.tasks(name)));
            assert_eq!(state.revision(name), 0);
        }
    }

    #[test]
    fn the_format_is_kafka_connects() {
        let tasks = [properties()];
        let records = put_connector("c", "a", &properties(), TargetState::Started, &tasks);
        assert_eq!(keys(&records), ["target-state-a", "connector-a", "task-a-0", "commit-a"]);
        let text = |at: usize| String::from_utf8(records[at].value.clone().unwrap().to_vec());
        assert_eq!(text(0).unwrap(), r#"{"state":"STARTED","state.v2":"STARTED"}"#);
        assert_eq!(
            text(1).unwrap(),
            r#"{"properties":{"connector.class":"fake","topic.prefix":"shop"}}"#
        );
        assert_eq!(text(3).unwrap(), r#"{"tasks":1}"#);
    }

    #[test]
    fn a_stopped_connector_has_no_tasks_and_older_workers_see_it_paused() {
        let records = put_target("c", "a", TargetState::Stopped, &[]);
        assert_eq!(keys(&records), ["target-state-a", "commit-a"]);
        assert_eq!(
            records[0].value.as_deref(),
            Some(br#"{"state":"PAUSED","state.v2":"STOPPED"}"#.as_slice())
        );
    }

    #[test]
    fn target_state_from_an_older_worker_is_read() {
        let mut state = ConfigState::default();
        state.apply(Some(b"target-state-a"), Some(br#"{"state":"PAUSED"}"#));
        assert_eq!(state.target("a"), TargetState::Paused);
    }

    #[test]
    fn damaged_record_does_not_change_the_state() {
        let mut state = ConfigState::default();
        let tasks = [properties()];
        state.apply_written(&put_connector("c", "a", &properties(), TargetState::Started, &tasks));
        let before = state.clone();
        for (key, value) in [
            (&b"connector-a"[..], &b"garbage"[..]),
            (b"connector-a", b"{}"),
            (b"target-state-a", b"garbage"),
            (b"target-state-a", br#"{"state":"NO SUCH"}"#),
            (b"task-a-0", b"garbage"),
            (b"task-a-x", b"{}"),
            (b"commit-a", br#"{"tasks":-1}"#),
        ] {
            state.apply(Some(key), Some(value));
            assert_eq!(state, before);
        }
    }

    #[test]
    fn connector_change_takes_effect_at_the_task_commit() {
        let mut state = ConfigState::default();
        let mut changes = |records: &[OutgoingRecord]| -> Vec<Effect> {
            let apply = |record: &OutgoingRecord| {
                state.apply(record.key.as_deref(), record.value.as_deref())
            };
            records.iter().filter_map(apply).collect()
        };
        let settled = || vec![Effect::Settled("a".to_owned())];
        let put = put_connector("c", "a", &properties(), TargetState::Started, &[properties()]);
        assert_eq!(changes(&put), settled());
        assert_eq!(changes(&put_target("c", "a", TargetState::Stopped, &[])), settled());
        let wanted = Restart { tasks: true, only_failed: false };
        let told = restart("c", "a", wanted);
        assert_eq!(
            told.value.as_deref(),
            Some(&br#"{"include-tasks":true,"only-failed":false}"#[..])
        );
        assert_eq!(changes(&[told]), [Effect::Restart("a".to_owned(), wanted)]);
        let level = record("c", "logger-cluster-x", Some(&json!({ "level": "DEBUG" })));
        assert_eq!(changes(&[level]), [Effect::Level("x".to_owned(), "DEBUG".to_owned())]);
        let deleted = delete("c", "a", state.tasks("a"));
        let last = deleted.last().unwrap();
        assert_eq!(state.apply(last.key.as_deref(), None), Some(Effect::Settled("a".to_owned())));
    }

    #[test]
    fn fencing_is_due_once_for_each_new_set_of_tasks() {
        let mut state = ConfigState::default();
        let tasks = [properties()];
        let fenced = |state: &mut ConfigState| {
            state.apply(Some(b"tasks-fencing-a"), Some(br#"{"task-count":1}"#));
        };
        state.apply_written(&put_connector("c", "a", &properties(), TargetState::Started, &tasks));
        assert!(state.is_fence_due("a"));
        fenced(&mut state);
        assert!(!state.is_fence_due("a"));
        state.apply_written(&put_target("c", "a", TargetState::Stopped, &[]));
        assert!(!state.is_fence_due("a"), "nobody starts");
        state.apply_written(&put_target("c", "a", TargetState::Started, &tasks));
        assert!(state.is_fence_due("a"));
        fenced(&mut state);
        state.apply(Some(b"tasks-fencing-a"), Some(br#"{"task-count":3}"#));
        assert!(state.is_fence_due("a"), "others than these were fenced last");
    }

    #[test]
    fn damaged_and_unknown_records_are_ignored() {
        let mut state = ConfigState::default();
        for (key, value) in [
            (Some(&b"connector-a"[..]), Some(&b"{"[..])),
            (Some(b"\xff"), Some(b"{}")),
            (None, None),
            (Some(b"session-key"), Some(b"{\"key\":\"x\"}")),
        ] {
            state.apply(key, value);
        }
        assert_eq!(state, ConfigState::default());
    }
}

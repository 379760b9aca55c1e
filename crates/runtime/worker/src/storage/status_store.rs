//! Statuses, in the format of Kafka Connect's `status.storage.topic`: keys `status-connector-NAME`
//! and `status-task-NAME-N`, value `{state, trace, worker_id, generation, version}`. A tombstone
//! deletes the status.

use std::collections::BTreeMap;

use highwater_kafka_client::OutgoingRecord;
use serde_json::{Value, json};

use super::record::record;
use crate::distributed::Work;
use crate::status::{State, Status, StoredStatus, error_json};

const CONNECTOR: &str = "status-connector-";
const TASK: &str = "status-task-";

/// The statuses of all connectors and tasks, as far as the topic has been read.
pub(crate) type StoredStatuses = BTreeMap<Work, StoredStatus>;

/// The worker that reports a status, with its group generation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatusAuthor<'a> {
    pub(crate) worker_id: &'a str,
    pub(crate) generation: i32,
}

impl Work {
    fn status_key(&self) -> String {
        match self {
            Self::Connector(name) => format!("{CONNECTOR}{name}"),
            Self::Task(name, id) => format!("{TASK}{name}-{id}"),
        }
    }

    fn of_status_key(key: &str) -> Option<Self> {
        if let Some(name) = key.strip_prefix(CONNECTOR) {
            return Some(Self::Connector(name.to_owned()));
        }
        let (name, id) = key.strip_prefix(TASK)?.rsplit_once('-')?;
        Some(Self::Task(name.to_owned(), id.parse().ok()?))
    }

    /// Returns the record that stores `status` for this connector or task.
    pub(crate) fn status_record(
        &self,
        topic: &str,
        status: &Status,
        author: StatusAuthor<'_>,
        version: Option<&str>,
    ) -> OutgoingRecord {
        let mut value = json!({
            "state": status.state.name(),
            "trace": status.trace(),
            "worker_id": author.worker_id,
            "generation": author.generation,
            "version": version,
        });
        if let Some(error) = &status.error {
            value["error"] = error_json(error);
        }
        record(topic, &self.status_key(), Some(&value))
    }

    /// Returns the tombstone that deletes the status of this connector or task.
    pub(crate) fn status_tombstone(&self, topic: &str) -> OutgoingRecord {
        record(topic, &self.status_key(), None)
    }
}

/// Applies one record of the status topic. Unreadable records are ignored.
pub(crate) fn apply(statuses: &mut StoredStatuses, key: Option<&[u8]>, value: Option<&[u8]>) {
    let key = key.and_then(|key| std::str::from_utf8(key).ok());
    let Some(work) = key.and_then(Work::of_status_key) else { return };
    match value.map(parse_status) {
        None => drop(statuses.remove(&work)),
        Some(Some(status)) => drop(statuses.insert(work, status)),
        Some(None) => tracing::warn!(key, "a record of the status topic cannot be read"),
    }
}

fn parse_status(value: &[u8]) -> Option<StoredStatus> {
    let value: Value = serde_json::from_slice(value).ok()?;
    let text = |key| value.get(key).and_then(Value::as_str).map(str::to_owned);
    Some(StoredStatus {
        state: State::from_name(&text("state")?)?,
        trace: text("trace"),
        error: value.get("error").and_then(|it| serde_json::from_value(it.clone()).ok()),
        worker_id: text("worker_id").unwrap_or_default(),
        generation: value.get("generation").and_then(Value::as_i64).unwrap_or_default(),
        version: text("version"),
    })
}

/// Returns the stored statuses of a connector's tasks, by task ID.
pub(crate) fn of_connector<'a>(
    statuses: &'a StoredStatuses,
    name: &str,
) -> impl Iterator<Item = (u32, &'a StoredStatus)> {
    let first = Work::Task(name.to_owned(), 0);
    let last = Work::Task(name.to_owned(), u32::MAX);
    statuses.range(first..=last).filter_map(|(work, status)| match work {
        Work::Task(_, id) => Some((*id, status)),
        Work::Connector(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEAKER: StatusAuthor<'_> = StatusAuthor { worker_id: "w:1", generation: 7 };

    fn task(name: &str, id: u32) -> Work {
        Work::Task(name.to_owned(), id)
    }

    #[test]
    fn the_format_is_kafka_connects() {
        let mut status = Status::unassigned();
        status.enter(State::Running, None, "Reads");
        let record = task("a", 3).status_record("s", &status, SPEAKER, Some("0.1.0"));
        assert_eq!(record.key.as_deref(), Some(b"status-task-a-3".as_slice()));
        let value: Value = serde_json::from_slice(record.value.as_ref().unwrap()).unwrap();
        let expected = json!({
            "state": "RUNNING", "trace": null, "worker_id": "w:1", "generation": 7,
            "version": "0.1.0",
        });
        assert_eq!(value, expected);
        assert_eq!(task("a", 3).status_tombstone("s").value, None);
    }

    #[test]
    fn replay_restores_all_statuses() {
        let mut book = StoredStatuses::new();
        let mut status = Status::unassigned();
        status.enter(State::Paused, None, "");
        let mut say = |record: OutgoingRecord| {
            apply(&mut book, record.key.as_deref(), record.value.as_deref());
        };
        let parts = [task("a", 0), task("b", 1), task("b", 12), task("b-1", 12), task("c", 0)];
        parts.iter().for_each(|part| say(part.status_record("s", &status, SPEAKER, None)));
        say(task("c", 0).status_tombstone("s"));
        for (key, value) in [
            ("status-task-b-x", "{}"),
            ("status-topic-t:connector-b", "{}"),
            ("status-task-a-0", "garbage"),
            ("status-task-a-0", r#"{"state":"ODD"}"#),
        ] {
            apply(&mut book, Some(key.as_bytes()), Some(value.as_bytes()));
        }

        assert_eq!(book.keys().collect::<Vec<_>>(), parts[..4].iter().collect::<Vec<_>>());
        let of_b: Vec<_> = of_connector(&book, "b").collect();
        assert_eq!(of_b.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [1, 12]);
        let state = of_b[0].1.state;
        let worker = of_b[0].1.worker_id.as_str();
        assert_eq!((state, worker, of_b[0].1.generation), (State::Paused, "w:1", 7));
    }
}

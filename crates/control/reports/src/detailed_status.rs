//! A connector's status with Highwater's additions, as the reports and the commands read it.
//!
//! Every member is optional: Kafka Connect's workers send no additions.

use highwater_api::overview::ConnectorKind;
use highwater_api::snapshots::StaleTable;
use highwater_api::{ConnectorState, Received};
use highwater_connector::remedy::Advice;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The answer of `GET /connectors/NAME/status`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct DetailedStatus {
    /// The connector's name.
    pub name: Option<String>,
    /// Its direction.
    #[serde(rename = "type")]
    pub kind: Option<ConnectorKind>,
    /// The connector itself.
    pub connector: ConnectorPart,
    /// Its tasks.
    pub tasks: Vec<ConnectorPart>,
}

impl DetailedStatus {
    /// Decodes a status. Any other value gives a status without a state or tasks.
    pub fn of(status: &Value) -> Self {
        Self::deserialize(status).unwrap_or_default()
    }

    /// Returns true if the connector reads from the log.
    pub fn is_sink(&self) -> bool {
        self.kind == Some(ConnectorKind::Sink)
    }

    /// Returns true if the connector is stopped and its tasks have ended.
    pub fn has_stopped(&self) -> bool {
        self.connector.is(ConnectorState::Stopped) && self.tasks.is_empty()
    }

    /// Returns a fact of the first task that reports it.
    pub fn task_fact(&self, name: &str) -> Option<&str> {
        self.tasks.iter().find_map(|task| task.fact(name))
    }

    /// Returns a fact of each task that reports it.
    pub fn task_facts<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.tasks.iter().filter_map(move |task| task.fact(name))
    }

    /// Returns the stale tables of all tasks.
    pub fn stale_tables(&self) -> impl Iterator<Item = &StaleTable> {
        self.tasks.iter().flat_map(|task| &task.details.stale_tables)
    }
}

/// The status of one task, or of a connector without its tasks.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ConnectorPart {
    /// The task's number. `None` for the connector.
    pub id: Option<u32>,
    /// Its state.
    pub state: Option<ConnectorState>,
    /// The worker that runs it.
    pub worker_id: Option<String>,
    /// Its error as text.
    pub trace: Option<String>,
    /// Highwater's additions.
    #[serde(rename = "highwater")]
    pub details: PartDetails,
}

impl ConnectorPart {
    /// Decodes one entry of a status. Any other value gives a part without a state.
    pub fn of(part: &Value) -> Self {
        Self::deserialize(part).unwrap_or_default()
    }

    /// Returns true if the part is in this state.
    pub fn is(&self, state: ConnectorState) -> bool {
        self.state == Some(state)
    }

    /// Returns one of the named values that the part reports.
    pub fn fact(&self, name: &str) -> Option<&str> {
        self.details.facts.as_ref()?.get(name)?.as_str()
    }

    /// Returns true if the part runs and does not keep failing. A task that keeps failing is RUNNING
    /// for a moment after each restart.
    pub(crate) fn runs_steadily(&self) -> bool {
        self.is(ConnectorState::Running) && self.details.restarts < 2
    }
}

/// Highwater's additions to the status of a connector or task.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct PartDetails {
    /// One sentence about its progress.
    pub activity: Option<String>,
    /// The time at which its state began.
    pub since: Option<String>,
    /// Whether it runs on a server that does not report its state.
    pub unknown: bool,
    /// The error with which it has failed, or after which it is retried.
    pub error: Option<Received<ReportedError>>,
    /// The reason why it makes no progress.
    pub blocked: Option<Received<ReportedError>>,
    /// The time since which a sink's target has confirmed no record.
    pub unconfirmed_since: Option<String>,
    /// The number of restarts in a row.
    pub restarts: u32,
    /// Its named values.
    pub facts: Option<Map<String, Value>>,
    /// The tables that need a snapshot.
    pub stale_tables: Vec<StaleTable>,
    /// The number of a sink's pending dead letters.
    pub dead_letters: Option<String>,
    /// The data that the source retains. `None` until the source has been queried, and empty if it
    /// retains nothing.
    #[serde(deserialize_with = "queried_hold")]
    pub hold: Option<Received<SourceHold>>,
}

/// An error in a status or in a source's report.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ReportedError {
    /// The stable error code.
    pub code: Option<String>,
    /// The cause.
    pub what: Option<String>,
    /// The data that is safe.
    pub kept: Option<String>,
    /// The action to take.
    #[serde(rename = "do")]
    pub remedy: Option<String>,
    #[serde(default)]
    advised: Vec<Value>,
    /// The time at which it began to block the task.
    pub since: Option<String>,
}

impl ReportedError {
    /// Returns the remedy with its steps.
    pub fn advice(&self) -> Advice {
        Advice::received(self.remedy.clone().unwrap_or_default(), &self.advised)
    }
}

/// The transaction log, such as WAL, that a source database retains for a connector.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct SourceHold {
    /// A description.
    pub says: Option<String>,
    /// The action to take.
    #[serde(rename = "do")]
    pub remedy: Option<String>,
    /// The way to free the log after the connector is deleted.
    pub by_hand: Option<String>,
    /// Whether the source or unread data is known to be at risk.
    pub pressing: bool,
    /// The numbers in the description, by name.
    pub facts: Map<String, Value>,
}

/// Reads null as an empty hold, so that it differs from an absent member.
fn queried_hold<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Received<SourceHold>>, D::Error> {
    let hold = Option::<Received<SourceHold>>::deserialize(deserializer)?;
    Ok(Some(hold.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_of_kafka_connect_is_read_without_additions() {
        let connector = json!({ "state": "DESTROYED", "worker_id": "w:1", "version": null });
        let task = json!({ "id": 3, "state": "RUNNING", "worker_id": "w:1" });
        let status = DetailedStatus::of(&json!({ "connector": connector, "tasks": [task] }));

        assert_eq!(status.connector.state, Some(ConnectorState::from("DESTROYED")));
        assert!(status.tasks[0].runs_steadily());
        assert_eq!(status.task_fact("warnings"), None);
    }

    #[test]
    fn a_hold_is_absent_empty_or_kept_as_sent() {
        let hold = |details: Value| {
            let part = ConnectorPart::of(&json!({ "highwater": details }));
            part.details.hold.map(|hold| hold.json.to_string())
        };

        assert_eq!(hold(json!({})), None);
        assert_eq!(hold(json!({ "hold": null })).unwrap(), "null");
        let sent = json!({ "seen": "then", "says": "unknown" });
        assert_eq!(hold(json!({ "hold": sent })).unwrap(), sent.to_string());
    }
}

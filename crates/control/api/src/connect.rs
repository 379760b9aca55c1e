//! Kafka Connect's statuses and offsets. The `highwater` members hold additions whose fields vary.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::json::open_enum;
use crate::schema;

open_enum! {
    /// The state of a connector or task.
    ConnectorState {
        /// No worker runs it yet.
        Unassigned = "UNASSIGNED",
        /// It runs.
        Running = "RUNNING",
        /// It is paused, and keeps its tasks.
        Paused = "PAUSED",
        /// It has failed, and needs a restart.
        Failed = "FAILED",
        /// It is restarting, or is retried after a failure.
        Restarting = "RESTARTING",
        /// It is stopped, and has no tasks.
        Stopped = "STOPPED",
    }
}

impl ConnectorState {
    /// Returns true if it is paused or stopped.
    pub const fn is_inactive(&self) -> bool {
        matches!(self, Self::Paused | Self::Stopped)
    }

    /// Returns true if it has failed, whether or not it is retried.
    pub const fn is_failing(&self) -> bool {
        matches!(self, Self::Failed | Self::Restarting)
    }
}

open_enum! {
    /// The direction of a connector.
    ConnectorDirection {
        /// It writes to the log.
        Source = "source",
        /// It reads from the log.
        Sink = "sink",
        /// Its class is not installed.
        Unknown = "unknown",
    }
}

/// The status of a connector and its tasks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status", deny_unknown_fields)]
pub struct ConnectorStatus {
    /// The connector's name.
    pub name: String,
    /// The connector itself.
    pub connector: InstanceStatus,
    /// Its tasks.
    pub tasks: Vec<TaskStatus>,
    /// Its direction.
    #[serde(rename = "type")]
    #[schemars(schema_with = "ConnectorDirection::json_schema")]
    pub direction: ConnectorDirection,
}

impl ConnectorStatus {
    /// Returns the task that most needs attention, or else the first one.
    pub fn worst_task(&self) -> Option<&TaskStatus> {
        self.tasks.iter().min_by_key(|task| match task.state {
            ConnectorState::Failed => 0,
            ConnectorState::Restarting => 1,
            ConnectorState::Unassigned => 2,
            _ => 3,
        })
    }

    /// Returns the state of the task that most needs attention.
    pub fn task_state(&self) -> Option<ConnectorState> {
        self.worst_task().map(|task| task.state.clone())
    }

    /// Returns true if a task has failed, whether or not it is retried.
    pub fn has_failing_task(&self) -> bool {
        self.tasks.iter().any(|task| task.state.is_failing())
    }
}

/// The status of a connector without its tasks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ConnectorState", deny_unknown_fields)]
pub struct InstanceStatus {
    /// Its state.
    #[schemars(schema_with = "ConnectorState::json_schema")]
    pub state: ConnectorState,
    /// The worker that runs it.
    pub worker_id: String,
    /// Its error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// The version of its plugin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Highwater's additions to the Kafka Connect response.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schemars(with = "Map<String, Value>")]
    pub highwater: Value,
}

/// The status of a task.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TaskState", deny_unknown_fields)]
pub struct TaskStatus {
    /// Its number.
    pub id: u32,
    /// Its state.
    #[schemars(schema_with = "ConnectorState::json_schema")]
    pub state: ConnectorState,
    /// The worker that runs it.
    pub worker_id: String,
    /// Its error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// The version of its plugin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Highwater's additions to the Kafka Connect response.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schemars(with = "Map<String, Value>")]
    pub highwater: Value,
}

impl TaskStatus {
    /// Adds a task's number to its status.
    pub fn new(id: u32, status: InstanceStatus) -> Self {
        let InstanceStatus { state, worker_id, trace, version, highwater } = status;
        Self { id, state, worker_id, trace, version, highwater }
    }

    /// Returns one of the named values that the task reports.
    pub fn fact(&self, name: &str) -> Option<&str> {
        self.highwater["facts"][name].as_str()
    }
}

/// A connector's stored offsets (KIP-875).
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Offsets", deny_unknown_fields)]
pub struct ConnectorOffsets {
    /// The partitions that have an offset.
    pub offsets: Vec<ConnectorOffset>,
}

/// The offset of one partition.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct ConnectorOffset {
    /// The partition, in the connector's own terms.
    pub partition: Map<String, Value>,
    /// The position in it.
    pub offset: Map<String, Value>,
    /// Highwater's additions to the Kafka Connect response.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schemars(with = "Map<String, Value>")]
    pub highwater: Value,
}

/// Returns the OpenAPI schemas of these types, by name.
pub fn connect_schemas() -> Value {
    let mut generator =
        schema::openapi_settings().with_transform(schema::omit_nulls).into_generator();
    generator.subschema_for::<ConnectorStatus>();
    generator.subschema_for::<ConnectorOffsets>();
    json!(generator.take_definitions(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATUS: &str = concat!(
        r#"{"name":"a","connector":{"state":"DRAINING","worker_id":"w"},"tasks":["#,
        r#"{"id":0,"state":"RUNNING","worker_id":"w"},{"id":1,"state":"FAILED","worker_id":"w","#,
        r#""trace":"t","version":"1","highwater":{"facts":{"n":"7"}}}],"type":"sink"}"#,
    );

    #[test]
    fn a_status_keeps_its_order_and_an_unknown_state() {
        let status: ConnectorStatus = serde_json::from_str(STATUS).unwrap();
        assert_eq!(json!(status).to_string(), STATUS);
        assert_eq!(status.worst_task().unwrap().fact("n"), Some("7"));
    }

    #[test]
    fn the_schemas_keep_their_released_names_and_required_members() {
        let schemas = connect_schemas();
        for (name, required) in [
            ("Status", json!(["name", "connector", "tasks", "type"])),
            ("ConnectorState", json!(["state", "worker_id"])),
            ("TaskState", json!(["id", "state", "worker_id"])),
            ("Offsets", json!(["offsets"])),
        ] {
            assert_eq!(schemas[name]["required"], required, "{name}");
        }
    }
}

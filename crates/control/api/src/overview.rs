//! The state of the server, its connectors and its pipelines. Null means unknown.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::audit::AuditOverview;
use crate::json::open_enum;
use crate::problem::ErrorObject;
use crate::remedy::RemedyStep;
use crate::scalar::present;
use crate::snapshots::StaleTable;
use crate::streams::StreamStatus;
use crate::warnings::WarningDetails;

/// Everything that the user may describe.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ServerOverview {
    /// The time of the report.
    pub at: String,
    /// Highwater's version.
    pub version: String,
    /// Whether a connector, a stream or the log has failed or is blocked.
    pub blocked: bool,
    /// The number of connectors in each state.
    pub counts: BTreeMap<ConnectorHealth, usize>,
    /// The connectors, worst first.
    pub connectors: Vec<ConnectorOverview>,
    /// The streams.
    pub streams: Vec<StreamStatus>,
    /// The pipelines, worst first.
    #[serde(default)]
    pub pipelines: Vec<PipelineOverview>,
    /// Whether the user may describe all connectors, streams, topics and groups.
    #[serde(default)]
    pub pipelines_complete: bool,
    /// The log. Null in the overview of granted resources.
    pub log: Option<LogOverview>,
}

/// The embedded log's disk use, or the address of Apache Kafka.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogOverview {
    /// The address of Apache Kafka.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<String>,
    /// The size of the embedded log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<String>,
    /// Its limit.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<Option<String>>,
    /// The size of its volume.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub volume_bytes: Option<Option<String>>,
    /// The free space on its volume.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub volume_free_bytes: Option<Option<String>>,
    /// The reason why the log is full or unreachable. Absent until Apache Kafka was probed.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub error: Option<Option<ErrorObject>>,
    /// The time at which the error began.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub since: Option<Option<String>>,
}

open_enum! {
    /// The states of a connector, from worst to best.
    ConnectorHealth {
        /// The connector or a task has failed.
        Failed = "failed",
        /// The log rejects writes, or a sink's target has stalled.
        Blocked = "blocked",
        /// A task is starting, is retried after an error, or waits for its target.
        Waiting = "waiting",
        /// The lag is high, and there is no evidence that it is shrinking.
        Behind = "behind",
        /// An operator has stopped the connector.
        Stopped = "stopped",
        /// An operator has paused the connector.
        Paused = "paused",
        /// A task is reading a table.
        Snapshot = "snapshot",
        /// The lag is high, and is shrinking.
        CatchingUp = "catching up",
        /// Records were delivered recently.
        Moving = "moving",
        /// No record was delivered recently.
        Idle = "idle",
        /// A task runs on another server, which does not report its state.
        Remote = "remote",
    }
}

impl ConnectorHealth {
    /// Returns whether the connector is running without a known problem.
    pub fn is_well(&self) -> bool {
        *self >= Self::CatchingUp && *self != Self::Remote
    }
}

open_enum! {
    /// The direction of a connector.
    ConnectorKind {
        /// It writes to the log.
        Source = "source",
        /// It reads from the log.
        Sink = "sink",
        /// Its class is not known.
        Unknown = "unknown",
    }
}

/// One connector. A sink's rate and lag refer to what its target has confirmed.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ConnectorOverview {
    /// Its name.
    pub name: String,
    /// Its direction.
    #[serde(rename = "type")]
    pub kind: ConnectorKind,
    /// Its class.
    pub class: Option<String>,
    /// The worst state among the connector and its tasks.
    pub state: ConnectorHealth,
    /// The reason for the state.
    pub sentence: String,
    /// Whether it is paused or stopped.
    pub at_rest: bool,
    /// The time at which the state began.
    pub since: Option<String>,
    /// Whether an operator should act.
    pub needs_attention: bool,
    /// The error that caused the state.
    pub error: Option<ErrorObject>,
    /// The tasks' warnings, including those that are acknowledged.
    pub warnings: Vec<String>,
    /// The same warnings, with their codes and subjects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetails>,
    /// The tables that need a snapshot.
    pub stale_tables: Option<Vec<StaleTable>>,
    /// Whether a sink reports that its copy differs from the source.
    pub incomplete_copy: Option<bool>,
    /// The comparison of a sink's tables with their source. Absent unless `audit.enabled` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit: Option<AuditOverview>,
    /// The time up to which it has delivered every change of its source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fresh_until: Option<String>,
    /// The pipeline file that has its settings. Its remedies then show lines for that file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Records per second.
    pub rate: Option<f64>,
    /// The lag in seconds.
    pub lag_seconds: Option<f64>,
    /// The unread part of the source's log.
    pub lag_bytes: Option<String>,
    /// The records that a sink has yet to deliver.
    pub lag_records: Option<String>,
    /// The number of delivered records.
    pub records: Option<String>,
    /// The number of skipped records.
    pub skipped: String,
    /// The data that the source retains for the connector.
    pub hold: Option<Hold>,
    /// The number of pending dead letters.
    pub dead_letters: Option<String>,
    /// Their topic.
    pub dead_letter_topic: Option<String>,
    /// Recent rates and lags, oldest first. Only the route of one connector has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub samples: Option<Vec<ChartPoint>>,
    /// Recent states, newest first. Only the route of one connector has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<StateChange>>,
}

/// The `hold` of a connector's status, with all its members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Hold(#[schemars(with = "HoldDetails")] Value);

impl Hold {
    /// Wraps the member of a status. Returns `None` if the source retains nothing.
    pub fn of(member: &Value) -> Option<Self> {
        member.is_object().then(|| Self(member.clone()))
    }

    /// Returns the members that describe the retained data.
    pub fn details(&self) -> HoldDetails {
        HoldDetails::deserialize(&self.0).unwrap_or_default()
    }

    /// Returns all members.
    pub const fn members(&self) -> &Value {
        &self.0
    }
}

/// The data that a source retains, such as WAL.
#[derive(Debug, Default, Deserialize, JsonSchema)]
pub struct HoldDetails {
    /// A description.
    pub says: Option<String>,
    /// The action to take.
    #[serde(rename = "do")]
    pub remedy: Option<String>,
    /// Whether the source or unread data is at risk. Absent if that is unknown.
    pub pressing: Option<bool>,
    /// The numbers in the description, by name.
    #[serde(default)]
    pub facts: BTreeMap<String, Value>,
}

/// A connector's metrics at one time.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChartPoint {
    /// The time.
    pub at: String,
    /// Records per second.
    pub rate: Option<f64>,
    /// The lag in seconds.
    pub lag_seconds: Option<f64>,
}

/// A change of a connector's state.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StateChange {
    /// The time at which it was noticed.
    pub at: String,
    /// The new state. All healthy states are `running`.
    pub state: String,
    /// The error code.
    pub code: Option<String>,
    /// The reason.
    pub sentence: String,
}

open_enum! {
    /// The condition of a step or a pipeline, from worst to best.
    Condition {
        /// A step has failed or is blocked, or the source is gone.
        Broken = "broken",
        /// A step is waiting, is behind or needs attention for another reason.
        Degraded = "degraded",
        /// A step is paused or stopped.
        Paused = "paused",
        /// No known source writes the topics, or the state of a step is not known.
        Unknown = "unknown",
        /// No problem is known.
        Running = "running",
    }
}

open_enum! {
    /// The subjects of a concern.
    ConcernKind {
        /// The pipeline's file is rejected, waits for consent or is gone.
        File = "file",
        /// A creation, change or deletion has not finished.
        Change = "change",
        /// A recovery is running.
        Recovery = "recovery",
        /// A source, a destination or a topic does not exist.
        Missing = "missing",
        /// A step does not deliver, is behind or has an unknown state.
        State = "state",
        /// Selected tables or records do not reach a destination.
        Data = "data",
        /// The source is at risk because of the log that it retains.
        Hold = "hold",
        /// A copy lacks indexes, constraints or other objects.
        Schema = "schema",
        /// An audit has found a difference, or does not advance.
        Audit = "audit",
        /// A step has a warning.
        Warning = "warning",
    }
}

/// One reason for a pipeline's condition.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Concern {
    /// Its subject.
    pub kind: ConcernKind,
    /// The condition that it causes. With `running`, all selected changes still arrive.
    pub condition: Condition,
    /// Whether a person should act.
    pub needs_attention: bool,
    /// The connector or stream that it is about.
    pub part: Option<String>,
    /// The concern in short.
    pub sentence: String,
    /// The details.
    pub what: Option<String>,
    /// The error code.
    pub code: Option<String>,
    /// The action to take. It can have several lines.
    #[serde(rename = "do")]
    pub remedy: Option<String>,
    /// The pieces of `do`. If they are absent, show `do` as it is.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<RemedyStep>,
    /// The warnings that it stands for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<WarningDetails>,
}

open_enum! {
    /// The origin of a pipeline's records.
    Origin {
        /// A source connector writes the topics.
        Source = "source",
        /// The topics belonged to a source, which was deleted or now writes other topics.
        Gone = "gone",
        /// None of the topics exists.
        Missing = "missing",
        /// No source writes the topics. Another Kafka client may.
        External = "external",
        /// The user's grants cover no source of the topics, or a stream's definition cannot be
        /// read.
        Unknown = "unknown",
    }
}

/// A set of topics, with the steps that write and read them.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineOverview {
    /// The kind and name of its first step, such as `source-shop`.
    pub id: String,
    /// Its name in the routes of pipelines. Null if it has only readers.
    pub name: Option<String>,
    /// The worst condition among its concerns.
    pub condition: Condition,
    /// The first concern, in short.
    pub sentence: Option<String>,
    /// Whether a concern needs a person.
    pub needs_attention: Option<bool>,
    /// The reasons for the condition, worst first.
    #[serde(default)]
    pub concerns: Vec<Concern>,
    /// The origin of its records.
    pub origin: Origin,
    /// Whether no source delivers, so that even a healthy reader gets nothing new.
    pub interrupted: bool,
    /// The steps that write the topics.
    pub sources: Vec<Step>,
    /// The topics.
    pub topics: Vec<String>,
    /// The routing of the sources: `trail`, `tables` or `topics`.
    pub routing: String,
    /// Whether a source describes tables.
    pub has_tables: bool,
    /// The size of the topics in the embedded log.
    pub bytes: Option<String>,
    /// The steps that read the topics.
    pub readers: Vec<Step>,
}

open_enum! {
    /// The kinds of step.
    StepKind {
        /// A source connector.
        Source = "source",
        /// A data stream.
        Stream = "stream",
        /// A sink connector.
        Sink = "sink",
        /// An application's consumer group.
        Group = "group",
    }
}

/// One step of a pipeline, with the rate and lag between the step and the topics.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// Its kind.
    pub kind: StepKind,
    /// Its name.
    pub name: String,
    /// A connector's state, or that of the clients of a stream or group.
    pub state: String,
    /// Its condition.
    pub condition: Condition,
    /// The defect of a connector whose state alone would not need attention, such as `dead
    /// letters`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defect: Option<String>,
    /// Records per second.
    pub rate: Option<f64>,
    /// The lag in seconds.
    pub lag_seconds: Option<f64>,
    /// The lag in records.
    pub lag_records: Option<String>,
    /// The connections of a stream, or the members of a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<usize>,
    /// The topics that a reader reads, if they are not all of the pipeline's topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// Whether a reader is also a step of another pipeline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
}

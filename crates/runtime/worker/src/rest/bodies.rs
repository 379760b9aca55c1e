//! The response bodies of Kafka Connect's API. `schemas` derives their JSON Schemas, in which the doc
//! comments become descriptions. Members are written in the order of their fields.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::ConnectorStatus;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value};

use super::schema_types::{nullable, one_of};
use crate::plugins::Properties;
use crate::telemetry::LogLevel;

/// An error, with its stable code, its cause, the data that is unaffected, and the remedy.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Error", deny_unknown_fields)]
pub(super) struct ErrorBody {
    pub(super) error_code: i32,
    pub(super) message: String,
    pub(super) code: &'static str,
    pub(super) what: String,
    pub(super) kept: String,
    #[serde(rename = "do")]
    pub(super) remedy: String,
    /// The commands, statements and phrases in `do`, for Highwater's own clients.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(default)]
    pub(super) advised: Vec<serde_json::Value>,
}

/// The worker's versions and its cluster.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Worker", deny_unknown_fields)]
pub(super) struct WorkerInfo {
    pub(super) version: &'static str,
    pub(super) commit: &'static str,
    pub(super) kafka_cluster_id: String,
    /// Highwater's additions to the Kafka Connect response.
    #[schemars(with = "Map<String, Value>")]
    pub(super) highwater: Value,
}

/// The worker's health.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Health", deny_unknown_fields)]
pub(super) struct HealthReport {
    #[schemars(schema_with = "health_statuses")]
    pub(super) status: &'static str,
    pub(super) message: String,
    /// Highwater's additions to the Kafka Connect response.
    #[schemars(with = "Option<Map<String, Value>>")]
    pub(super) highwater: Value,
}

/// A configuration, with its secrets masked.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Config")]
pub(super) struct MaskedConfig(pub(super) Properties);

/// The identity of a task.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct TaskId {
    pub(super) connector: String,
    #[schemars(with = "i64")]
    pub(super) task: u32,
}

/// A task and its configuration.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct TaskInfo {
    pub(super) id: TaskId,
    pub(super) config: MaskedConfig,
}

/// A connector, its configuration and its tasks.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Connector", deny_unknown_fields)]
pub(super) struct ConnectorInfo {
    pub(super) name: String,
    pub(super) config: MaskedConfig,
    pub(super) tasks: Vec<TaskId>,
    #[serde(rename = "type")]
    #[schemars(schema_with = "connector_types")]
    pub(super) kind: &'static str,
}

/// The names of all connectors, or the details that `expand` requests.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "Connectors")]
pub(super) enum ConnectorList {
    Names(Vec<String>),
    Expanded(BTreeMap<String, ExpandedConnector>),
}

/// The requested details of one connector.
#[derive(Default, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct ExpandedConnector {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) status: Option<ConnectorStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) info: Option<ConnectorInfo>,
}

/// The resources that a deletion has released in the source system.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Released {
    #[schemars(schema_with = "nullable::<String>")]
    pub(super) released: Option<String>,
}

/// The topics that a connector has used.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct ActiveTopics {
    #[schemars(with = "Vec<String>")]
    pub(super) topics: BTreeSet<String>,
}

/// The confirmation of a change.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Message {
    pub(super) message: String,
}

/// An installed connector, converter, transform or predicate.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct PluginInfo {
    pub(super) class: String,
    #[serde(rename = "type")]
    #[schemars(schema_with = "plugin_types")]
    pub(super) kind: &'static str,
    #[schemars(with = "Option<String>")]
    pub(super) version: &'static str,
}

/// The definition of a configuration key.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Definition {
    pub(super) name: String,
    #[serde(rename = "type")]
    #[schemars(schema_with = "key_types")]
    pub(super) kind: &'static str,
    pub(super) required: bool,
    #[schemars(schema_with = "nullable::<String>")]
    pub(super) default_value: Option<String>,
    #[schemars(schema_with = "importances")]
    pub(super) importance: &'static str,
    pub(super) documentation: String,
    #[schemars(schema_with = "nullable::<String>")]
    pub(super) group: Option<String>,
    pub(super) order_in_group: i32,
    #[schemars(schema_with = "widths")]
    pub(super) width: &'static str,
    pub(super) display_name: String,
    pub(super) dependents: Vec<String>,
}

/// The validated value of a configuration key.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Value", deny_unknown_fields)]
pub(super) struct ValidatedValue {
    pub(super) name: String,
    #[schemars(schema_with = "nullable::<String>")]
    pub(super) value: Option<String>,
    pub(super) recommended_values: Vec<String>,
    pub(super) errors: Vec<String>,
    pub(super) visible: bool,
}

/// One key of a validated configuration.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct ValidatedKey {
    pub(super) definition: Definition,
    pub(super) value: ValidatedValue,
}

/// The result of validating a configuration.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Validation", deny_unknown_fields)]
pub(super) struct ValidationResult {
    pub(super) name: String,
    #[schemars(with = "i64")]
    pub(super) error_count: usize,
    pub(super) groups: Vec<String>,
    pub(super) configs: Vec<ValidatedKey>,
    /// Highwater's additions to the Kafka Connect response.
    #[serde(skip_serializing_if = "Value::is_null")]
    #[schemars(with = "Option<Map<String, Value>>")]
    pub(super) highwater: Value,
}

/// A logger's level, and the Unix milliseconds of its last change.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Logger", deny_unknown_fields)]
pub(super) struct LoggerLevel {
    #[schemars(schema_with = "log_levels")]
    pub(super) level: &'static str,
    #[schemars(schema_with = "nullable::<i64>")]
    pub(super) last_modified: Option<i64>,
}

fn health_statuses(_: &mut SchemaGenerator) -> Schema {
    one_of(&["healthy", "starting", "unhealthy"])
}

fn connector_types(_: &mut SchemaGenerator) -> Schema {
    one_of(&["source", "sink", "unknown"])
}

fn plugin_types(_: &mut SchemaGenerator) -> Schema {
    one_of(&["source", "sink", "converter", "header_converter", "transformation", "predicate"])
}

fn key_types(_: &mut SchemaGenerator) -> Schema {
    one_of(&["BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"])
}

fn importances(_: &mut SchemaGenerator) -> Schema {
    one_of(&["HIGH", "MEDIUM", "LOW"])
}

fn widths(_: &mut SchemaGenerator) -> Schema {
    one_of(&["NONE", "SHORT", "MEDIUM", "LONG"])
}

fn log_levels(_: &mut SchemaGenerator) -> Schema {
    one_of(&LogLevel::ALL.map(LogLevel::name))
}

//! The check and the creation of a new pipeline.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::scalar::present;

/// A requested pipeline. Only `source` is required.
// It has no `Debug`, because it holds secrets.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PipelineRequest {
    /// The source's URL.
    pub source: String,
    /// The source's password, if its URL has none.
    pub password: String,
    /// The pipeline's name. Empty means the first free name that begins with the database's.
    pub name: String,
    /// The tables, as for `--tables`.
    pub tables: Vec<String>,
    /// The columns to leave out, as for `--exclude-columns`.
    pub exclude_columns: Vec<String>,
    /// Whether each table and column must select exactly one entry of the source's list.
    pub exact: bool,
    /// The destination.
    pub destination: DestinationRequest,
}

/// A requested destination.
// It has no `Debug`, because it holds secrets.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DestinationRequest {
    /// The name of its form. The default is a stream.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// Its URL.
    pub url: String,
    /// A database's password, or a webhook's signing secret.
    pub secret: String,
    /// Whether the sink may replace the rows that a database has.
    pub overwrite: bool,
    /// A webhook's purpose, `events` or `copy`. If it is empty, every record is sent as it is.
    pub mode: String,
    /// Further secrets, under the names of the command's environment variables.
    pub variables: BTreeMap<String, String>,
}

/// The answer of a pipeline route. A failed operation has the members that it had reached.
// It has no `Debug`, because it holds secrets.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineAnswer {
    /// The pipeline's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The source's URL without its password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The equivalent command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The variables in which the command expects its secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<Vec<String>>,
    /// The findings of the source's checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<crate::problem::Finding>>")]
    pub findings: Option<Vec<Value>>,
    /// The source's tables, if it was reached. Null if they cannot be listed.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub tables: Option<Option<Vec<OfferedTable>>>,
    /// A webhook's generated secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
    /// A webhook's test request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<WebhookTest>,
    /// The parts of the pipeline that exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<PipelinePart>>,
    /// The notes and warnings, as the command prints them.
    pub notes: Vec<String>,
    /// The command's summary.
    pub summary: String,
}

/// A webhook's test request.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WebhookTest {
    /// The receiver's scheme, host and port.
    pub origin: String,
    /// The request, as the test route reported it.
    #[schemars(with = "crate::delivery::Attempt")]
    pub attempt: Value,
}

/// A table that the source offers.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OfferedTable {
    /// Its name.
    pub name: String,
    /// Its name in `--tables`.
    pub argument: String,
    /// The approximate number of rows.
    pub rows: Option<String>,
    /// Its columns.
    pub columns: Vec<OfferedColumn>,
}

/// A column that the source offers.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OfferedColumn {
    /// Its name.
    pub name: String,
    /// Its name in `--exclude-columns`.
    pub argument: String,
    /// Its type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Whether the column identifies a row, so that it cannot be excluded.
    pub is_key: bool,
}

/// A part of a pipeline.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelinePart {
    /// `connector`, `stream` or `topic`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its name.
    pub name: String,
    /// A connector's state.
    pub state: Option<String>,
}

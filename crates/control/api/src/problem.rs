//! Errors and findings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The body of an unsuccessful response. Some routes add members.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ErrorResponse {
    /// The HTTP status.
    pub error_code: u16,
    /// The cause, under Kafka Connect's name.
    pub message: String,
    /// The stable error code.
    pub code: String,
    /// The cause.
    pub what: String,
    /// The data that is safe.
    pub kept: String,
    /// The action to take.
    #[serde(rename = "do")]
    pub remedy: String,
}

/// An error inside a successful response. It keeps all its members and their order, because its
/// producers add their own.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct ErrorObject(#[schemars(with = "ErrorDetails")] Value);

impl ErrorObject {
    /// Wraps an error that serializes as an object.
    pub fn of(error: impl Serialize) -> Self {
        Self(serde_json::to_value(error).unwrap_or_default())
    }

    /// Returns the members that errors have in common.
    pub fn details(&self) -> ErrorDetails {
        ErrorDetails::deserialize(&self.0).unwrap_or_default()
    }

    /// Returns all members.
    pub const fn members(&self) -> &Value {
        &self.0
    }
}

/// The members that errors have in common. An error can have more.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ErrorDetails {
    /// The stable error code.
    pub code: String,
    /// The cause.
    pub what: String,
    /// The data that is safe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
    /// The action to take.
    #[serde(rename = "do", skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// The members that findings have in common. A finding can have more.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct Finding {
    /// The stable code.
    pub code: String,
    /// `note`, `warning` or `error`.
    pub severity: String,
    /// The affected component, such as `connector shop`.
    pub subject: String,
    /// The problem.
    pub what: String,
    /// The reason why it matters.
    pub reason: String,
    /// The action to take.
    #[serde(rename = "do")]
    pub remedy: String,
    /// The statements that fix the problem, one per line.
    pub sql: Option<String>,
}

//! Probes, diagnostics and the server's Kafka address.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The answer of a running process.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Liveness {
    /// Always true.
    pub live: bool,
    /// Highwater's version.
    pub version: String,
}

/// The answer of a server that accepts requests.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Ready {
    /// Always true.
    pub ready: bool,
    /// A sentence about the server's state.
    pub what: String,
    /// The components, in startup order.
    pub parts: Vec<ComponentReadiness>,
}

/// The answer of a server that is starting or stopping.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NotReady {
    /// `starting` or `stopping`.
    pub status: String,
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
    /// Always false.
    pub ready: bool,
    /// The components, in startup order.
    pub parts: Vec<ComponentReadiness>,
}

/// The readiness of one component.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComponentReadiness {
    /// The component's name.
    pub part: String,
    /// Whether it has started.
    pub ready: bool,
    /// Its activity.
    pub what: String,
}

/// The results of the diagnostic checks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DoctorReport {
    /// The number of errors.
    pub errors: usize,
    /// The number of warnings.
    pub warnings: usize,
    /// The number of notes.
    pub notes: usize,
    /// The findings, most severe first.
    #[schemars(with = "Vec<crate::problem::Finding>")]
    pub findings: Vec<Value>,
}

/// The address for Kafka clients.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KafkaAddress {
    /// The bootstrap servers, such as `127.0.0.1:9092`.
    pub bootstrap: Option<String>,
}

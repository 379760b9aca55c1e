//! The answers of Kafka Connect's routes, as the commands read them. Every member is optional.

use highwater_api::Received;
use serde::Deserialize;
use serde_json::Value;

/// A connector and its configuration.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ConnectorInfo {
    pub(super) name: Option<String>,
    pub(super) config: Value,
}

/// A connector's stored offsets.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct OffsetList {
    pub(crate) offsets: Received<Vec<OffsetEntry>>,
}

/// The offset of one partition. Each connector defines the fields of both.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct OffsetEntry {
    pub(crate) partition: Value,
    pub(crate) offset: Value,
    #[serde(rename = "highwater")]
    pub(crate) notes: OffsetNotes,
}

/// Highwater's additions to an offset.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct OffsetNotes {
    /// The offset's meaning, in sentences.
    pub(crate) means: Vec<String>,
    /// The time at which an operator last changed it.
    pub(crate) last_change: Option<String>,
    /// The operator's reason.
    pub(crate) reason: Option<String>,
}

/// The answer to a change of offsets.
#[derive(Default, Deserialize)]
pub(crate) struct OffsetChangeAnswer {
    pub(crate) message: Option<String>,
}

/// The answer to a deletion that also frees the source's resources.
#[derive(Default, Deserialize)]
pub(super) struct ReleaseAnswer {
    /// A sentence about the freed resources, if there were any.
    pub(super) released: Option<String>,
}

/// The answer of the action `forget-slot`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ForgottenSlots {
    pub(super) forgotten: Vec<String>,
}

//! The answers of `/services/v2/stream`, as the commands read them. Every member is optional.

use highwater_api::Received;
use serde::Deserialize;
use serde_json::Value;

/// The wrapper of every answer.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StreamEnvelope {
    /// The stream or the collection, as the server sent it.
    pub(super) response: Value,
    /// The server's warnings.
    pub(super) messages: Vec<EnvelopeMessage>,
}

#[derive(Deserialize)]
pub(super) struct EnvelopeMessage {
    pub(super) title: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StreamCollection {
    pub(super) items: Received<Vec<CollectionItem>>,
}

#[derive(Deserialize)]
pub(super) struct CollectionItem {
    pub(super) name: Option<String>,
    pub(super) status: Option<String>,
    pub(super) details: Option<StreamDefinition>,
}

/// The attributes of a stream that the commands print.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StreamDefinition {
    pub(super) source: StreamInput,
    pub(super) quality_of_service: Option<String>,
    pub(super) rules: Value,
    pub(super) masks: Value,
    pub(super) require_grants: Option<bool>,
    pub(super) description: Option<String>,
}

/// The trail, topic or partition that a stream reads.
#[derive(Default, Deserialize)]
pub(super) struct StreamInput {
    pub(super) trail: Option<String>,
    pub(super) topic: Option<String>,
    pub(super) partition: Option<i64>,
}

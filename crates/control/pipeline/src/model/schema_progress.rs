//! The stored result of the leader's work on the schemas of a pipeline's copies.

use serde::{Deserialize, Serialize};

/// The state of one copy's schema.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SchemaProgress {
    /// A digest of the settings and the source's definitions for which the schema was last finished.
    pub(crate) version: String,
    /// The objects that the target rejected then.
    pub(crate) rejected: Vec<String>,
    /// The reason why the last attempt has failed.
    pub(crate) failure: Option<String>,
}

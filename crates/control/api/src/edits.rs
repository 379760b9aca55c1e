//! The preview of a change to a connector's configuration.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The options of a preview.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EditQuery {
    /// Whether to contact the source or target with the new configuration.
    #[serde(default, deserialize_with = "crate::scalar::truth")]
    pub connect: bool,
    /// Whether a new rule that cannot work as written is a problem, and not only a warning.
    #[serde(default, deserialize_with = "crate::scalar::truth")]
    pub strict: bool,
    /// The revision that the configuration must still have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
}

/// The effects of a patch. Secrets are masked.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EditPlan {
    /// The stored configuration.
    pub stored: BTreeMap<String, String>,
    /// The keys that change.
    pub changes: Vec<KeyChange>,
    /// The keys of either configuration whose whole value is a secret.
    pub secret_keys: Vec<String>,
    /// The changed keys that name a server, or that could weaken TLS.
    pub new_addresses: Vec<String>,
    /// The keys whose stored secrets the new addresses would receive.
    pub kept_secrets: Vec<String>,
    /// A text that changes whenever the configuration is written.
    pub revision: String,
    /// The file that manages the connector.
    pub declared_in: Option<String>,
    /// The reasons why the new configuration is invalid.
    pub problems: Vec<KeyProblem>,
    /// The warnings about the new configuration and the change.
    pub warnings: Vec<String>,
    /// The results of contacting the source or target. Null if it was not contacted.
    #[schemars(with = "Option<Vec<crate::problem::Finding>>")]
    pub findings: Option<Vec<Value>>,
}

/// One changed key.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyChange {
    /// Its name.
    pub key: String,
    /// The stored value. Null if the key is not set.
    pub before: Option<String>,
    /// The new value. Null if the key is removed.
    pub after: Option<String>,
}

/// An invalid setting.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyProblem {
    /// Its name.
    pub key: String,
    /// The reason.
    pub message: String,
}

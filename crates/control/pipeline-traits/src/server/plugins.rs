//! The responses of Kafka Connect's routes for plugins, as far as Highwater's clients read them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::typed::or_default;

/// The definition of one of a plugin's configuration keys.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginKey {
    /// The key.
    pub name: String,
    /// Kafka Connect's name for its type.
    #[serde(rename = "type")]
    kind: String,
    /// Whether every configuration must set it.
    pub required: bool,
    /// The value that applies if it is not set.
    pub default_value: Option<String>,
    importance: String,
    /// Its description.
    pub documentation: Option<String>,
}

impl PluginKey {
    /// Returns true if its value is a secret.
    pub fn is_password(&self) -> bool {
        self.kind == "PASSWORD"
    }

    /// Returns true if it has the highest importance.
    pub fn is_important(&self) -> bool {
        self.importance == "HIGH"
    }
}

/// The result of validating a connector's configuration.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ConfigValidation {
    configs: Vec<ValidationEntry>,
    /// Highwater's additions to the Kafka Connect response.
    #[serde(deserialize_with = "or_default")]
    pub highwater: ValidationAdditions,
}

/// The part of a validation that only Highwater reports.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ValidationAdditions {
    /// The warnings about valid settings.
    pub warnings: Vec<String>,
    /// The findings of the source's checks, or `None` if the server did not connect to a source.
    pub findings: Option<Vec<Value>>,
    /// Whether a sink has exactly this configuration, if the request has asked for a comparison.
    pub unchanged: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ValidationEntry {
    #[serde(deserialize_with = "or_default")]
    value: ValidatedKey,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ValidatedKey {
    name: String,
    errors: Vec<String>,
}

impl ConfigValidation {
    /// Reads the route's response.
    pub fn of(response: &Value) -> Self {
        Self::deserialize(response).unwrap_or_default()
    }

    /// Returns true if the result has an entry for this key.
    pub fn has_key(&self, name: &str) -> bool {
        self.keys().any(|key| key.name == name)
    }

    /// Returns the errors of all keys. Each begins with its key.
    pub fn errors(&self) -> Vec<String> {
        self.keys().flat_map(|key| key.errors.clone()).collect()
    }

    /// Returns the keys that have errors.
    pub(super) fn invalid_keys(&self) -> impl Iterator<Item = &str> {
        self.keys().filter(|key| !key.errors.is_empty()).map(|key| key.name.as_str())
    }

    fn keys(&self) -> impl Iterator<Item = &ValidatedKey> {
        self.configs.iter().map(|entry| &entry.value)
    }
}

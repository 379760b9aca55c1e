//! The stored result of the leader's work on the schemas of a pipeline's copies.

use serde::{Deserialize, Serialize};

use super::listed;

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

impl SchemaProgress {
    /// Describes what the copy of `sink` lacks, if anything. `sink` must be quoted for a shell.
    pub(crate) fn sentence(&self, sink: &str) -> Option<String> {
        let retry = format!("highwater connector restart {sink}");
        if let Some(failure) = &self.failure {
            return Some(format!(
                "The schema of {sink} is not finished: {failure}. Fix the cause, then run {retry}"
            ));
        }
        if self.rejected.is_empty() {
            return None;
        }

        Some(format!(
            "The target of {sink} rejected {}. The server's log has the causes; to try again, run {retry}",
            listed(&self.rejected)
        ))
    }
}

//! The stored progress of a recovery.

use std::collections::BTreeMap;

use highwater_connector::remedy::Advice;
use serde::{Deserialize, Serialize};

/// The stages of a recovery. Each can be repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// The positions are replaced.
    #[default]
    Reset,
    /// The connectors start from their new positions.
    Start,
    /// The copies are compared with a source that has read no table.
    Compare,
}

/// The remaining work of a recovery that has consent.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Recovery {
    /// The code of the error that it answers.
    pub(crate) code: String,
    pub(crate) is_automatic: bool,
    pub(crate) stage: Stage,
    /// Whether the source starts over.
    pub(crate) restarts_source: bool,
    /// Whether the source first starts without a snapshot, which equal copies do not need.
    pub(crate) compares_first: bool,
    /// Whether the source replaces a slot of its name that it does not own.
    pub(crate) replaces_slot: bool,
    /// The sinks whose positions are replaced.
    pub(crate) sinks: Vec<String>,
    /// The tables that are read again, because the source's log may have lacked their changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) doubted_tables: Vec<String>,
    /// The source's own values of the settings that the recovery changes for one start.
    pub(crate) settings: BTreeMap<String, Option<String>>,
    /// The digest of the tables' versions before a start without a snapshot.
    pub(crate) tables: String,
    /// The time after which the proof of an intact history is too old for a start over, in seconds
    /// since the Unix epoch.
    pub(crate) proof_expires_at: Option<u64>,
    /// The error of the last attempt.
    pub(crate) failure: Option<Failure>,
}

/// An error without its details, as a status or a record has it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failure {
    pub(crate) code: String,
    pub(crate) what: String,
    #[serde(flatten)]
    pub(crate) remedy: Advice,
}

impl Recovery {
    /// Describes the current stage, for a plan.
    pub(crate) fn sentence(&self) -> String {
        let activity = match (&self.failure, self.stage) {
            (Some(failure), _) => format!("a step is retried, because {}", failure.what),
            (None, Stage::Reset) => "replacing the positions".to_owned(),
            (None, Stage::Start) => "starting the pipeline".to_owned(),
            (None, Stage::Compare) => "comparing the copies with the source".to_owned(),
        };
        format!("It is recovering from {}: {activity}", self.code)
    }
}

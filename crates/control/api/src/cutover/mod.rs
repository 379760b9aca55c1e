//! The state of a pipeline's cut-over.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

open_enum! {
    /// The progress of a cut-over.
    CutoverStage {
        /// The source is the live database.
        Replicating = "replicating",
        /// Replication has stopped, and the target is not ready for applications yet.
        Switching = "switching",
        /// The target is complete. The other destinations or the way back do not read it yet.
        Moving = "moving",
        /// The target is the live database.
        Complete = "complete",
    }
}

/// A pipeline's cut-over, as the command has last reported it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CutoverState {
    /// Its progress.
    pub stage: CutoverStage,
    /// The name of the destination that becomes the live database. The server sets it.
    pub destination: String,
    /// That destination's connector.
    pub sink: String,
    /// The URL of the database that applications leave, without its password.
    pub source: String,
    /// The URL of the destination, without its password.
    pub target: String,
    /// Whether the other destinations continue from the target.
    pub moves_source: bool,
    /// The pipeline that keeps the old database current.
    pub way_back: Option<String>,
    /// The pipeline of which this one is the way back.
    pub way_back_of: Option<String>,
    /// Whether the cut-over does without the source, whose server is lost.
    pub source_lost: bool,
    /// Whether the applications have since gone back to the old database.
    pub returned: bool,
    /// The sinks that were stopped when the other destinations moved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub staying: Vec<StayingDestination>,
    /// The source's generations that the move has ended without a lost or repeated change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ended_generations: Vec<String>,
}

/// The hand-over of a copy to applications, after which its source stays the live database.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Promotion {
    /// The name of the destination.
    pub destination: String,
    /// That destination's connector. The server sets it.
    pub sink: String,
    /// Whether the copy is ready for applications. The server then deletes the connector.
    pub is_complete: bool,
}

/// A sink that selects something which the new database cannot supply.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StayingDestination {
    /// The name of its connector.
    pub name: String,
    /// The reason why it has not moved.
    pub cause: String,
    /// The columns that it must stop selecting, by table. An empty list stands for the whole table.
    /// There is no entry if they are too many to store.
    pub lacking: BTreeMap<String, Vec<String>>,
}

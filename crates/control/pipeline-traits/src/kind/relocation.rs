//! The part of a cut-over's plan that lets the other destinations continue from the new database.

use std::collections::BTreeMap;

use highwater_api::cutover::StayingDestination;
use serde::{Deserialize, Serialize};

/// The source connectors that a cut-over points at its target. Their settings show the progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Relocation {
    /// The connectors' names.
    pub sources: Vec<String>,
    /// The sinks that are stopped before their source moves, by the source's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub staying: BTreeMap<String, Vec<StayingDestination>>,
    /// The reference, such as `${env:NAME}`, that stands for the target's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_reference: Option<String>,
}

impl Relocation {
    /// Returns true if this source connector moves.
    pub fn moves(&self, source: &str) -> bool {
        self.sources.iter().any(|name| name == source)
    }
}

//! The part of a cut-over's plan that lets the other destinations continue from the new database.

use serde::{Deserialize, Serialize};

/// The source connectors that a cut-over points at its target. Their settings show the progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Relocation {
    /// The connectors' names.
    pub sources: Vec<String>,
}

impl Relocation {
    /// Returns true if this source connector moves.
    pub fn moves(&self, source: &str) -> bool {
        self.sources.iter().any(|name| name == source)
    }
}

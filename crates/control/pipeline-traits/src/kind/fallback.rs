//! The return to the old database when the new one's server is lost.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::{Rejected, Reversal};
use crate::connector::Pipeline;
use crate::endpoint::Endpoint;
use crate::error::CommandError;

/// The evidence that a cut-over without its source has about the target's rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LostSource {
    /// The commit time of the last applied change, in microseconds since the Unix epoch.
    pub last_commit_us: Option<i64>,
}

impl LostSource {
    /// Returns that time in RFC 3339.
    pub fn last_commit(&self) -> Option<String> {
        Some(jiff::Timestamp::from_microsecond(self.last_commit_us?).ok()?.to_string())
    }
}

/// The steps that make the old database usable without the new one. Each must be safe to repeat.
#[async_trait(?Send)]
pub trait FallbackTarget {
    /// Returns the target with its password.
    fn target_login(&self) -> Endpoint;

    /// Saves the objects that `plan` suspends. They are in the source of the forward cut-over.
    async fn save_suspended(&mut self, plan: &Reversal) -> Result<(), CommandError>;

    /// Advances the sequences in the target of `way_back`, which has the records before `offset`.
    async fn skip_sequences(
        &mut self,
        way_back: &Pipeline,
        offset: u64,
    ) -> Result<(), CommandError>;

    /// Creates the saved objects in the target of `way_back`. Returns those that it rejects.
    async fn restore_suspended(
        &mut self,
        way_back: &Pipeline,
    ) -> Result<Vec<Rejected>, CommandError>;
}

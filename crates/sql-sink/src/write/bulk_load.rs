//! Writes the snapshot of an empty PostgreSQL table with `COPY`, which is faster than an upsert.
//!
//! The rows still commit with their checkpoint. If the target rejects one, for example because its
//! key exists, the rows are written again with the usual statements, as is the rest of the snapshot.

use highwater_connector::Retry;

use super::Entry;
use super::apply::Applier;
use super::rows::{RELEASE, SAVE, UNDO};
use crate::error::Result;
use crate::sql::{Binding, CopyIn, Step};
use crate::types::Engine;

/// The state of a table that was empty when its running snapshot began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Load {
    /// The first rows use the usual statements, which report a missing privilege as such. The driver
    /// loses its connection if the server rejects a `COPY` before its data.
    Begun,
    Writable,
}

impl Applier {
    /// Records that a snapshot of an empty table begins.
    pub(super) fn begin_load(&mut self, binding: &Binding) {
        if self.settings.engine() == Engine::Postgres {
            self.loads.insert(binding.name.clone(), Load::Begun);
        }
    }

    /// Writes `step`, which has all of `entries`, with `COPY` if that is possible. Returns false if
    /// nothing was written.
    pub(super) async fn load(&mut self, entries: &[Entry], step: &Step<'_>) -> Result<bool> {
        let table = &step.binding.name;
        let is_whole_row = |entry: &Entry| {
            entry.is_from_snapshot() && entry.change.as_ref().is_some_and(|own| !own.is_partial)
        };
        if self.loads.get(table) != Some(&Load::Writable) || !entries.iter().all(is_whole_row) {
            return Ok(false);
        }
        // A partition with old rows needs the statement that marks its keys as delivered.
        if self.running_snapshot(step.binding).await?.is_some() {
            return Ok(false);
        }
        let Some(copy) = CopyIn::of(step) else { return Ok(false) };
        self.target.execute(SAVE).await?;
        match self.target.copy_in(copy).await {
            Ok(()) => {
                self.counts.rows += step.rows.len() as u64;
                self.target.execute(RELEASE).await.map(|_| true)
            }
            Err(error) if error.retry == Retry::Never => {
                self.loads.remove(table);
                self.target.execute(format!("{UNDO}; {RELEASE}")).await.map(|_| false)
            }
            Err(error) => Err(error),
        }
    }

    /// Records that the target has accepted the usual statements of `step`.
    pub(super) fn note_writable(&mut self, step: &Step<'_>) {
        if let Some(load) = self.loads.get_mut(&step.binding.name) {
            *load = Load::Writable;
        }
    }
}

//! Writes the snapshot of an empty PostgreSQL table with `COPY`, which is faster than an upsert.
//!
//! The rows still commit with their checkpoint. If the target rejects one, for example because its
//! key exists, the rows are written again with the usual statements, as is the rest of the snapshot.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::Retry;

use super::apply::{Applier, convert_entry};
use super::rows::{RELEASE, SAVE, UNDO};
use super::waiting::Waiting;
use super::{Entry, is_from_snapshot};
use crate::error::Result;
use crate::record::Change;
use crate::settings::Settings;
use crate::sql::{Binding, CopyIn, Step};
use crate::types::Engine;

/// The size of one message in bytes. The target loads a message while the next is being converted.
const MESSAGE_BYTES: usize = 32 << 10;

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

    /// Writes the first entries of `batch` with `COPY`, as far as that is possible. Returns their
    /// number.
    pub(super) async fn load(&mut self, batch: &mut [Entry]) -> Result<usize> {
        let Some((binding, copy)) = self.copy_for(batch).await? else { return Ok(0) };
        let settings = Arc::clone(&self.settings);
        let mut messages =
            Messages { settings: &settings, binding: &binding, copy: &copy, batch, taken: 0 };
        self.target.execute(SAVE).await?;
        match self.target.copy_in(&copy, &mut messages).await {
            Ok(()) => {
                let loaded = &messages.batch[..messages.taken];
                for entry in loaded.iter().filter(|entry| entry.change.is_some()) {
                    self.counts.rows += 1;
                    self.counts.conversions += entry.conversions;
                }
                self.note_spellings(loaded);
                self.target.execute(RELEASE).await.map(|_| loaded.len())
            }
            Err(error) if error.retry == Retry::Never => {
                self.loads.remove(&binding.name);
                self.target.execute(format!("{UNDO}; {RELEASE}")).await.map(|_| 0)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the table and the `COPY` for the first change of `batch`, if it can be loaded.
    async fn copy_for(&mut self, batch: &mut [Entry]) -> Result<Option<(Arc<Binding>, CopyIn)>> {
        let Some(first) = batch.iter_mut().find(|entry| entry.change.is_some()) else {
            return Ok(None);
        };

        let is_loading = |it: &Arc<Binding>| self.loads.get(&it.name) == Some(&Load::Writable);
        let Some(binding) = first.binding.clone().filter(is_loading) else { return Ok(None) };
        // A change may concern a postponed row. A partition with old rows needs the statement that
        // marks its keys as delivered.
        if !is_whole_snapshot_row(first)
            || self.waiting.as_ref().is_some_and(Waiting::has_rows)
            || self.running_snapshot(&binding).await?.is_some()
        {
            return Ok(None);
        }

        convert_entry(&self.settings, first);
        let copy = first.action().and_then(|(_, action)| CopyIn::of(&binding, action));
        Ok(copy.filter(|_| first.problem.is_none()).map(|copy| (binding, copy)))
    }

    /// Records that the target has accepted the usual statements of `step`.
    pub(super) fn note_writable(&mut self, step: &Step<'_>) {
        if let Some(load) = self.loads.get_mut(&step.binding.name) {
            *load = Load::Writable;
        }
    }
}

fn is_whole_snapshot_row(entry: &Entry) -> bool {
    let is_whole = |change: &Change| change.action.row().is_some() && !change.is_partial;
    is_from_snapshot(entry)
        && entry.change.as_ref().is_some_and(is_whole)
        && entry.key_change.is_none()
}

/// The data of a `COPY`. It ends before the first entry that the statement cannot write.
struct Messages<'a> {
    settings: &'a Settings,
    binding: &'a Arc<Binding>,
    copy: &'a CopyIn,
    batch: &'a mut [Entry],
    /// The number of entries that the messages so far cover.
    taken: usize,
}

impl Messages<'_> {
    /// Converts the next entry and appends its row, if it has one. Returns false at the end.
    fn append_next(&mut self, data: &mut Vec<u8>) -> bool {
        let Some(entry) = self.batch.get_mut(self.taken) else { return false };
        let has_table = entry.binding.as_ref().is_some_and(|own| Arc::ptr_eq(own, self.binding));
        if entry.follows_skip
            || entry.parent_change.is_some()
            || entry.change.is_some() && !(has_table && is_whole_snapshot_row(entry))
        {
            return false;
        }
        convert_entry(self.settings, entry);
        let is_taken = entry.problem.is_none()
            && entry.change.as_ref().is_none_or(|change| self.copy.push(data, &change.action));
        self.taken += usize::from(is_taken);
        is_taken
    }
}

impl Iterator for Messages<'_> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut data = Vec::with_capacity(MESSAGE_BYTES + MESSAGE_BYTES / 8);
        while data.len() < MESSAGE_BYTES && self.append_next(&mut data) {}
        (!data.is_empty()).then(|| data.into())
    }
}

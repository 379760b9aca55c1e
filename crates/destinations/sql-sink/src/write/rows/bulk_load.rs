//! Writes the snapshot of an empty PostgreSQL table with `COPY`, which is faster than an upsert.
//!
//! The rows still commit with their checkpoint. If the target rejects one, for example because its
//! key exists, the rows are written again with the usual statements, as is the rest of the snapshot.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::Retry;

use super::RowWriter;
use super::statements::{RELEASE, SAVE, UNDO};
use crate::error::Result;
use crate::shared::record::Change;
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, CopyIn};
use crate::shared::types::Engine;
use crate::write::conversion::convert_entry;
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;
use crate::write::{Entry, is_from_snapshot};

/// The size of one message in bytes. The target loads a message while the next is being converted.
const MESSAGE_BYTES: usize = 32 << 10;

/// The tables that were empty when their running snapshot began.
#[derive(Default)]
pub(crate) struct BulkLoads {
    /// The state of each table, by its quoted name.
    states: HashMap<String, BulkLoadState>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BulkLoadState {
    /// The first rows use the usual statements, which report a missing privilege as such. The driver
    /// loses its connection if the server rejects a `COPY` before its data.
    Begun,
    /// The target has accepted the usual statements, so `COPY` may follow.
    Writable,
}

impl BulkLoads {
    /// Records that a snapshot of an empty table begins.
    pub(crate) fn begin(&mut self, engine: Engine, binding: &Binding) {
        if engine == Engine::Postgres {
            self.states.insert(binding.name.clone(), BulkLoadState::Begun);
        }
    }

    pub(crate) fn end(&mut self, binding: &Binding) {
        self.states.remove(&binding.name);
    }

    /// Records that the target has accepted the usual statements for a table.
    pub(super) fn note_writable(&mut self, binding: &Binding) {
        if let Some(state) = self.states.get_mut(&binding.name) {
            *state = BulkLoadState::Writable;
        }
    }

    /// Returns the table of `entry`, if the entry is a row that a `COPY` may write.
    fn table_for(&self, entry: &Entry) -> Option<Arc<Binding>> {
        let binding = entry.binding.as_ref()?;
        let is_writable = self.states.get(&binding.name) == Some(&BulkLoadState::Writable);
        (is_writable && is_whole_snapshot_row(entry)).then(|| Arc::clone(binding))
    }
}

impl RowWriter {
    /// Writes the first entries of `batch` with `COPY`, as far as that is possible. Returns their
    /// number.
    pub(crate) async fn bulk_load(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        batch: &mut [Entry],
    ) -> Result<usize> {
        let Some(first) = batch.iter_mut().find(|entry| entry.change.is_some()) else {
            return Ok(0);
        };
        let Some(binding) = self.loads.table_for(first) else { return Ok(0) };

        // A change may concern a postponed row. A partition with old rows needs the statement that
        // marks its keys as delivered.
        if self.has_waiting_rows()
            || tables.snapshots.keys_if_running(session, &binding).await?.is_some()
        {
            return Ok(0);
        }

        let settings = Arc::clone(&session.settings);
        convert_entry(&settings, first);
        if first.problem.is_some() {
            return Ok(0);
        }
        let copy = first.action().and_then(|(_, action)| CopyIn::of(&binding, action));
        let Some(copy) = copy else { return Ok(0) };

        let mut messages =
            CopyMessages { settings: &settings, binding: &binding, copy: &copy, batch, taken: 0 };
        session.target.execute(SAVE).await?;
        match session.target.copy_in(&copy, &mut messages).await {
            Ok(()) => {}
            Err(error) if error.retry == Retry::Never => {
                self.loads.end(&binding);
                session.target.execute(format!("{UNDO}; {RELEASE}")).await?;
                return Ok(0);
            }
            Err(error) => return Err(error),
        }

        let loaded = &messages.batch[..messages.taken];
        for entry in loaded.iter().filter(|entry| entry.change.is_some()) {
            self.counts.rows += 1;
            self.counts.conversions += entry.conversions;
        }
        tables.spellings.observe(loaded);

        session.target.execute(RELEASE).await?;
        Ok(loaded.len())
    }
}

pub(crate) fn is_whole_snapshot_row(entry: &Entry) -> bool {
    let is_whole = |change: &Change| change.action.row().is_some() && !change.is_partial;
    is_from_snapshot(entry)
        && entry.change.as_ref().is_some_and(is_whole)
        && entry.key_change.is_none()
}

/// The data of a `COPY`. It ends before the first entry that the statement cannot write.
struct CopyMessages<'a> {
    settings: &'a Settings,
    binding: &'a Arc<Binding>,
    copy: &'a CopyIn,
    batch: &'a mut [Entry],
    /// The number of entries that the messages so far cover.
    taken: usize,
}

impl CopyMessages<'_> {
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

impl Iterator for CopyMessages<'_> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut data = Vec::with_capacity(MESSAGE_BYTES + MESSAGE_BYTES / 8);
        while data.len() < MESSAGE_BYTES && self.append_next(&mut data) {}
        (!data.is_empty()).then(|| data.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, snapshot_row, upsert};

    #[test]
    fn a_snapshot_is_loaded_once_the_target_has_accepted_its_first_rows() {
        let orders = binding("orders");
        let row = snapshot_row(&orders, ["1", "1"]);
        let mut loads = BulkLoads::default();

        loads.begin(Engine::Postgres, &orders);
        assert!(loads.table_for(&row).is_none());

        loads.note_writable(&orders);
        assert!(loads.table_for(&row).is_some());
        assert!(loads.table_for(&upsert(&orders, ["1", "2"])).is_none());

        loads.end(&orders);
        loads.note_writable(&orders);
        assert!(loads.table_for(&row).is_none());
    }
}

//! Writes the net change per key where nothing in the target observes single changes.
//!
//! Each attempt runs inside a savepoint. If the target rejects it, the caller continues with the
//! source's order, which finds the bad record or postpones the row.

use std::collections::HashSet;

use highwater_connector::Retry;

use super::{ChangeOrder, RowWriter, changes_of};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::settings::{InsertMode, Settings, WriteMode};
use crate::shared::sql::{Coupling, UniqueValues, net_changes};
use crate::shared::target::Violation;
use crate::write::grouping::{EntryKind, is_movable};
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};
use crate::write::{Entry, is_from_snapshot};

/// The smallest number of changes that is worth the catalog check which follows a reordering.
const MIN_CHANGES: usize = 8;

impl RowWriter {
    /// Returns true if changes may be reduced, or leave the source's order.
    pub(crate) fn may_reduce(&self, settings: &Settings) -> bool {
        !self.is_ordered
            && settings.write_mode == WriteMode::Mirror
            && settings.insert_mode == InsertMode::Upsert
    }

    /// Tries to write the net changes of `entries`. Returns false if nothing was written.
    pub(super) async fn write_net(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entries: &[&Entry],
    ) -> Result<bool> {
        if !self.may_reduce(&session.settings) || !has_streamed_rows(entries) {
            return Ok(false);
        }
        let changes = changes_of(entries);
        if changes.len() < MIN_CHANGES {
            return Ok(false);
        }

        // The second attempt runs only if the first violates a unique index.
        for unique_values in [UniqueValues::Stay, UniqueValues::Move] {
            let Some(net) = net_changes(&changes, unique_values) else { break };
            let net: Vec<_> = net.iter().map(|(binding, action)| (*binding, &**action)).collect();

            match self.write_changes(session, tables, entries, &net, ChangeOrder::Net).await {
                Ok(()) => return Ok(true),
                Err(error) if Violation::of(&error) == Some(Violation::Unique) => {}
                Err(error) if error.retry == Retry::Never => break,
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Writes the changes of those tables that no truncate, replayed cascade or other special record
    /// of `batch` concerns, and marks their entries. Such records would otherwise divide the changes
    /// of all tables into small groups.
    pub(crate) async fn write_ahead(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        batch: &mut [Entry],
    ) -> Result<()> {
        for entry in &mut *batch {
            entry.is_written = false;
        }
        if !self.may_reduce(&session.settings) || self.has_waiting_rows() {
            return Ok(());
        }

        let independent = independent_changes(&tables.mappings, batch);
        if independent.len() < MIN_CHANGES {
            return Ok(());
        }

        let entries: Vec<_> = independent.iter().map(|at| &batch[*at]).collect();
        match self.write(session, tables, &entries, ChangeOrder::Ahead).await {
            Err(error) if error.retry == Retry::Never => return Ok(()),
            written => written?,
        }

        for at in independent {
            batch[at].is_written = true;
        }
        Ok(())
    }
}

/// Returns true for row changes of which some come from the source's log. A snapshot has each key
/// once, so it cannot be reduced.
fn has_streamed_rows(entries: &[&Entry]) -> bool {
    let is_streamed = |entry: &&Entry| entry.change.is_some() && !is_from_snapshot(entry);
    entries.first().is_some_and(|entry| EntryKind::of(entry) == EntryKind::Rows)
        && entries.iter().any(is_streamed)
}

/// Returns the indexes of the changes that may pass the special records of `batch`. Returns none if
/// there are no such records.
fn independent_changes(mappings: &MappingStore, batch: &[Entry]) -> Vec<usize> {
    let coupling = |entry: &Entry| Some(entry.binding.as_ref()?.table.reordering.coupling);
    if batch.iter().all(is_plain)
        || batch.iter().any(|entry| coupling(entry) == Some(Coupling::Triggers))
    {
        return Vec::new();
    }

    let blocked = blocked_tables(mappings, batch);
    let is_independent = |entry: &Entry| {
        coupling(entry) == Some(Coupling::None)
            && entry.action().is_some_and(|(binding, _)| !blocked.contains(&binding.table.name))
    };
    (0..batch.len()).filter(|at| is_independent(&batch[*at])).collect()
}

/// Returns the target tables that the special records of `batch` can read or change.
fn blocked_tables<'a>(mappings: &'a MappingStore, batch: &'a [Entry]) -> HashSet<&'a TableName> {
    let mut names = HashSet::new();
    for entry in batch.iter().filter(|entry| !is_plain(entry)) {
        names.extend(entry.binding.iter().map(|binding| &binding.table.name));
        names.extend(entry.change.iter().map(|change| &change.shape.table));

        for key in entry.parent_change.iter().flat_map(|change| &change.cascades.keys) {
            names.extend(mappings.get(&key.mapping_id).map(|mapping| &mapping.table));
            names.insert(&key.child.table);
            names.extend(key.child.partition().map(|partition| &partition.name));
        }
    }
    names
}

/// Returns true for a row change that may be reordered and triggers no foreign key action. Every other
/// record is called special.
fn is_plain(entry: &Entry) -> bool {
    is_movable(entry) && entry.parent_change.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::Action;
    use crate::write::test_support::{bind, identity, shape, streamed, table, upsert};

    /// Returns the changes that may pass a truncate of `orders`, if `users` has this coupling.
    fn passing(coupling: Coupling) -> Vec<usize> {
        let coupled = |name, coupling| {
            let mut table = table(name);
            table.reordering.coupling = coupling;
            bind(&shape(name, identity(name)), table)
        };
        let orders = coupled("orders", Coupling::None);
        let users = coupled("users", coupling);
        let notes = coupled("notes", Coupling::None);

        let batch = [
            upsert(&users, ["1", "1"]),
            upsert(&orders, ["1", "1"]),
            streamed(&orders, Action::Truncate),
            upsert(&notes, ["1", "1"]),
        ];
        independent_changes(&MappingStore::default(), &batch)
    }

    #[test]
    fn other_tables_pass_a_truncate_unless_a_trigger_can_observe_it() {
        assert_eq!(passing(Coupling::None), [0, 3]);
        assert!(passing(Coupling::Triggers).is_empty());
    }
}

//! Sets up the state at a start: for new tables, and from a version 1 offset.

use std::collections::{HashMap, HashSet};

use highwater_connector::ConnectorError;

use super::Tracker;
use super::state::{FirstSnapshot, PublicationState, TableState};
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::State;
use crate::preflight::publication_gone;

/// The placeholder in a table's `paths` when the publication is known to have stopped covering the
/// table for a time.
const INTERRUPTED: &str = "interrupted";

impl Tracker {
    /// Stores the tables of `inventory` as the initial state, with which later inventories are
    /// compared.
    pub(crate) fn take_baseline(&mut self, inventory: &Inventory, empty: &HashSet<u32>) {
        for table in inventory.captured() {
            self.track(inventory, table, empty);
        }
        self.horizon = Some(inventory.visibility.horizon);
        self.header_mut().fingerprint = self.settings.fingerprint.clone();
        self.accept_publication(inventory);
    }

    fn track(&mut self, inventory: &Inventory, table: &Table, empty: &HashSet<u32>) {
        let is_empty = empty.contains(&table.oid);
        self.set_table(
            table.oid,
            Some(TableState { is_empty, ..TableState::of(inventory, table) }),
        );
    }

    /// Stores the publication's current state without comparing it, so that earlier changes to it
    /// cause no snapshot.
    pub(crate) fn accept_publication(&mut self, inventory: &Inventory) {
        self.offset.publication = inventory.publication.as_ref().map(|it| it.row.clone());
        self.header_mut().publication = PublicationState::of(inventory);
        for table in inventory.captured() {
            let Some(old) = self.tables.get(&table.oid) else { continue };
            let paths = TableState::of(inventory, table).paths;
            let output = old.output.clone().filter(|_| !paths.is_empty());
            self.set_table(table.oid, Some(TableState { paths, output, ..old.clone() }));
        }
    }

    /// Records the initial table state for an offset that has none, such as a version 1 offset.
    /// Changes that the offset reveals are left for the first comparison to find. `is_described`
    /// reports whether a table has delivered records.
    pub(crate) fn migrate(
        &mut self,
        inventory: &Inventory,
        empty: &HashSet<u32>,
        is_described: impl Fn(&TableName) -> bool,
    ) {
        let (listed, progress) =
            (self.offset.listed_rows(), std::mem::take(&mut self.offset.snapshot));
        self.take_baseline(inventory, empty);
        if progress.is_empty() && self.offset.state != State::Streaming {
            let names = inventory.outputs().map(|table| &table.name);
            names.for_each(|name| self.queue_first(name));
        }
        for table in progress {
            let first = table.point.filter(|_| table.done).map(FirstSnapshot::whole);
            self.change_snapshots(&table.table, |it| it.first = Some(first.unwrap_or_default()));
        }
        let Some(listed) = listed else { return };
        self.offset.publication = listed.get("").cloned();
        self.compare_listed_rows(inventory, &listed, is_described);
    }

    fn compare_listed_rows(
        &mut self,
        inventory: &Inventory,
        listed: &HashMap<String, String>,
        is_described: impl Fn(&TableName) -> bool,
    ) {
        let known: HashSet<&str> =
            listed.values().flat_map(|rows| rows.split_whitespace()).collect();
        for table in inventory.captured() {
            let Some(mut state) = self.tables.get(&table.oid).cloned() else { continue };
            let name = state.output.clone().unwrap_or_else(|| table.name.clone());
            let is_known = |path: &String| {
                path == "*" || path.split('/').next().is_some_and(|row| known.contains(row))
            };
            if !listed.contains_key(&name.to_string()) && !is_described(&name) {
                self.set_table(table.oid, None);
            } else if !table.partitioned && !state.paths.iter().any(is_known) {
                (state.output, state.paths) = (Some(name), vec![INTERRUPTED.to_owned()]);
                self.set_table(table.oid, Some(state));
            }
        }
    }

    /// Removes the state of the tables that a changed configuration excludes. Their changes are
    /// skipped from now on, so they need a snapshot if they are captured again, even before the
    /// next comparison.
    pub(crate) fn forget_excluded(&mut self) {
        if self.header.fingerprint == self.settings.fingerprint {
            return;
        }
        self.header_mut().fingerprint.clear();
        let filter = &self.settings.filter;
        let is_excluded = |it: &TableState| it.first_seen.is_none() && !it.is_captured_by(filter);
        let excluded: Vec<u32> =
            self.tables().filter(|(_, it)| is_excluded(it)).map(|(oid, _)| oid).collect();
        excluded.into_iter().for_each(|oid| self.set_table(oid, None));
        self.forget_unused_names();
    }

    /// Returns true if the last run delivered a table that the same configuration now leaves out.
    /// Release 0.2.0 delivered work tables and the partitions of excluded tables.
    pub(crate) fn has_lost_tables(&self, inventory: &Inventory) -> bool {
        let is_lost = |(oid, table): (u32, &TableState)| {
            table.first_seen.is_none()
                && (!table.is_captured_by(&self.settings.filter)
                    || inventory.tables.get(&oid).is_some_and(|it| it.left_out.is_some()))
        };
        self.header.fingerprint == self.settings.fingerprint && self.tables().any(is_lost)
    }

    /// Queues the snapshot that precedes a table's changes.
    pub(crate) fn queue_first(&mut self, name: &TableName) {
        self.change_snapshots(name, |it| it.first = Some(FirstSnapshot::default()));
    }

    /// Returns the newly captured tables: those that this start has `published`, and those that a
    /// changed configuration selects. No change of theirs was delivered, so they can be read before
    /// streaming resumes.
    pub(crate) fn joining(
        &self,
        inventory: &Inventory,
        published: &HashSet<u32>,
    ) -> HashSet<TableName> {
        let is_widened = self.header.fingerprint != self.settings.fingerprint;
        let delivered: HashSet<&TableName> =
            self.tables.values().filter_map(|it| it.output.as_ref()).collect();
        let is_joining = |table: &&Table| {
            (is_widened || published.contains(&table.oid))
                && table.readable
                && !table.hides_rows
                && self.tables.get(&table.oid).is_none_or(|it| it.output.is_none())
                && !delivered.contains(&table.name)
        };
        inventory.outputs().filter(is_joining).map(|table| table.name.clone()).collect()
    }

    /// Adds newly captured tables and their partitions to the state, and queues their first
    /// snapshots.
    pub(crate) fn join(
        &mut self,
        inventory: &Inventory,
        names: &HashSet<TableName>,
        empty: &HashSet<u32>,
    ) {
        for table in inventory.captured() {
            let Some(output) = inventory.output_of(table).filter(|it| names.contains(&it.name))
            else {
                continue;
            };
            if self.tables.get(&table.oid).is_none_or(|it| it.output.is_none()) {
                self.track(inventory, table, empty);
            }
            self.queue_first(&output.name);
        }
    }

    /// Checks that the publication is the one that the offset was read through.
    ///
    /// # Errors
    /// When it was dropped and created again.
    pub(crate) fn check_publication(&self, inventory: &Inventory) -> Result<(), ConnectorError> {
        let stored = match self.offset.listed_rows() {
            Some(mut rows) => rows.remove(""),
            None => self.offset.publication.clone(),
        };
        let oid = |row: &str| row.split(':').next().map(str::to_owned);
        match (stored, &inventory.publication) {
            (Some(stored), Some(now)) if oid(&stored) != oid(&now.row) => {
                Err(publication_gone(&self.settings, "dropped and recreated"))
            }
            _ => Ok(()),
        }
    }
}

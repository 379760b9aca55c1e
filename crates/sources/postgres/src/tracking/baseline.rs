//! Initializes the table state at startup, both for newly captured tables and when upgrading from a
//! version 1 offset.

use std::collections::{HashMap, HashSet};

use highwater_connector::ConnectorError;

use super::Tracker;
use super::state::{FirstSnapshot, PublicationState, TableState};
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::State;
use crate::preflight::publication_gone;

/// A marker in `TableState::paths` which means that the table was temporarily missing from the
/// publication.
const INTERRUPTED: &str = "interrupted";

impl Tracker {
    /// Stores the captured tables in `inventory` as the initial table state. Later catalog checks
    /// are compared with this state to detect changes.
    pub(crate) fn take_baseline(&mut self, inventory: &Inventory, empty: &HashSet<u32>) {
        for table in inventory.captured() {
            self.track(inventory, table, empty);
        }
        self.horizon = Some(inventory.visibility.horizon);
        self.header_mut().fingerprint = self.settings.fingerprint.clone();
        self.keep_renames(inventory);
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

    /// Creates the table state for an offset that has none, such as an offset in format version 1.
    ///
    /// Differences between the offset and the catalog are reported later, by the first catalog
    /// check. `is_described` must return true for a table whose records were already delivered.
    pub(crate) fn migrate(
        &mut self,
        inventory: &Inventory,
        empty: &HashSet<u32>,
        is_described: impl Fn(&TableName) -> bool,
    ) {
        let listed = self.offset.listed_rows();
        let progress = std::mem::take(&mut self.offset.snapshot);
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
        // The entry with the empty name is the publication's own catalog row.
        self.offset.publication = listed.get("").cloned();
        self.compare_listed_rows(inventory, &listed, is_described);
    }

    /// Compares the publication's members with the catalog rows that a version 1 offset lists.
    ///
    /// A table that is neither listed nor described is removed from the state, so that it counts as new.
    /// A table that is published only through unlisted rows is marked as [`INTERRUPTED`].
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

    /// Removes the stored state of the tables that a changed configuration no longer captures.
    ///
    /// Their changes are skipped from now on. Removing the state immediately ensures that such a
    /// table gets a new snapshot if it is captured again, even before the next catalog check.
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

    /// Returns true if a table that the last run delivered is no longer captured, although the
    /// configuration is unchanged.
    ///
    /// This can happen after an upgrade. Highwater 0.2.0 delivered the partitions of excluded
    /// tables, and the temporary tables of online rebuild tools.
    pub(crate) fn has_lost_tables(&self, inventory: &Inventory) -> bool {
        let is_lost = |(oid, table): (u32, &TableState)| {
            table.first_seen.is_none()
                && (!table.is_captured_by(&self.settings.filter)
                    || inventory.tables.get(&oid).is_some_and(|it| it.left_out.is_some()))
        };
        self.header.fingerprint == self.settings.fingerprint && self.tables().any(is_lost)
    }

    /// Marks a table as waiting for its initial snapshot, which is read before the table's changes
    /// are streamed.
    fn queue_first(&mut self, name: &TableName) {
        self.change_snapshots(name, |it| it.first = Some(FirstSnapshot::default()));
    }

    /// Returns the tables that become captured at this start. Either the configuration has changed,
    /// or their OIDs are in `published`, the tables just added to the publication.
    ///
    /// None of their changes have been delivered yet, so they can be read in an initial snapshot
    /// before streaming begins.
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
                // Only an incremental snapshot writes late inserts.
                && !self.has_only_new_rows(inventory, table)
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

    /// Checks that the publication has the same OID as when the offset was stored.
    ///
    /// # Errors
    /// When the publication was dropped and recreated.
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

//! Decides whether the rows of a newly published table are the application's inserts (rule R17).
//!
//! They are if the table was created since the last catalog check. A table that an operator has
//! selected, that replaces another one, or that was attached as a partition, may hold old rows.

use super::Tracker;
use super::state::TableState;
use crate::inventory::{Inventory, Table};
use crate::offset::xid::precedes;

impl Tracker {
    /// Returns true if the rows that are read under the name of `output` may be written as inserts.
    pub(crate) fn has_only_new_rows(&self, inventory: &Inventory, output: &Table) -> bool {
        let settings = &self.settings;
        // The snapshot finds the rows that were streamed by their keys in the trail.
        if settings.is_per_table || !settings.options.has_row_keys() || settings.skipped.insert {
            return false;
        }

        let is_below = |table: &&Table| inventory.lineage(table).any(|it| it.oid == output.oid);
        self.is_new_table(inventory, output)
            && (!output.partitioned
                || inventory.captured().filter(is_below).all(|it| self.is_new_table(inventory, it)))
    }

    pub(super) fn is_new_table(&self, inventory: &Inventory, table: &Table) -> bool {
        if let Some(old) = self.checked(table.oid) {
            return old.is_new
                && old.name == table.name
                && old.has_same_attachments(&TableState::of(inventory, table));
        }

        let has_name = |other: &TableState| other.first_seen.is_none() && other.name == table.name;
        // Attaching a table updates the catalog row of each of its columns.
        let was_attached = table.parent.is_some() && !table.creation.has_original_column;
        // The inserts that were streamed under a former name would be repeated.
        let was_renamed = self.table(table.oid).is_some_and(|streamed| streamed.name != table.name);
        // A transaction between `xmin` and `xmax` may have ended before the check. That check has
        // then passed the table over, so it has had another name.
        let is_recent = self.horizon.is_some_and(|horizon| {
            let first = if table.creation.is_in_place { horizon.xmin } else { horizon.xmax };
            !precedes(table.creation.xid, first)
        });
        is_recent
            && self.header.fingerprint == self.settings.fingerprint
            && !was_attached
            && !was_renamed
            && !self.has_old_rows(&table.name)
            && !self.tables.values().any(has_name)
    }
}

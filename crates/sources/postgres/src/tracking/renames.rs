//! Follows the tables of a pipeline's include list through renames.
//!
//! The settings' filter has the names of the last catalog check. Each inventory derives the present
//! names from those, and the stream recognizes a table under any name by its OID.

use super::Tracker;
use crate::inventory::Inventory;
use crate::name::TableName;
use crate::schema::lineage::Lineage;

impl Tracker {
    /// Gives the filter the stored renames at startup, and selects the tables again.
    pub(super) fn recall_renames(&self, inventory: &mut Inventory) {
        let filter = &self.settings.filter;
        if filter.listed.is_empty() || !self.has_baseline() {
            return;
        }

        // The list may have a new name before the stream has reached the rename.
        let mut renames = self.header.renames.clone();
        for (oid, state) in self.tables() {
            if let Some(table) = inventory.tables.get(&oid)
                && table.name != state.name
                && filter.listed.lists(&table.name.plain())
                && self.tables().all(|(_, other)| other.name != table.name)
                && inventory.tables.values().all(|other| other.name != state.name)
            {
                renames.insert(table.name.plain(), state.name.plain());
            }
        }

        filter.listed.set(renames);
        inventory.select(filter);
    }

    /// Stores the renames of an inventory whose tables have become the stored ones.
    pub(super) fn keep_renames(&mut self, inventory: &Inventory) {
        self.settings.filter.listed.set(inventory.renames.clone());
        if self.header.renames != inventory.renames {
            self.header_mut().renames = inventory.renames.clone();
        }
    }

    /// Returns the stored names of the listed tables that were renamed since the last catalog check,
    /// among a streamed table and its ancestors.
    pub(super) fn names_before_rename(
        &self,
        oid: u32,
        name: &TableName,
        lineage: &Lineage,
    ) -> Vec<TableName> {
        let filter = &self.settings.filter;
        let ancestors = lineage.oids.iter().copied().skip(1).zip(&lineage.ancestors);
        let former = |(oid, name): (u32, &TableName)| {
            let stored = &self.table(oid)?.name;
            let is_followed =
                stored != name && filter.listed.follows(&stored.plain()) && filter.may_follow(name);
            is_followed.then(|| stored.clone())
        };

        ancestors.chain([(oid, name)]).filter_map(former).collect()
    }
}

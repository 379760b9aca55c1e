//! Remembers the current and former children of parent tables that are excluded, or that have
//! excluded or masked columns.
//!
//! The parent's exclusions and masks must still apply to a partition after it is detached or
//! dropped.
//!
//! See rule R10 in `internals/invariants.md`.

use std::collections::HashSet;

use super::Tracker;
use super::compare::KnownTables;
use crate::error::code;
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::xid::precedes;
use crate::schema::lineage::{Families, Family, Lineage, listed_names};
use crate::settings::Settings;

/// Returns true if the table is excluded, or if one of `columns` is excluded or masked.
fn is_restricted(settings: &Settings, name: &TableName, columns: &[String]) -> bool {
    settings.filter.excludes(name)
        || settings.options.columns.restricts(&name.plain(), columns.iter().map(String::as_str))
}

impl KnownTables {
    /// Sets `inventory.families`: the children of each parent table that is excluded, or that has
    /// excluded or masked columns.
    ///
    /// The result has the children that are now in the catalog, and the former children that the
    /// connector remembers.
    pub(crate) fn recall(&self, inventory: &mut Inventory, settings: &Settings) {
        let mut families = self.families.clone();
        let tables = || inventory.tables.values();
        let inherited: HashSet<&u32> = tables().flat_map(|it| &it.inherits).collect();
        for parent in tables().filter(|it| it.partitioned || inherited.contains(&it.oid)) {
            let columns: Vec<String> = parent.columns.iter().map(|it| it.name.clone()).collect();
            if is_restricted(settings, &parent.name, &columns) {
                let family = families.0.entry(parent.name.clone()).or_default();
                family.columns = columns;
                family.is_published |= parent.published.is_some();
            }
        }

        // A table that is excluded by name is its own family's member, so it stays excluded after a rename.
        for table in tables().filter(|table| settings.filter.excludes_exactly(&table.name)) {
            families.0.entry(table.name.clone()).or_default().members.insert(table.oid);
        }

        families.0.retain(|name, family| is_restricted(settings, name, &family.columns));
        for table in tables().filter(|it| self.may_be_detached(it)) {
            let columns = table.columns.iter().map(|it| &it.name).collect();
            let is_other = |name: &TableName| inventory.lineage(table).all(|it| it.name != *name);
            let others = families.0.iter_mut().filter(|(name, _)| is_other(name));
            for (parent, family) in others.filter(|(_, family)| family.fits(&columns)) {
                tracing::warn!(
                    code = code::TABLE_CHANGED,
                    "{} appears to have been a partition of {parent}, so that table's exclusions and \
                     masks apply to it",
                    table.name
                );
                family.members.insert(table.oid);
            }
        }

        for table in tables() {
            // A table joins its parent's family, and each family of which that parent is a member.
            for parent in inventory.parents(table) {
                for (name, family) in &mut families.0 {
                    if *name == parent.name || family.members.contains(&parent.oid) {
                        family.members.insert(table.oid);
                    }
                }
            }
        }
        inventory.set_families(families, &settings.filter);
    }

    /// Returns true if a newly seen table may have been detached from a parent before any catalog
    /// check saw it.
    fn may_be_detached(&self, table: &Table) -> bool {
        let is_known =
            self.by_table.get(&table.oid).is_some_and(|known| known.file != 0 || table.partitioned);
        // Detaching alters every column, so all columns of such a table have changed since the last check.
        !self.by_table.is_empty()
            && !is_known
            && table.is_captured
            && table.parent.is_none_or(|(_, attached_by)| attached_by != table.creation.xid)
            && table.inherits.is_empty()
            && !table.creation.has_original_column
            && table.columns.iter().all(|it| !precedes(it.version, self.horizon.xmin))
            && self.families.parents_of(table.oid).next().is_none()
    }
}

impl Tracker {
    pub(crate) const fn families(&self) -> &Families {
        &self.families
    }

    /// Updates the remembered children of parent tables that have exclusions or masks, using the
    /// catalog data read at startup.
    ///
    /// Children that no longer exist are kept, because the stream may still send their changes.
    pub(crate) fn recall(&mut self, inventory: &mut Inventory) {
        self.recall_renames(inventory);

        let mut files = self.files();
        // The rule may be newer than the last comparison, or release 0.2.0 may have stored the state.
        for (oid, table) in self.tables() {
            let columns: Vec<String> = table.columns.iter().map(|it| it.name.clone()).collect();
            for (parent, _) in &table.ancestors {
                let new = || Family { columns: columns.clone(), ..Family::default() };
                let family = files.families.0.entry(parent.clone()).or_insert_with(new);
                family.members.insert(oid);
            }
        }
        files.recall(inventory, &self.settings);
        self.set_families(&inventory.families);
    }

    /// Stores the children of parent tables that have exclusions or masks, and forgets the children
    /// that no longer exist.
    ///
    /// Call this only after the stream has reached the position at which `inventory` was read, so
    /// that no changes of a forgotten table can follow.
    pub(super) fn keep_families(&mut self, inventory: &Inventory) {
        let mut families = inventory.families.clone();
        families.0.retain(|name, family| {
            family.members.retain(|oid| inventory.tables.contains_key(oid));
            !family.members.is_empty() || inventory.tables.values().any(|it| it.name == *name)
        });
        self.set_families(&families);
    }

    fn set_families(&mut self, families: &Families) {
        let names: Vec<TableName> =
            self.families.0.keys().chain(families.0.keys()).cloned().collect();
        for name in names {
            self.change_snapshots(&name, |it| it.family = families.0.get(&name).cloned());
        }
    }

    /// Returns a copy of `lineage` that also lists the remembered former parents of the table and
    /// of its ancestors, and their listed names, so that their exclusions and masks apply.
    pub(crate) fn with_former_parents(&self, lineage: &Lineage) -> Lineage {
        let mut lineage = lineage.clone();
        let renames = self.settings.filter.listed.renames();
        let stored = lineage.oids.iter().filter_map(|oid| self.table(*oid));
        lineage.related.extend(stored.flat_map(|state| listed_names(&renames, &state.name)));

        if self.families.0.is_empty() {
            return lineage;
        }
        let parents = lineage
            .oids
            .iter()
            .chain(lineage.inherited.keys())
            .flat_map(|oid| self.families.parents_of(*oid));
        let own = lineage.oids.first().copied();
        // Under a root's name, a snapshot also reads the partitions that came from other parents.
        let partitions = self.tables().filter(|(_, it)| own.is_some() && it.published_as == own);
        let former = partitions.flat_map(|(oid, _)| self.families.parents_of(oid));
        lineage.related.extend(parents.chain(former).cloned());
        lineage
    }
}

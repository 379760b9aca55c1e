//! Remembers the tables that are or were below a parent that an exclusion or a mask names (rule R10).

use std::collections::HashSet;

use super::Tracker;
use super::compare::Files;
use crate::error::code;
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::xid::precedes;
use crate::schema::lineage::{Families, Family, Lineage};
use crate::settings::Settings;

fn is_restricted(settings: &Settings, name: &TableName, columns: &[String]) -> bool {
    settings.filter.excludes(name)
        || settings.options.columns.restricts(&name.plain(), columns.iter().map(String::as_str))
}

impl Files {
    /// Gives an inventory the remembered parents that have exclusions or masks (families), extended
    /// by the parents and children that the inventory shows.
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

    /// Returns true if a new table may have had a parent that no comparison has seen.
    fn may_be_detached(&self, table: &Table) -> bool {
        let is_known =
            self.by_table.get(&table.oid).is_some_and(|known| known.file != 0 || table.partitioned);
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

    /// Updates the remembered children of parents with exclusions or masks from the inventory read
    /// at startup. No child is forgotten, because the stream may still have its changes.
    pub(crate) fn recall(&mut self, inventory: &mut Inventory) {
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

    /// Stores the parents that have exclusions or masks, with their children, once the stream has
    /// passed the inventory. Tables that no longer exist are dropped from them.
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

    /// Adds the remembered parents of a table, and of the tables above it, to a lineage.
    pub(crate) fn with_former_parents(&self, lineage: &Lineage) -> Lineage {
        let mut lineage = lineage.clone();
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

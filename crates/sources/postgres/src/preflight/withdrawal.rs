//! Chooses the tables to take out of the connector's own publication, because they have lost their
//! replica identity. PostgreSQL rejects their UPDATE and DELETE while they are published (rule R8).
//!
//! A partition cannot leave a published parent. So one check publishes the other partitions by name,
//! and the next one removes the parent. Both then see that the others were published throughout.
//! With `publish_via_partition_root`, that would rename their records, so the whole table leaves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::identity::{IdentityDefect, defect};
use super::unpublished;
use crate::inventory::{Inventory, Table};
use crate::settings::Settings;

/// Returns true if a table lacks a replica identity, and the connector may both remove it from the
/// publication and add it again.
pub(crate) fn applies(settings: &Settings, inventory: &Inventory, table: &Table) -> bool {
    inventory.publication.as_ref().is_some_and(|it| it.is_created && it.is_owned)
        && settings.adds_tables()
        && !inventory.is_standby
        && defect(inventory, table) == Some(IdentityDefect::Missing)
}

/// Returns the publication's members to remove, in order. `identified` has the OIDs of the tables that
/// have had a replica identity.
pub(crate) fn due<'a>(
    settings: &Settings,
    inventory: &'a Inventory,
    identified: &HashSet<u32>,
) -> Vec<&'a Table> {
    // When published via the root, a whole partition tree leaves. Otherwise a parent leaves once all
    // its partitions that have an identity are members by name.
    let leaving_oids: HashSet<u32> = if is_via_root(inventory) {
        let roots = leaving(settings, inventory, identified);
        let is_root = |table: &Table| roots.iter().any(|root| root.oid == table.oid);
        let trees = inventory.tables.values().filter(|it| inventory.lineage(it).any(is_root));
        trees.map(|table| table.oid).collect()
    } else {
        let is_replaced = |parent: &&Table| {
            partitions_with_identity(inventory, parent).all(|it| is_member(inventory, it))
        };
        parents(settings, inventory, |_| true)
            .into_iter()
            .filter(is_replaced)
            .map(|it| it.oid)
            .collect()
    };
    let mut due: Vec<_> = inventory.tables.values().filter(|it| is_member(inventory, it)).collect();
    due.retain(|table| leaving_oids.contains(&table.oid) || applies(settings, inventory, table));
    // A member that outlasts its root would be published under its own name.
    due.sort_by_key(|table| Reverse(inventory.lineage(table).count()));
    due
}

/// Returns the publication's partitioned members of which a partition has lost its identity.
fn leaving<'a>(
    settings: &Settings,
    inventory: &'a Inventory,
    identified: &HashSet<u32>,
) -> Vec<&'a Table> {
    // A partition that never had one may receive only inserts, which must not stop.
    let mut leaving =
        parents(settings, inventory, |table| !table.is_captured || identified.contains(&table.oid));
    leaving.retain(|parent| is_member(inventory, parent));
    leaving
}

/// Returns the OIDs of the partitions to publish by name, because their parent is about to leave or
/// has left.
pub(crate) fn siblings(
    settings: &Settings,
    inventory: &Inventory,
    identified: &HashSet<u32>,
) -> Vec<u32> {
    if is_via_root(inventory) {
        return Vec::new();
    }

    let mut leaving = leaving(settings, inventory, identified);
    let has_left = |parent: &&Table| {
        parent.published.is_none()
            && partitions_with_identity(inventory, parent).any(|it| is_member(inventory, it))
    };
    leaving.extend(parents(settings, inventory, |_| true).into_iter().filter(has_left));
    if leaving.is_empty() {
        return Vec::new();
    }

    let blocked = unpublished::blocked(settings, inventory);
    let partitions =
        leaving.into_iter().flat_map(|parent| partitions_with_identity(inventory, parent));
    let missing = partitions.filter(|it| !is_member(inventory, it) && !blocked.contains(&it.oid));
    Vec::from_iter(missing.map(|table| table.oid).collect::<BTreeSet<_>>())
}

fn is_via_root(inventory: &Inventory) -> bool {
    inventory.publication.as_ref().is_some_and(|it| it.via_root)
}

fn is_member(inventory: &Inventory, table: &Table) -> bool {
    inventory.publication.as_ref().is_some_and(|it| it.members.contains_key(&table.oid))
}

/// Returns the partitioned tables above the partitions that lack an identity and that `is_selected` accepts.
pub(crate) fn parents<'a>(
    settings: &Settings,
    inventory: &'a Inventory,
    is_selected: impl Fn(&Table) -> bool,
) -> Vec<&'a Table> {
    let tables =
        inventory.tables.values().filter(|it| applies(settings, inventory, it) && is_selected(it));
    let parents = tables.flat_map(|table| inventory.lineage(table).skip(1));
    parents.map(|it| (it.oid, it)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns the captured partitions below `parent` that have a replica identity.
fn partitions_with_identity<'a>(
    inventory: &'a Inventory,
    parent: &'a Table,
) -> impl Iterator<Item = &'a Table> {
    inventory.captured().filter(move |table| {
        !table.partitioned
            && table.is_logged
            && defect(inventory, table) != Some(IdentityDefect::Missing)
            && inventory.lineage(table).any(|it| it.oid == parent.oid)
    })
}

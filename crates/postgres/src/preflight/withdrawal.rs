//! Chooses the tables to take out of the connector's own publication, because they have lost their
//! replica identity. PostgreSQL rejects their UPDATE and DELETE while they are published (rule R8).
//!
//! A partition cannot leave a published parent. So one check publishes the other partitions by name,
//! and the next one removes the parent. Both then see that the others were published throughout.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::identity::{Defect, defect};
use super::unpublished;
use crate::inventory::{Inventory, Table};
use crate::settings::Settings;

/// Returns true if a table lacks a replica identity, and the connector may both remove it from the
/// publication and add it again.
pub(crate) fn applies(settings: &Settings, inventory: &Inventory, table: &Table) -> bool {
    inventory.publication.as_ref().is_some_and(|it| it.is_created && it.is_owned)
        && settings.adds_tables()
        && !inventory.is_standby
        && defect(inventory, table) == Some(Defect::Missing)
}

/// Returns the publication's members to remove.
pub(crate) fn due<'a>(settings: &Settings, inventory: &'a Inventory) -> Vec<&'a Table> {
    let tables = inventory.tables.values().filter(|table| applies(settings, inventory, table));
    let parents = parents(settings, inventory, |_| true)
        .into_iter()
        .filter(|parent| sound_partitions(inventory, parent).all(|it| is_member(inventory, it)));
    tables.chain(parents).filter(|table| is_member(inventory, table)).collect()
}

/// Returns the OIDs of the partitions to publish by name, because their parent is about to leave or
/// has left. `keyed` has the OIDs of the tables that have had a key.
pub(crate) fn siblings(
    settings: &Settings,
    inventory: &Inventory,
    keyed: &HashSet<u32>,
) -> Vec<u32> {
    // A partition that never had a key may receive only inserts, which must not stop.
    let mut leaving = parents(settings, inventory, |table| keyed.contains(&table.oid));
    leaving.retain(|parent| is_member(inventory, parent));
    let has_left = |parent: &&Table| {
        parent.published.is_none()
            && sound_partitions(inventory, parent).any(|it| is_member(inventory, it))
    };
    leaving.extend(parents(settings, inventory, |_| true).into_iter().filter(has_left));
    if leaving.is_empty() {
        return Vec::new();
    }
    let blocked = unpublished::blocked(settings, inventory);
    let partitions = leaving.into_iter().flat_map(|parent| sound_partitions(inventory, parent));
    let missing = partitions.filter(|it| !is_member(inventory, it) && !blocked.contains(&it.oid));
    Vec::from_iter(missing.map(|table| table.oid).collect::<BTreeSet<_>>())
}

fn is_member(inventory: &Inventory, table: &Table) -> bool {
    inventory.publication.as_ref().is_some_and(|it| it.members.contains_key(&table.oid))
}

/// Returns the partitioned tables above the partitions that lack an identity and that `counts` selects.
fn parents<'a>(
    settings: &Settings,
    inventory: &'a Inventory,
    counts: impl Fn(&Table) -> bool,
) -> Vec<&'a Table> {
    // Consumers would take the end of a root's name for a drop, and empty their copies.
    if inventory.publication.as_ref().is_none_or(|it| it.via_root) {
        return Vec::new();
    }
    let tables =
        inventory.tables.values().filter(|it| applies(settings, inventory, it) && counts(it));
    let parents = tables.flat_map(|table| inventory.lineage(table).skip(1));
    parents.map(|it| (it.oid, it)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns the captured partitions below `parent` that have a replica identity.
fn sound_partitions<'a>(
    inventory: &'a Inventory,
    parent: &'a Table,
) -> impl Iterator<Item = &'a Table> {
    inventory.captured().filter(move |table| {
        !table.partitioned
            && table.is_logged
            && defect(inventory, table) != Some(Defect::Missing)
            && inventory.lineage(table).any(|it| it.oid == parent.oid)
    })
}

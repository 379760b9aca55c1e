//! Gives all tables new ids when the connector starts over on a restored database.
//!
//! A restore revives dropped tables and columns, and hands out lost OIDs and column numbers again.
//! With the old ids, a revived table would stay dropped, and a new column would inherit values.

use std::sync::Arc;

use highwater_cdc::schema::SchemaHistory;
use highwater_connector::TableDescription;

use super::{Notice, Tracker};
use crate::inventory::Inventory;
use crate::offset::State;
use crate::schema::identity::{IdPrefix, ids, number_in, root_of};

/// The number of restores (breaks in a database's history) that the table ids can tell apart.
const MAX_BREAKS: u32 = 256;

impl Tracker {
    /// Chooses the prefix of table ids, unless the stored state has one. `is_first` is true if the
    /// slot is new. Returns a warning if the tables need new ids and cannot have them.
    pub(crate) fn choose_ids(
        &mut self,
        history: &SchemaHistory,
        inventory: &Inventory,
        is_first: bool,
    ) -> Option<Notice> {
        let newest = history.tables().filter_map(|table| history.newest(table));
        let newest = newest.filter_map(|it| history.by_id(it.identity.id.as_ref()?));
        let described: Vec<_> = newest.take_while(|_| !self.has_baseline()).collect();
        if described.is_empty() {
            return None;
        }

        let offset = &self.offset;
        let [system_id, database] =
            [&offset.system_id, &offset.database].map(|it| it.as_deref().unwrap_or(""));
        let prefix = |breaks| IdPrefix::after(breaks, system_id, database);
        let tables_of = |prefix: IdPrefix| {
            described
                .iter()
                .filter_map(move |it| Some((prefix.oid(it.identity.id.as_deref())?, it)))
        };
        // The highest count whose prefix occurs in the descriptions is the number of breaks so far.
        let is_used = |breaks: &u32| tables_of(prefix(*breaks)).next().is_some();
        let breaks = (0..MAX_BREAKS).rfind(is_used).unwrap_or(0);
        // While the connector streams, the catalog is ahead of the descriptions.
        let is_at_start = is_first || offset.state == State::Snapshot;
        let was_promoted = offset.timeline.is_some_and(|timeline| timeline > 1);
        let point = (!offset.state.is_slotless()).then(|| offset.lsn.sortable());
        // A description from after the offset's position belongs to a history that the server has lost.
        let is_lost =
            |it: &TableDescription| point.as_ref().is_some_and(|at| it.from_position > *at);
        // Without a snapshot, new ids would leave every copy incomplete after `pg_upgrade`.
        if is_first
            && !self.settings.snapshot.reads_data()
            && tables_of(prefix(breaks)).next().is_none()
            && let Some(kept) = upgraded_prefix(inventory, &described)
            && !tables_of(kept.clone()).any(|(_, it)| is_lost(it))
        {
            self.header_mut().id_prefix = kept;
            return None;
        }

        let is_broken = is_at_start
            && tables_of(prefix(breaks))
                .any(|(oid, it)| is_lost(it) || contradicts(inventory, oid, it, was_promoted));
        let needs_old_ids = tables_of(prefix(breaks))
            .any(|(oid, it)| hides_by_id_alone(history, inventory, oid, it));
        if is_broken && !needs_old_ids {
            tracing::warn!("the database may have been restored, so its tables get new ids");
        }

        let prefix = prefix(breaks + u32::from(is_broken && !needs_old_ids));
        self.header_mut().id_prefix = prefix;
        let text = "the database may have been restored, but its tables keep their ids, which a renamed \
                    hidden column depends on; compare the copies with highwater verify";
        (is_broken && needs_old_ids).then(|| Notice::Warning(text.into()))
    }
}

/// Returns the prefix of another server's tables if this server has them all, with the same OIDs,
/// names and column numbers. `pg_upgrade` preserves those, and a dump and restore does not.
fn upgraded_prefix(inventory: &Inventory, described: &[Arc<TableDescription>]) -> Option<IdPrefix> {
    let live = described.iter().find(|it| !it.identity.is_dropped)?;
    let prefix = IdPrefix::of(live.identity.id.as_deref()?)?;
    let is_preserved = |known: &Arc<TableDescription>| {
        let Some(oid) = prefix.oid(known.identity.id.as_deref()) else {
            return known.identity.is_dropped;
        };

        let root = inventory.tables.get(&root_of(known).unwrap_or(oid));
        let has_column = |id: &Option<String>, name: &String| {
            let found = root.zip(id.as_ref()).and_then(|(root, id)| {
                let number = number_in(root.oid, id)?;
                root.columns.iter().find(|column| column.number == number)
            });
            found.is_some_and(|column| column.name == *name)
        };
        let is_same =
            inventory.tables.get(&oid).is_some_and(|it| it.name.to_string() == known.table)
                && known.columns.iter().all(|it| has_column(&it.id, &it.name))
                && known.identity.hidden.iter().all(|it| has_column(&it.id, &it.name));
        (is_same || known.identity.is_dropped) && !contradicts(inventory, oid, known, false)
    };
    described.iter().all(is_preserved).then_some(prefix)
}

/// Returns true if a hidden column or its table has a new name, under which new ids would reveal it
/// (rule R10).
fn hides_by_id_alone(
    history: &SchemaHistory,
    inventory: &Inventory,
    oid: u32,
    known: &TableDescription,
) -> bool {
    let Some(table) = inventory.tables.get(&oid) else { return false };
    let root = inventory.tables.get(&root_of(known).unwrap_or(oid)).unwrap_or(table);
    known.identity.hidden.iter().any(|hidden| {
        let number = hidden.id.as_ref().and_then(|id| number_in(root.oid, id));
        let column = root.columns.iter().find(|column| Some(column.number) == number);
        !history.knows(&table.name.to_string()) || column.is_some_and(|it| it.name != hidden.name)
    })
}

/// Returns true if the catalog is older than the description of the table `oid`, or may be.
fn contradicts(
    inventory: &Inventory,
    oid: u32,
    known: &TableDescription,
    was_promoted: bool,
) -> bool {
    if !inventory.tables.contains_key(&oid) {
        // A restore to a point in time has perhaps lost the table, and will hand out its OID again.
        let is_newest = inventory.tables.keys().next_back().is_none_or(|last| *last < oid);
        return is_newest && was_promoted && !known.identity.is_dropped;
    }
    let Some(root) = inventory.tables.get(&root_of(known).unwrap_or(oid)) else {
        return known.identity.is_dropped;
    };

    let number = |id: &String| number_in(root.oid, id);
    let dropped = || known.identity.dropped_columns.iter().filter_map(number);
    let is_delivered = |column| ids(known).filter_map(number).any(|own| own == column);
    // The catalog is older if a dropped table or column exists again, or a described number is not yet used.
    let exists = |column| root.columns.iter().any(|it| it.number == column);
    known.identity.is_dropped
        || dropped().any(|column| exists(column) && !is_delivered(column))
        || ids(known).filter_map(number).chain(dropped()).any(|column| column > root.last_column)
}

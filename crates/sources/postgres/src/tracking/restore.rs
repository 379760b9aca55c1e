//! Decides whether the catalog shows that tables were restored from a dump (rule R13).
//!
//! A dump that has the publication drops it, which stops the task by itself. Without it, a restore
//! only drops and creates tables, as a migration does. Two signs tell them apart: `pg_dump` adds a
//! table's key after its rows, and no ordinary migration drops every table with its schema.

use std::collections::{HashMap, HashSet};

use highwater_connector::{ConnectorError, ErrorKind};

use super::Tracker;
use super::state::TableState;
use crate::error::{begin_again, code};
use crate::inventory::{Attribute, Inventory, Table};
use crate::name::{TableName, list};

/// The lowest OID of a user's object. A restore gives the user's types new OIDs.
const FIRST_USER_OID: u32 = 16_384;

/// A table of which the copies may have rows.
#[derive(Clone, Debug)]
pub(crate) struct DeliveredTable {
    oid: u32,
    name: TableName,
    /// The name and the type of each published column.
    columns: Vec<(String, u32)>,
    key: Vec<String>,
}

/// A new table that has the name of a dropped one, and declares that table's key columns `NOT NULL`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecreatedTable<'a> {
    pub(crate) table: &'a Table,
    /// The key columns of the dropped table.
    pub(crate) key: &'a [String],
    has_same_columns: bool,
}

/// The delivered tables that no longer exist.
#[derive(Debug)]
pub(crate) struct DroppedTables<'a> {
    tables: Vec<&'a DeliveredTable>,
    are_all: bool,
}

impl Tracker {
    /// Returns the tables whose restore must stop the task.
    pub(crate) fn delivered_tables(&self) -> Vec<DeliveredTable> {
        if !self.settings.stops_at_restore {
            return Vec::new();
        }

        let has_rows = |state: &TableState| {
            state.first_seen.is_none()
                && state.output.is_some()
                && !state.is_partitioned
                && !state.is_empty
        };
        let delivered = |(oid, state): (u32, &TableState)| DeliveredTable {
            oid,
            name: state.name.clone(),
            columns: state.columns.iter().map(|it| (it.name.clone(), it.type_oid)).collect(),
            key: state.key_names().cloned().collect(),
        };

        self.tables().filter(|(_, state)| has_rows(state)).map(delivered).collect()
    }

    /// Returns true if the table `oid` is new, and has the name of another table.
    pub(crate) fn is_successor(&self, oid: u32, name: &TableName) -> bool {
        self.table(oid).is_none() && self.tables().any(|(_, state)| state.name == *name)
    }
}

impl<'a> DroppedTables<'a> {
    /// Returns `None` if every table still exists.
    pub(crate) fn find(delivered: &'a [DeliveredTable], inventory: &Inventory) -> Option<Self> {
        let tables: Vec<_> =
            delivered.iter().filter(|table| !inventory.tables.contains_key(&table.oid)).collect();
        let are_all = tables.len() == delivered.len();

        (!tables.is_empty()).then_some(Self { tables, are_all })
    }

    /// Returns true if each table's name belongs to a new table.
    pub(crate) fn have_successors(&self, inventory: &Inventory) -> bool {
        let names: HashSet<_> = inventory.captured().map(|table| &table.name).collect();

        self.tables.iter().all(|table| names.contains(&table.name))
    }

    /// Fails if every table was dropped with its schema. `schemas` has the OID of each present schema.
    pub(crate) fn check_schemas(
        &self,
        schemas: &HashMap<String, u32>,
    ) -> Result<(), ConnectorError> {
        // A schema that is newer than a table was created again.
        let has_lost_schema = |table: &&DeliveredTable| {
            schemas.get(&table.name.schema).is_none_or(|schema| *schema > table.oid)
        };
        if !self.are_all || !self.tables.iter().all(has_lost_schema) {
            return Ok(());
        }

        let names = list(self.tables.iter().map(|table| &table.name));
        Err(restored(format!(
            "every captured table with rows was dropped with its schema, as before a dump is loaded: {names}"
        )))
    }

    /// Returns the tables that a dump may have created in the place of the dropped ones.
    pub(crate) fn recreated(&self, inventory: &'a Inventory) -> Vec<RecreatedTable<'a>> {
        let named: HashMap<_, _> = inventory.captured().map(|table| (&table.name, table)).collect();

        self.tables.iter().filter_map(|old| old.recreated_as(named.get(&old.name)?)).collect()
    }
}

impl DeliveredTable {
    fn recreated_as<'a>(&'a self, table: &'a Table) -> Option<RecreatedTable<'a>> {
        let column = |name: &String| table.columns.iter().find(|column| column.name == *name);
        let is_required = |name: &String| column(name).is_some_and(|column| !column.is_nullable);
        let has_same_key =
            table.key.len() == self.key.len() && self.key.iter().all(|it| table.key.contains(it));

        // The key is missing while a restore loads rows, and after `pg_restore --table`.
        let may_be_restored = !self.key.is_empty()
            && self.key.iter().all(is_required)
            && (has_same_key || table.key.is_empty());
        if !may_be_restored {
            return None;
        }

        // Any two user-defined types count as equal, because a restore changes their OIDs.
        let is_kept = |(name, type_oid): &(String, u32)| {
            column(name)
                .is_some_and(|it| it.type_oid.min(FIRST_USER_OID) == FIRST_USER_OID.min(*type_oid))
        };
        let is_known = |it: &Attribute| {
            it.is_generated() || self.columns.iter().any(|(name, _)| *name == it.name)
        };
        let has_same_columns =
            self.columns.iter().all(is_kept) && table.columns.iter().all(is_known);

        Some(RecreatedTable { table, key: &self.key, has_same_columns })
    }
}

/// Fails if the tables that were `loaded` before they had a key show a restore. One such table with
/// other columns is taken for a migration.
pub(crate) fn check_loaded(loaded: &[RecreatedTable<'_>]) -> Result<(), ConnectorError> {
    if loaded.len() < 2 && !loaded.iter().any(|it| it.has_same_columns) {
        return Ok(());
    }

    let names = list(loaded.iter().map(|it| &it.table.name));
    Err(restored(format!(
        "tables were dropped, and created again without their keys at first, as a dump does: {names}"
    )))
}

fn restored(what: String) -> ConnectorError {
    ConnectorError::stop(code::RESTORED, ErrorKind::Position, what, begin_again(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(oid: u32, name: &str) -> DeliveredTable {
        DeliveredTable {
            oid,
            name: TableName::new("public", name),
            columns: vec![("id".to_owned(), 0), ("v".to_owned(), 0)],
            key: vec!["id".to_owned()],
        }
    }

    #[test]
    fn one_loaded_table_is_a_restore_only_with_its_old_columns_and_key() {
        let old = delivered(1, "a");
        let is_restore = |change: fn(&mut Table)| {
            let mut table = Table::sample(2, "a");
            change(&mut table);
            check_loaded(&Vec::from_iter(old.recreated_as(&table))).is_err()
        };

        assert!(is_restore(|_| {}));
        assert!(is_restore(|table| table.key.clear()));
        assert!(!is_restore(|table| table.key.push("v".to_owned())));
        assert!(!is_restore(|table| table.columns[0].is_nullable = true));
        assert!(!is_restore(|table| table.columns[1].type_oid = 20));
        assert!(!is_restore(|table| table.columns.truncate(1)));
    }

    #[test]
    fn two_loaded_tables_are_a_restore_with_any_columns() {
        let old = delivered(1, "a");
        let mut table = Table::sample(2, "a");
        table.columns.truncate(1);

        assert!(check_loaded(&[old.recreated_as(&table).unwrap(); 2]).is_err());
    }

    #[test]
    fn a_dropped_schema_is_a_restore_only_if_no_table_remains() {
        let old = delivered(20, "a");
        let is_restore = |are_all, schema: Option<u32>| {
            let schemas = schema.map(|oid| ("public".to_owned(), oid)).into_iter().collect();
            DroppedTables { tables: vec![&old], are_all }.check_schemas(&schemas).is_err()
        };

        assert!(is_restore(true, None));
        assert!(is_restore(true, Some(30)));
        assert!(!is_restore(true, Some(10)));
        assert!(!is_restore(false, None));
    }
}

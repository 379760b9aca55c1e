//! Continues a trail in the database that a cut-over has verified. Tables and columns are matched by
//! name once, and keep the ids that consumers know (rule R9). No I/O.

use std::collections::HashMap;

use highwater_cdc::schema::{PublishedIds, SchemaHistory};
use highwater_connector::{Generation, TableDescription};

use crate::inventory::{Inventory, Table};
use crate::output::Output;
use crate::preflight::start_decision::Server;
use crate::schema::column_type::type_id;
use crate::schema::identity::{IdPrefix, column_id};
use crate::settings::Settings;

/// Creates the record builder from the `stored` descriptions. At a handover, it also returns the
/// descriptions that must be written first.
pub(super) fn open_output(
    settings: &Settings,
    server: &Server,
    inventory: &Inventory,
    generation: Generation,
    stored: Vec<TableDescription>,
) -> (Output, Vec<TableDescription>) {
    let mut ids = PublishedIds::load(&stored, settings.handover.as_deref());
    let mut successors = Vec::new();
    if settings.handover.is_some() {
        let prefix = IdPrefix::new(&server.system_id, &server.database);
        successors = match_tables(&mut ids, &prefix, inventory, &stored);
    }

    let local = stored.into_iter().map(|it| ids.localize(it)).chain(successors.clone()).collect();
    let mut output = Output::new(settings, &server.database, generation, local);
    output.published_ids = ids;
    (output, successors)
}

/// Pairs the ids of each table that an interrupted handover has not reached, and returns its next
/// description.
fn match_tables(
    ids: &mut PublishedIds,
    prefix: &IdPrefix,
    inventory: &Inventory,
    stored: &[TableDescription],
) -> Vec<TableDescription> {
    let history = SchemaHistory::new(stored.to_vec());
    let tables: HashMap<_, _> =
        inventory.tables.values().map(|table| (table.name.to_string(), table)).collect();
    let mut last_versions = HashMap::<&str, u32>::new();
    for description in stored {
        let last = last_versions.entry(&description.table).or_default();
        *last = description.version.max(*last);
    }

    let mut matched = Vec::new();
    for known in history.current() {
        let Some(table) = tables.get(&known.table).filter(|it| it.is_captured) else { continue };
        let Some(id) = &known.identity.id else { continue };
        if !ids.is_earlier(&known) || history.newest(&known.table).as_ref() != Some(&known) {
            continue;
        }

        ids.pair(prefix.table_id(table.oid), id);
        for parent in &known.identity.parents {
            if let Some((local_parent, id)) = tables.get(&parent.table).zip(parent.id.as_ref()) {
                ids.pair(prefix.table_id(local_parent.oid), id);
            }
        }
        matched.push(match_columns(ids, inventory, table, &known));
    }

    // Partitions share ids, so no description is translated before all pairs are known.
    let successor = |known: TableDescription| {
        let last = last_versions.get(known.table.as_str()).copied().unwrap_or_default();
        ids.successor(known, last.saturating_add(1))
    };
    matched.into_iter().map(successor).collect()
}

/// Pairs the ids of a table's columns. Returns its description with this database's type OIDs.
fn match_columns(
    ids: &mut PublishedIds,
    inventory: &Inventory,
    table: &Table,
    known: &TableDescription,
) -> TableDescription {
    let root = inventory.root(table).oid;
    let column_named = |name: &str| table.columns.iter().find(|column| column.name == name);

    let delivered = known.columns.iter().map(|column| (&column.name, &column.id));
    let hidden = known.identity.hidden.iter().filter(|column| column.position.is_some());
    for (name, id) in delivered.chain(hidden.map(|column| (&column.name, &column.id))) {
        if let Some((local_column, id)) = column_named(name).zip(id.as_ref()) {
            ids.pair(column_id(root, inventory.number_in_root(table, local_column)), id);
        }
    }

    let mut next = known.clone();
    for column in &mut next.columns {
        if let Some(local_column) = column_named(&column.name)
            .filter(|local_column| local_column.type_name == column.source_type)
        {
            column.type_id = type_id(local_column.type_oid, local_column.type_modifier);
        }
    }
    next
}

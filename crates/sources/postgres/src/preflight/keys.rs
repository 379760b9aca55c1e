//! Finds tables whose change events would lack a usable row key.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_connector::{Finding, Severity};

use super::identity::PUBLISH_GENERATED;
use crate::error::{code, hidden_key};
use crate::inventory::{Attribute, Inventory, Table};
use crate::name::{list, quoted, rule_names};
use crate::pgoutput::ReplicaIdentity;
use crate::settings::Settings;

/// Reports each table whose replica identity omits columns that consumers need in the old row of an
/// UPDATE or DELETE.
pub(super) fn problems(
    settings: &Settings,
    inventory: &Inventory,
) -> impl Iterator<Item = Finding> {
    let problem = |table: &Table| {
        let output = inventory.output_of(table)?;
        let is_full = |table: &Table| table.identity == ReplicaIdentity::Full;
        // Without an identity there are no old rows, and another check reports it.
        if table.partitioned || !is_full(table) && table.identity_columns.is_empty() {
            return None;
        }

        let is_sent = |column| is_full(table) || table.identity_columns.contains(column);
        let alter =
            |table: &Table| format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.name.sql());
        let name = &output.name;
        let (what, remedy) = if !output.key.iter().all(is_sent) {
            let key = output.key.join(", ");
            let what = format!(
                "the replica identity of {} lacks part of the record key ({key})",
                table.name
            );
            (what, alter(table))
        } else if output.oid != table.oid
            && output.key.is_empty()
            && !(is_full(output) && is_full(table))
        {
            let what = format!(
                "{name} has no primary key, so the replica identity of its partition {} cannot identify rows \
                 published under the parent's name",
                table.name
            );
            (what, format!("{}; {}", alter(output), alter(table)))
        } else {
            // From release 18 on, the check of the replica identity reports this.
            if is_full(table) || inventory.version >= 180_000 {
                return None;
            }
            let column = unpublished(inventory, output, own_key(output))?;
            let what = format!(
                "the key of {} includes the generated column {}, which PostgreSQL publishes only from \
                 release 18 on, so its records have no key",
                table.name, column.name
            );
            (what, alter(table))
        };
        let reason = "consumers cannot tell which row an UPDATE or DELETE changed";
        Some(Finding::new(Severity::Warning, code::KEY, what, reason, remedy))
    };
    let is_insert_only = settings.skipped.update && settings.skipped.delete;
    inventory.captured().filter(move |_| !is_insert_only).filter_map(problem).take(10)
}

/// Reports the key columns that a rule excludes or masks. The task stops at such a table's first row.
pub(crate) fn hidden_keys(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let rules = &settings.options.columns;
    let finding = |table: &Table| {
        let names = rule_names(&table.name, &inventory.ancestors(table));
        let mut key = own_key(table);
        // Records have no key if a part of it is not published.
        if key.iter().any(|column| !inventory.publishes(table, column)) {
            key.clear();
        }
        key.extend(chosen_key(settings, inventory, table));
        let hidden = key.into_iter().find(|column| {
            let column = ColumnSchema::new(&column.name, LogicalType::Text, true);
            names.iter().any(|name| rules.hides(name, &column))
        })?;
        Some(Finding::from_error(&hidden_key(&table.name, &hidden.name)))
    };
    inventory.outputs().filter(|_| !rules.is_empty()).filter_map(finding).take(10).collect()
}

/// Returns the columns of a table's key.
fn own_key(table: &Table) -> Vec<&Attribute> {
    table.columns.iter().filter(|it| table.key.contains(&it.name)).collect()
}

/// Returns the key columns that `message.key.columns` sets for the table. If the setting does not
/// name the table, uses the nearest partitioned table above it that the setting names.
fn chosen_key<'a>(
    settings: &Settings,
    inventory: &Inventory,
    table: &'a Table,
) -> Vec<&'a Attribute> {
    let rules = &settings.options.columns;
    let mut lineage = inventory.lineage(table).filter(|_| rules.has_keys());
    let columns = || table.columns.iter().map(|it| it.name.as_str());
    let key = lineage.find_map(|it| rules.key(&it.name.plain(), columns()));
    key.into_iter().flatten().filter_map(|at| table.columns.get(at)).collect()
}

/// Returns the first generated column of a key that the publication leaves out.
fn unpublished<'a>(
    inventory: &Inventory,
    table: &Table,
    key: Vec<&'a Attribute>,
) -> Option<&'a Attribute> {
    key.into_iter().find(|column| column.is_generated() && !inventory.publishes(table, column))
}

/// Returns true if a captured table's record key includes a stored generated column, and the server
/// supports publishing such columns.
pub(super) fn has_stored_column(settings: &Settings, inventory: &Inventory, table: &Table) -> bool {
    let mut columns = own_key(table).into_iter().chain(chosen_key(settings, inventory, table));
    inventory.version >= 180_000 && table.is_captured && columns.any(|it| it.is_stored_generated)
}

/// Returns the `ALTER PUBLICATION` statement that publishes a generated column. Returns `None` for
/// a virtual column, or before PostgreSQL 18.
fn publish_statement(
    settings: &Settings,
    inventory: &Inventory,
    column: &Attribute,
) -> Option<String> {
    let name = quoted(&settings.publication);
    (inventory.version >= 180_000 && column.is_stored_generated)
        .then(|| format!("ALTER PUBLICATION {name} SET ({PUBLISH_GENERATED})"))
}

/// Reports tables that have no record key because a generated column of their key is not published.
pub(super) fn unpublished_key(
    settings: &Settings,
    inventory: &Inventory,
) -> impl Iterator<Item = Finding> {
    let finding = |table: &Table| {
        let column = unpublished(inventory, table, own_key(table))?;
        let choose = || {
            format!(
                "to get record keys, set message.key.columns to other columns of {}",
                table.name
            )
        };
        chosen_key(settings, inventory, table).is_empty().then(|| {
            Finding::new(
                Severity::Warning,
                code::KEY,
                format!(
                    "the generated key column {} of {} is not published, so its records have no key",
                    column.name, table.name
                ),
                "consumers must match whole rows, and a compacted topic rejects the records",
                publish_statement(settings, inventory, column).unwrap_or_else(choose),
            )
        })
    };
    inventory.outputs().filter_map(finding).take(10)
}

/// Reports generated columns in `message.key.columns` that are not published.
pub(super) fn unpublished_choice(
    settings: &Settings,
    inventory: &Inventory,
) -> impl Iterator<Item = Finding> {
    let finding = |table: &Table| {
        let column = unpublished(inventory, table, chosen_key(settings, inventory, table))?;
        let replace = || {
            format!(
                "in message.key.columns, replace {} with the columns that it is computed from",
                column.name
            )
        };
        Some(Finding::new(
            Severity::Warning,
            code::KEY,
            format!(
                "message.key.columns names the generated column {} of {}, which is not published",
                column.name, table.name
            ),
            "the records have the table's own key instead, if it has one",
            publish_statement(settings, inventory, column).unwrap_or_else(replace),
        ))
    };
    inventory.outputs().filter_map(finding).take(10)
}

/// Returns the configured column patterns (exclusions, masks and `message.key.columns`) that match
/// no column of a captured table.
fn unmatched_columns<'a>(settings: &'a Settings, inventory: &Inventory) -> BTreeSet<&'a str> {
    let rules = &settings.options.columns;
    let qualified = |table: &Table| {
        let name = table.name.plain();
        table.columns.iter().map(|column| format!("{name}.{}", column.name)).collect::<Vec<_>>()
    };
    // A key pattern may name a delivered table or its ancestors. An exclusion or a mask may also name a
    // partition or an inheritance parent.
    let mut keyed = BTreeMap::new();
    let mut restricted = BTreeMap::new();
    for table in inventory.captured().filter(|_| rules.has_patterns()) {
        // A partitioned table may get its first partition later.
        let output = inventory.output_of(table).or(table.partitioned.then_some(table));
        let Some(output) = output else { continue };
        keyed.extend(inventory.lineage(output).map(|it| (it.oid, it)));
        let all = [table].into_iter().chain(inventory.parents(table));
        restricted.extend(all.map(|it| (it.oid, it)));
    }

    let [keyed, restricted]: [Vec<String>; 2] =
        [keyed, restricted].map(|tables| tables.into_values().flat_map(qualified).collect());
    rules.unmatched(&restricted).into_iter().chain(rules.unmatched_keys(&keyed)).collect()
}

/// Reports table names and patterns in the snapshot settings that match no captured table.
pub(super) fn snapshot_rule_warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let rules = &settings.options.snapshot;
    let outputs = inventory.outputs().filter(|_| rules.key().is_some());
    let names: Vec<String> =
        outputs.flat_map(|it| rule_names(&it.name, &inventory.ancestors(it))).collect();
    let finding = |item| {
        Finding::new(
            Severity::Warning,
            code::TABLE,
            format!(
                "snapshot.select.statement.overrides or snapshot.include.collection.list contains {item}, \
                 which matches no table that is read"
            ),
            "the item has no effect",
            "correct the item, or remove it; name the root of partitions that are published under its name",
        )
    };
    rules.unmatched(&names).into_iter().map(finding).collect()
}

/// Returns warnings about column patterns that match nothing, `message.key.columns` that the
/// replica identity lacks, and a missing signal table.
pub(super) fn column_rule_warnings(settings: &Settings, inventory: &Inventory) -> Vec<Finding> {
    let lacks_key = |table: &&Table| {
        let is_sent = |column: &Attribute| table.identity_columns.contains(&column.name);
        table.identity != ReplicaIdentity::Full
            && !chosen_key(settings, inventory, table).into_iter().all(is_sent)
    };
    let key_warnings =
        inventory.outputs().filter(lacks_key).filter(|_| !settings.skipped.delete).take(10).map(
            |table| {
                Finding::new(
                    Severity::Warning,
                    code::KEY,
                    format!(
                        "the replica identity of {} lacks a column of message.key.columns",
                        table.name
                    ),
                    "a DELETE would have no record key, and stops the pipeline",
                    format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.name.sql()),
                )
            },
        );
    let unmatched = unmatched_columns(settings, inventory).into_iter().map(|pattern| {
        Finding::new(
            Severity::Warning,
            code::TABLE,
            format!("the column pattern {pattern} matches no column of a captured table"),
            "the column that was meant is delivered as it is, and is not the record key",
            "write the pattern as schema.table.column; remove it only if no renamed column relies on it",
        )
        .about(pattern)
    });
    let is_missing =
        |_: &&String| !inventory.outputs().any(|it| settings.is_signal_table(&it.name));
    let signal_warning = settings.options.signal_table.as_ref().filter(is_missing).map(|name| {
        Finding::new(
            Severity::Warning,
            code::TABLE,
            format!("the signal table {name} does not exist or is not published"),
            "signals in it are not read",
            "create the table and add it to the publication, or correct signal.data.collection",
        )
    });
    key_warnings.chain(unmatched).chain(signal_warning).collect()
}

/// Reports tables that have no record key because their primary key is deferrable.
pub(super) fn deferrable(inventory: &Inventory) -> Option<Finding> {
    let tables =
        inventory.outputs().filter(|table| table.has_deferrable_key && table.key.is_empty());
    let names = list(tables.map(|table| &table.name));
    (!names.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            code::KEY,
            format!("the primary key of {names} is deferrable, so its records have no key"),
            "two rows can share a deferrable key inside a transaction; consumers must match whole rows",
            "to get record keys, recreate the primary key as NOT DEFERRABLE",
        )
    })
}

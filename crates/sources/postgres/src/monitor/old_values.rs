//! Reports the tables whose replica identity leaves old values out of updates and deletes, and
//! the other facts with which rules are checked.

use std::collections::BTreeSet;

use highwater_cdc::rules::{OldValues, SourceCatalog};
use highwater_connector::ConnectorError;
use serde_json::{Value, json};

use crate::catalog::Catalog;
use crate::inventory::{Inventory, Table};
use crate::pgoutput::ReplicaIdentity;
use crate::preflight::role::owner_grants;
use crate::settings::Settings;

/// Reads the catalog, and returns a list of [`OldValues`].
pub(crate) async fn report(settings: &Settings) -> Result<Value, ConnectorError> {
    let catalog = Catalog::connect(&settings.login).await?;
    let (inventory, _) = catalog.inventory(settings, None).await?;
    let partial = catalog.partly_published(inventory.version).await?;
    let tables = inventory.outputs().filter_map(|it| missing_old_values(&inventory, it, &partial));
    Ok(json!(tables.collect::<Vec<_>>()))
}

/// Returns the [`SourceCatalog`] of the selected tables, whether or not they are published yet.
pub(crate) async fn rule_catalog(settings: &Settings) -> Result<Value, ConnectorError> {
    let catalog = Catalog::connect(&settings.login).await?;
    let (inventory, _) = catalog.inventory(settings, None).await?;
    let oids: Vec<_> = inventory.captured().map(|table| table.oid).collect();
    let mut found = SourceCatalog::default();
    let partial = catalog.partly_published(inventory.version).await?;
    found
        .old_values
        .extend(inventory.captured().filter_map(|it| missing_old_values(&inventory, it, &partial)));
    for (oid, mut column) in catalog.compared_columns(&oids).await? {
        let Some(table) = inventory.tables.get(&oid) else { continue };
        let name = column.described.name.as_str();
        // The publication that a new source creates can still include a generated key.
        column.is_excluded = !column.described.key
            && table.columns.iter().any(|it| it.name == name && !inventory.publishes(table, it));
        let names: Vec<String> = inventory.lineage(table).map(|it| it.name.plain()).collect();
        column.apply(&settings.options.columns, &names);
        found.tables.entry(table.name.to_string()).or_default().push(column);
    }

    for table in inventory.captured() {
        for parent in inventory.lineage(table).filter(|above| above.oid != table.oid) {
            found.parents.entry(table.name.to_string()).or_default().push(parent.name.to_string());
        }
        for parent in inventory.inherited(table) {
            found
                .inherited
                .entry(table.name.to_string())
                .or_default()
                .push(parent.name.to_string());
        }
    }
    Ok(json!(found))
}

/// Returns a report if the table or one of its partitions lacks `REPLICA IDENTITY FULL`. The report has
/// the SQL that sets it, unless that would make the application's updates fail.
fn missing_old_values(
    inventory: &Inventory,
    output: &Table,
    partly_published: &BTreeSet<u32>,
) -> Option<OldValues> {
    let mut tables = vec![output];
    if output.partitioned {
        // Partitions do not inherit the replica identity.
        tables.extend(inventory.tables.values().filter(|table| {
            !table.partitioned && inventory.lineage(table).any(|above| above.oid == output.oid)
        }));
    }

    tables.retain(|table| table.identity != ReplicaIdentity::Full);
    // Under FULL, a column list makes updates fail. From release 18, so does a generated column
    // that is not published. Another subscriber's publication has the same effect.
    let mut affected = tables.iter().flat_map(|table| inventory.lineage(table));
    let is_restricted = affected.any(|table| partly_published.contains(&table.oid));
    let has_list = output.published.as_ref().is_some_and(|published| published.columns.is_some());
    let is_safe = !has_list
        && !is_restricted
        && (inventory.version < 180_000
            || output.columns.iter().all(|column| inventory.publishes(output, column)));
    let alter = |table: &&Table| format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.name.sql());
    let mut statements = owner_grants(&tables);
    statements.extend(tables.iter().map(alter));
    let sql = is_safe.then(|| statements.join("; "));
    (!tables.is_empty()).then(|| OldValues { table: output.name.to_string(), sql })
}

//! Reports the tables whose replica identity leaves old values out of updates and deletes.

use highwater_cdc::rules::OldValues;
use highwater_connector::ConnectorError;
use serde_json::{Value, json};

use crate::catalog::Catalog;
use crate::inventory::{Inventory, Table};
use crate::pgoutput::ReplicaIdentity;
use crate::settings::Settings;

/// Reads the catalog, and returns a list of [`OldValues`].
pub(crate) async fn report(settings: &Settings) -> Result<Value, ConnectorError> {
    let catalog = Catalog::connect(&settings.login).await?;
    let (inventory, _) = catalog.inventory(settings, None).await?;
    let tables = inventory.outputs().filter_map(|output| of_table(&inventory, output));
    Ok(json!(tables.collect::<Vec<_>>()))
}

fn of_table(inventory: &Inventory, output: &Table) -> Option<OldValues> {
    let mut tables = vec![output];
    if output.partitioned {
        // Partitions do not inherit the replica identity.
        tables.extend(inventory.tables.values().filter(|table| {
            !table.partitioned && inventory.lineage(table).any(|above| above.oid == output.oid)
        }));
    }
    tables.retain(|table| table.identity != ReplicaIdentity::Full);
    // Under FULL, a column list makes updates fail. From release 18, so does a generated column
    // that is not published.
    let has_list = output.published.as_ref().is_some_and(|published| published.columns.is_some());
    let is_safe = !has_list
        && (inventory.version < 180_000
            || output.columns.iter().all(|column| inventory.publishes(output, column)));
    let alter = |table: &&Table| format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.name.sql());
    let sql = is_safe.then(|| tables.iter().map(alter).collect::<Vec<_>>().join("; "));
    (!tables.is_empty()).then(|| OldValues { table: output.name.to_string(), sql })
}

//! Checks the source and the existing tables before a pipeline starts.

use std::collections::BTreeSet;

use highwater_connector::qualified_name;
use highwater_control::error::CommandError;
use highwater_control::kind::rejected;
use highwater_control::operator::Operator;
use highwater_control::remedy::Remedy;
use highwater_control::selection::qualified;
use highwater_control::server::Server;
use highwater_control::text::{plain, printable, shell_word};
use highwater_verify::{Database, Engine, Listed};
use serde_json::Value;

use super::lake::{LakeReader, NAMESPACE};

const REPLACED_CLUSTER: &str = "iceberg.replaced.cluster";

const GENERATED_COLUMNS: &str = "\
    SELECT nspname, relname, attname
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE attgenerated <> '' AND NOT attisdropped AND NOT relispartition ORDER BY 1, 2, 3";

/// Warns of PostgreSQL's generated columns. Unlike a database, an Iceberg table cannot compute them.
pub(super) async fn warn_of_generated_columns(
    operator: &dyn Operator,
    source: &mut Database,
    tables: &[Listed],
) -> Result<(), CommandError> {
    if source.engine != Engine::Postgres {
        return Ok(());
    }
    let selected: BTreeSet<_> = tables.iter().map(|table| qualified(&table.name)).collect();
    let name = |row: &Vec<String>| {
        let [schema, table, column] = &row[..] else { return None };
        selected.get(&qualified_name(schema, table)).map(|table| format!("{table}.{column}"))
    };
    let columns: Vec<_> = source.rows(GENERATED_COLUMNS).await?.iter().filter_map(name).collect();
    if !columns.is_empty() {
        operator.warn(&format!(
            "these generated columns are not copied unless the publication includes them, which needs PostgreSQL 18: {}",
            printable(columns.join(", ").as_bytes())
        ));
    }
    Ok(())
}

/// Fails if a sink of the same name has written the target from another cluster. The sink checks
/// this too, but by then the source would hold a replication slot.
pub(super) async fn refuse_other_cluster(
    api: &dyn Server,
    lake: &LakeReader,
    sink: &Value,
) -> Result<(), CommandError> {
    let Some(owner) = lake.state()?.cluster else { return Ok(()) };
    if sink[REPLACED_CLUSTER] == owner || api.get("/").await?["kafka_cluster_id"] == owner {
        return Ok(());
    }
    let what = format!(
        "the target belongs to a connector {} of another server or data folder",
        plain(&sink["name"])
    );
    let remedy = format!(
        "to continue that pipeline, use its --url or --data-dir; to keep both, add --name NAME --sink-set {NAMESPACE}=NAME; \
         to overwrite its tables, add --sink-set {}",
        shell_word(&format!("{REPLACED_CLUSTER}={}", printable(owner.as_bytes())))
    );
    Err(rejected(&what, Remedy::either(remedy, "choose another location")))
}

/// Fails if the name of a table's copy belongs to a table that this sink did not create.
pub(super) fn refuse_foreign_tables(
    lake: &LakeReader,
    sink: &str,
    tables: &[Listed],
) -> Result<(), CommandError> {
    for source in tables.iter().map(|table| qualified(&table.name)) {
        let owner = match lake.table(&source)?.map(|table| table.connector) {
            Some(Some(other)) if other != sink => format!("connector {other} writes it"),
            Some(None) => "Highwater did not create it".to_owned(),
            _ => continue,
        };
        let what =
            format!("the Iceberg table {} already exists, and {owner}", lake.copy_name(&source));
        return Err(rejected(
            &what,
            format!("add --sink-set {NAMESPACE}=NAME, or choose another target"),
        ));
    }
    Ok(())
}

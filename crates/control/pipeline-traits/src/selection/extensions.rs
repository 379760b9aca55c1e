//! Leaves out the tables of PostgreSQL's extensions, as the source connector does.

use std::collections::BTreeSet;

use highwater_database::Service;
use highwater_verify::{Database, Engine, Listed, TableName};
use serde_json::Value;

use super::{name_filter, selected};
use crate::connector::is_set;
use crate::error::CommandError;

/// The source's setting that is false if it leaves out the tables of extensions.
pub const EXTENSION_TABLES: &str = "extension.tables.enabled";

/// Selects the ordinary and partitioned tables that are members of an extension (`deptype = 'e'`).
/// Those with a managed service's own state count as such, unless the source's publication has them.
const MEMBERS: &str =
    "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND ({is state table} AND NOT EXISTS (
        SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid
        WHERE pubname = {publication} AND prrelid IN (c.oid, pg_partition_root(c.oid))) OR EXISTS (
        SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e'))";

/// Lists the tables that belong to extensions.
pub async fn extension_tables(
    database: &mut Database,
) -> Result<BTreeSet<TableName>, CommandError> {
    members(database, "").await
}

async fn members(
    database: &mut Database,
    publication: &str,
) -> Result<BTreeSet<TableName>, CommandError> {
    if database.engine != Engine::Postgres {
        return Ok(BTreeSet::new());
    }
    let sql = MEMBERS.replace("{is state table}", Service::IS_STATE_TABLE);
    let sql = sql.replace("{publication}", &Engine::Postgres.literal(publication));
    let rows = database.rows(&sql).await?.into_iter().flat_map(<[String; 2]>::try_from);
    Ok(rows.map(|[schema, table]| TableName { schema, table }).collect())
}

/// Lists the extensions' tables that a source connector with this `config` leaves out.
pub async fn omitted_extension_tables(
    source: &mut Database,
    config: &Value,
) -> Result<BTreeSet<TableName>, CommandError> {
    if !is_set(config, EXTENSION_TABLES, "false") {
        return Ok(BTreeSet::new());
    }

    let listed = name_filter(config, "table")?.include;
    let publication = config["publication.name"].as_str().unwrap_or("dbz_publication");
    let mut tables = members(source, publication.trim()).await?;
    tables.retain(|name| !listed.spells_out(&name.to_string(), &name.table));
    Ok(tables)
}

/// Lists the tables from which the lists of a source connector with this `config` choose.
pub async fn selectable_tables(
    source: &mut Database,
    config: &Value,
) -> Result<Vec<Listed>, CommandError> {
    let omitted = omitted_extension_tables(source, config).await?;
    let mut tables = source.tables().await?;
    if !omitted.is_empty() {
        // Those that the lists leave out anyway stay, so that an exclusion can still name one.
        let chosen: BTreeSet<_> =
            selected(config, &tables)?.into_iter().map(|it| it.name).collect();
        tables.retain(|table| !(omitted.contains(&table.name) && chosen.contains(&table.name)));
    }
    Ok(tables)
}

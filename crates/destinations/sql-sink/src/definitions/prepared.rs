//! Records the prepared tables, which are created before the pipeline starts, and removes those whose source
//! table is gone before their first record. `evolve` follows the other migrations of that time.

use std::collections::BTreeMap;

use highwater_database::ReadOnlySession;
use serde::Deserialize;

use super::changes::CreatedObjects;
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint};
use super::reader::{CatalogSession, decoded};
use super::runner::DdlRunner;
use super::store::ManagedTable;
use super::target_catalog;
use crate::error::Result;
use crate::shared::evolve::{PreparedColumn, PreparedTable, TableMapping};
use crate::shared::record::TableName;
use crate::shared::settings::EvolutionMode;
use crate::shared::sql::{Column, SinkDialect as _, Table, literal};
use crate::shared::types::Engine;

/// The maximum size of a [`PreparedTable`] in MySQL, where it shares a `text` value with the rest of
/// its [`CreatedObjects`].
const MYSQL_BYTES: usize = 40_000;

/// Returns the record of a source table whose copy is about to be created, unless it is too large.
pub(super) fn record_of(engine: Engine, source: &DefinedTable) -> Option<PreparedTable> {
    let column = |column: &DefinedColumn| {
        let declared =
            if column.labels.is_empty() { column.declared.as_str() } else { PreparedColumn::ENUM };
        PreparedColumn { name: column.name.clone(), declared: declared.to_owned(), number: None }
    };
    let stored = source.columns.iter().filter(|column| column.generated.is_empty());
    let key = if source.is_simple { source.key.clone() } else { Vec::new() };
    let prepared = PreparedTable { oid: None, columns: stored.map(column).collect(), key };

    let bytes = serde_json::to_string(&prepared).unwrap_or_default().len();
    (engine == Engine::Postgres || bytes <= MYSQL_BYTES).then_some(prepared)
}

/// The numbers by which PostgreSQL identifies a table and its columns.
#[derive(Deserialize)]
struct CatalogNumbers {
    name: TableName,
    oid: u32,
    columns: BTreeMap<String, i16>,
}

/// Adds the numbers of a PostgreSQL source's tables and columns to their records.
pub(super) async fn add_numbers(
    source: &mut ReadOnlySession,
    tables: &mut [CreatedObjects],
) -> Result<()> {
    let mut reader = CatalogSession::Separate(source);
    let names: Vec<_> = tables.iter().map(|created| &created.source).collect();
    let names = reader.literal(&serde_json::to_string(&names).unwrap_or_default());
    let sql = format!(
        "SELECT json_build_object('name', json_build_object('schema', nspname, 'table', relname),
            'oid', c.oid::bigint, 'columns', json_object_agg(attname, attnum))
        FROM json_to_recordset({names}) wanted(schema name, \"table\" name)
        JOIN pg_namespace n ON nspname = wanted.schema
        JOIN pg_class c ON relnamespace = n.oid AND relname = wanted.table
        JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        GROUP BY nspname, relname, c.oid"
    );
    let found: Vec<CatalogNumbers> = decoded(&reader.rows(&sql).await?.concat())?;
    let found: BTreeMap<_, _> = found.iter().map(|numbers| (&numbers.name, numbers)).collect();

    for created in tables {
        let Some(numbers) = found.get(&created.source) else { continue };
        let Some(prepared) = &mut created.prepared else { continue };
        for column in &mut prepared.columns {
            column.number = numbers.columns.get(&column.name).copied();
        }

        // A column without a number means that the table has changed since its definition was read.
        if prepared.columns.iter().all(|column| column.number.is_some()) {
            prepared.oid = Some(numbers.oid);
        }
    }
    Ok(())
}

/// Drops the prepared tables that have had no record, and whose name `source` no longer has. If
/// records still arrive, the sink creates their table. Returns a warning for each table that is kept.
pub(super) async fn remove_abandoned(
    runner: &mut DdlRunner<'_>,
    source: &DefinitionCatalog,
    managed: &[ManagedTable],
) -> Result<Vec<String>> {
    let settings = runner.settings;
    let is_abandoned = |table: &&ManagedTable| {
        table.created.prepared.is_some()
            && table.delivered.is_empty()
            && source.table(&table.source).is_none()
    };
    let abandoned: Vec<_> = managed.iter().filter(is_abandoned).collect();

    let follows_drops = settings.evolution == EvolutionMode::Follow && settings.is_exact_copy();
    if abandoned.is_empty() || !follows_drops {
        return Ok(Vec::new());
    }

    let mappings = runner.target.mappings(None).await?;
    let mut warnings = Vec::new();
    for table in abandoned {
        let is_its_mapping = |own: &TableMapping| own.table == table.name && !own.is_dropped;
        if !mappings.iter().any(is_its_mapping) {
            warnings.extend(remove(runner, table).await?);
        }
    }
    Ok(warnings)
}

/// Drops one abandoned table, or returns the warning that it is kept.
async fn remove(runner: &mut DdlRunner<'_>, managed: &ManagedTable) -> Result<Option<String>> {
    let ManagedTable { name, source, created, .. } = managed;
    let engine = runner.settings.engine();

    if let Some(table) = runner.target.describe(name).await? {
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", table.rows(engine));
        let has_rows = !runner.target.query(&any_row).await?.is_empty();
        let sql = format!("DROP TABLE {}", engine.qualified(name));

        let mut reason = reason_to_keep(created, &table, has_rows);
        if reason.is_none() {
            let object = Box::pin(additional_object(runner, managed)).await?;
            reason = object.map(|object| format!("it has the additional {object}"));
        }
        if reason.is_none() {
            reason = runner.attempt(&sql, None).await?.map(|error| error.what.clone());
        }

        if let Some(reason) = reason {
            return Ok(Some(format!(
                "the source renamed or dropped {source} before its first read, and table {name} is kept, \
                 because {reason}; if you do not need that table, run {sql} in the target"
            )));
        }
    }

    runner.target.forget_table(name).await?;
    Ok(None)
}

/// Names something in a prepared table that Highwater has not put there.
fn reason_to_keep(created: &CreatedObjects, table: &Table, has_rows: bool) -> Option<String> {
    let is_prepared = |column: &&Column| {
        let mut prepared = created.prepared.iter().flat_map(|prepared| &prepared.columns);
        created.generated.contains_key(&column.name) || prepared.any(|own| own.name == column.name)
    };

    if let Some(own) = table.columns.iter().find(|column| !is_prepared(column)) {
        Some(format!("it has the additional column {}", own.name))
    } else if has_rows {
        Some("it has rows".to_owned())
    } else if table.is_linked {
        Some("it has a trigger or a foreign key".to_owned())
    } else {
        None
    }
}

/// Names an index, constraint or policy of a prepared table that Highwater has not created.
async fn additional_object(
    runner: &mut DdlRunner<'_>,
    managed: &ManagedTable,
) -> Result<Option<String>> {
    let settings = runner.settings;
    let engine = settings.engine();
    let mut reader = CatalogSession::Own(runner.target, engine);
    let name = target_catalog(settings, &mut reader).await?.full_name(&managed.name);

    let tables = reader.tables(&[name.clone()].into()).await?;
    let objects = tables.iter().flat_map(|table| &table.objects);
    let additional =
        objects.map(IndexOrConstraint::key).find(|key| !managed.created.objects.contains_key(key));
    if additional.is_some() || engine != Engine::Postgres {
        return Ok(additional);
    }

    // Highwater creates policies only after the first copy.
    let sql = format!(
        "SELECT 'policy ' || polname FROM pg_policy WHERE polrelid = to_regclass({})",
        literal(&engine.qualified(&name))
    );
    Ok(reader.rows(&sql).await?.concat().pop())
}

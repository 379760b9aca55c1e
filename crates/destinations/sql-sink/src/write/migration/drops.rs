//! Drops or empties the target table of a source table that is gone.
//!
//! The sink drops only the tables that it created. Adopted tables and rows are held until an
//! operator consents to their drop.

use std::sync::Arc;

use highwater_connector::{Generation, Retry};

use super::copies::find_copy;
use super::{PlacementRequest, SchemaEditor, follows_tables};
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::Shape;
use crate::shared::settings::Settings;
use crate::shared::sql::{SinkDialect as _, Table};
use crate::shared::types::Engine;
use crate::write::removal::{bare_binding, empty_table, may_truncate};
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};

/// Finds a row if a MySQL or MariaDB server rejects tables without a primary key.
const REQUIRES_KEYS: &str = "SHOW VARIABLES WHERE value = 'ON' \
    AND variable_name IN ('sql_require_primary_key', 'innodb_force_primary_key')";

/// The key of held rows on such a server. It is invisible, so `SELECT *` still gives the original rows.
const HELD_ROW_KEY: &str = " (highwater_row bigint AUTO_INCREMENT INVISIBLE PRIMARY KEY)";

/// Handles a dropped source table by holding, dropping or emptying its target table, if the settings
/// allow that.
pub(super) async fn drop_copy(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    mut mapping: TableMapping,
) -> Result<()> {
    let mut is_held = false;
    if mapping.is_adopted && follows_drops(&session.settings, request) {
        let shape = &under_current_name(request.shape, &mapping);
        let request = PlacementRequest { shape, ..request };
        is_held = find_copy(session, tables, request, &mut mapping).await?.is_some();
    }

    if is_held {
        mapping.is_held = true;
        // A copy that has lost its name has been replaced by another table.
        editor.isolate(session, &mapping.table, mapping.table != mapping.wanted).await?;
        session.target.move_state(&mapping.table, None, None).await?;
    } else {
        discard_copy(session, tables, editor, request, &mut mapping).await?;
    }

    mapping.is_dropped = true;
    mapping.unfilled.clear();
    tables.mappings.store(session, &mapping).await
}

/// Drops or empties a mapping's target table. Returns true if rows were removed.
///
/// The table is dropped only if it holds nothing but the source's data. A sink that keeps deleted
/// rows leaves the table unchanged.
pub(super) async fn discard_copy(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    mapping: &mut TableMapping,
) -> Result<bool> {
    // An unmapped source table must not affect a copy that has its name but belongs to another.
    let is_mapped = tables.mappings.contains(&mapping.id);
    if !is_mapped && tables.mappings.occupant(&mapping.table, &mapping.id).is_some() {
        mapping.table = mapping.placeholder_table_name();
    }

    let shape = &under_current_name(request.shape, mapping);
    let request = PlacementRequest { shape, ..request };
    let Some(table) = find_copy(session, tables, request, mapping).await? else {
        session.target.forget_table(&mapping.table).await?;
        mapping.release_copy();
        return Ok(false);
    };

    if !is_mapped || !follows_drops(&session.settings, request) {
        return Ok(false);
    }
    let binding = bare_binding(session.engine(), shape, &table)?;
    if !may_truncate(session, &binding).await? {
        return Ok(false);
    }

    let had_rows = session.has_rows(&table).await?;
    // The rows of a table that has become a partition return only with its snapshot.
    if mapping.is_adopted {
        let held = TableMapping::held(&mapping.wanted, &Generation::mint().to_string());
        hold_rows(session, &mut tables.mappings, editor, held, &table, "TRUE").await?;
    }

    let is_dropped = try_to_drop(session, editor, mapping, &table).await?;
    if !is_dropped {
        tracing::warn!(table = %table.name, "the source table is gone; its copy is emptied and kept");
        empty_table(session, shape, &table).await?;
        if session.engine() == Engine::Postgres {
            session.schema_store().set_emptied(&table.marker).await?;
        }
    }

    session.target.forget_table(&mapping.table).await?;
    if is_dropped {
        mapping.release_copy();
    }
    Ok(had_rows)
}

/// Drops a table. Returns false if it has more than the source's data, or a view depends on it.
async fn try_to_drop(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    mapping: &TableMapping,
    table: &Table,
) -> Result<bool> {
    if !editor.prepare_drop(session, mapping, table).await? {
        return Ok(false);
    }

    let sql = format!("DROP TABLE {}", session.engine().qualified(&table.name));
    match editor.alter(session, &sql).await {
        Err(error) if error.retry == Retry::Backoff => Err(error),
        outcome => Ok(outcome.is_ok()),
    }
}

/// Saves the rows of `table` that meet `condition` in the table of `held`, before they are removed. A
/// second call with the same mapping does nothing.
pub(crate) async fn hold_rows(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    mut held: TableMapping,
    table: &Table,
    condition: &str,
) -> Result<()> {
    let engine = session.engine();
    let rows = format!("FROM {} t WHERE {condition}", table.rows(engine));
    let any_row = format!("SELECT 1 {rows} LIMIT 1");
    if mappings.contains(&held.id) || !session.finds_row(&any_row).await? {
        return Ok(());
    }

    // An asterisk would leave out MySQL's invisible columns.
    let columns: Vec<_> = table.columns.iter().map(|column| engine.quoted(&column.name)).collect();
    let needs_key = engine == Engine::MySql && session.finds_row(REQUIRES_KEYS).await?;
    let key = if needs_key { HELD_ROW_KEY } else { "" };
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS {}{key} AS SELECT {} {rows}",
        engine.qualified(&held.table),
        columns.join(", ")
    );
    editor.alter_or_stop(session, &sql).await?;

    held.marker = Some(session.target.described(&held.table).await?.marker);
    mappings.store(session, &held).await
}

/// Returns true if the drop of a source table removes its rows from the target.
fn follows_drops(settings: &Settings, request: PlacementRequest<'_>) -> bool {
    follows_tables(settings, request.identity) && settings.is_exact_copy()
}

/// Returns `shape` under the present name of its copy. The name in the record may belong to another
/// table by now.
fn under_current_name(shape: &Shape, mapping: &TableMapping) -> Arc<Shape> {
    shape.modified(|shape| shape.table.clone_from(&mapping.table))
}

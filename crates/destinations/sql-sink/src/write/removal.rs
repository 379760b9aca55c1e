//! Removes rows in bulk, as after a truncate or a snapshot. The guard of `highwater_sink_task` first
//! reviews each removal, and can decide that the rows must stay.

use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::{Advice, RESTART};
use highwater_sink_task::{KeptRows, Removal, ReplacingRead, review, review_truncation};

use super::session::WriteSession;
use super::untolerated;
use crate::error::{Cause, Result, SinkError, code, stop};
use crate::shared::record::{Shape, source_table};
use crate::shared::settings::WriteMode;
use crate::shared::sql::{Binding, SinkDialect as _, Statement, Table, removal_count};
use crate::shared::target::Cleanup;
use crate::shared::types::Engine;

/// Returns a binding through which rows of `table` can be counted and removed, but not written.
pub(super) fn bare_binding(engine: Engine, shape: &Shape, table: &Table) -> Result<Binding> {
    let shape = shape.bare().modified(|bare| bare.table = table.name.clone());
    Binding::new(engine, &shape, &Arc::new(table.clone()))
}

/// Returns true if the source's truncate or drop may empty a target table. Otherwise reports the rows
/// that stay.
pub(super) async fn may_truncate(session: &mut WriteSession, binding: &Binding) -> Result<bool> {
    if session.target.other_writers(&binding.shape).await?.is_empty() {
        return Ok(true);
    }

    let removal = measure_removal(session, binding, None, "TRUE").await?;
    let Some(kept) = review_truncation(&*session.context, &removal).await else { return Ok(true) };
    if removal.rows > 0 {
        report_kept(session, &binding.shape, kept).await?;
    }
    Ok(false)
}

/// Returns true if another pipeline writes the target table of `shape`.
pub(super) async fn is_written_by_another(
    session: &mut WriteSession,
    shape: &Shape,
) -> Result<bool> {
    let other_writers = session.target.other_writers(shape).await?;
    let removal = Removal { other_writers, ..Removal::default() };
    Ok(review_truncation(&*session.context, &removal).await.is_some())
}

/// Fails if a migration needs an empty table, but the table's rows must stay.
pub(super) async fn check_emptying(
    session: &mut WriteSession,
    shape: &Shape,
    table: &Table,
) -> Result<()> {
    let binding = bare_binding(session.engine(), shape, table)?;
    let Some((trail, source)) = &binding.shape.source else { return Ok(()) };

    let state = session.target.copy_state(&binding.shape.copy_name().table).await?;
    let mut removal = measure_removal(session, &binding, None, "TRUE").await?;
    removal.has_known_extra_rows = state.has_kept_rows();

    let read = ReplacingRead::after_migration(trail, &source_table(source).to_string());
    let Some(kept) = review(&*session.context, &read, &removal).await? else { return Ok(()) };

    let what = format!(
        "a migration needs table {} to be emptied and read again, but {}",
        binding.table.name,
        kept.reason()
    );
    let remedy = advice!(
        "save the rows that the source does not have, run <sql>DELETE FROM {}</sql> in the target, and then {RESTART}",
        binding.name
    );
    Err(stop(code::TABLE, what, remedy))
}

/// Counts the rows within `scope`, and those of them that meet the SQL condition `is_removed`.
pub(super) async fn measure_removal(
    session: &mut WriteSession,
    binding: &Binding,
    scope: Option<&str>,
    is_removed: &str,
) -> Result<Removal> {
    let is_soft = session.settings.write_mode == WriteMode::SoftDelete;
    let sql = removal_count(&binding.rows, scope, is_removed, is_soft);

    let counts = session.target.query(&sql).await.map_err(untolerated)?.concat();
    let counts: Vec<u64> = counts.iter().filter_map(|count| count.parse().ok()).collect();
    let [table_rows, rows] = counts[..] else {
        let what = format!("the rows of table {} could not be counted", binding.table.name);
        return Err(stop(code::TABLE, what, Advice::from(RESTART)));
    };

    let mut removal = Removal { rows, table_rows, ..Removal::default() };
    if rows > 0 {
        removal.other_writers = session.target.other_writers(&binding.shape).await?;
    }
    Ok(removal)
}

/// Logs and records the rows that the guard has kept.
pub(super) async fn report_kept(
    session: &mut WriteSession,
    shape: &Shape,
    kept: KeptRows,
) -> Result<()> {
    tracing::warn!("{}", kept.report(&shape.table.to_string()));
    session.target.note_kept(shape.copy_name(), kept).await
}

/// Removes all rows of each table, or those that satisfy its condition in `scopes`. Returns the
/// number of removed rows.
pub(super) async fn clear_where(
    session: &mut WriteSession,
    tables: &[&Binding],
    scopes: &[Option<String>],
) -> Result<u64> {
    if tables.is_empty() {
        return Ok(0);
    }

    let names: Vec<_> = tables.iter().map(|binding| binding.rows.as_str()).collect();
    let is_soft = session.settings.write_mode == WriteMode::SoftDelete;
    let statements = session.engine().clear(&names, scopes, is_soft);
    let statements: Vec<_> = statements.into_iter().map(Statement::from).collect();

    let empties = scopes.iter().all(Option::is_none);
    let cleanup = Cleanup { tables, statements: &statements, empties };
    session.target.clean_up(&session.settings, &cleanup).await.map_err(untolerated)
}

/// Removes all rows of a table for a schema change.
pub(super) async fn empty_table(
    session: &mut WriteSession,
    shape: &Shape,
    table: &Table,
) -> Result<()> {
    let binding = bare_binding(session.engine(), shape, table)?;

    // The remedy is prepared first, because PostgreSQL answers no query after the error.
    let columns = table.keys.concat();
    let mut removals = Vec::new();
    if table.is_linked && !columns.is_empty() {
        // Only the foreign keys of other tables are wanted.
        removals = session.target.foreign_key_removals(&table.name, &columns, false).await?;
    }

    match clear_where(session, &[&binding], &[None]).await {
        Ok(_) => Ok(()),
        // With the checks off, the keys would still prevent a change of the table's columns.
        Err(error) if error.cause == Cause::ForeignKey => Err(with_key_removals(error, &removals)),
        Err(error) => Err(error),
    }
}

/// Returns `error` with a remedy that tells the operator to run `removals`, the statements that drop
/// foreign keys. Returns it unchanged if `removals` is empty.
pub(super) fn with_key_removals(error: SinkError, removals: &[String]) -> SinkError {
    if removals.is_empty() {
        return error;
    }

    let removals = removals.join("; ");
    error.with_remedy(advice!(
        "drop the foreign keys that prevent it: <sql>{removals}</sql>, then run {RESTART}"
    ))
}

//! Postpones a wider type while a user's view uses the column, and applies it once the view is gone.
//!
//! PostgreSQL changes no type that a view, trigger or policy depends on, and the sink never drops a
//! user's object. The column keeps its old type meanwhile, and takes the values that fit exactly.
//!
//! The user's objects that depend on the column are its *blockers*. Objects that Highwater has copied are
//! no blockers, because the sink may drop them.

use highwater_connector::remedy::TASK_RETRIES;
use highwater_connector::{Retry, advice};

use super::SchemaEditor;
use crate::error::{Cause, Result, SinkError, code, retry};
use crate::shared::evolve::{EvolutionPlanner, EvolutionStep, TableMapping, Widening};
use crate::shared::record::TableName;
use crate::shared::settings::EvolutionMode;
use crate::shared::sql::Table;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};

/// Postpones the changes in `step` that a user's object prevents. Returns true if there were any, so
/// that the step must be planned again.
pub(super) async fn postpone_blocked(
    session: &mut WriteSession,
    planner: &EvolutionPlanner<'_>,
    step: &EvolutionStep,
    mapping: &mut TableMapping,
) -> Result<bool> {
    let mut has_postponed = false;
    for widening in planner.widenings(step, mapping) {
        let blockers = blockers(session, &widening).await?;
        if !blockers.is_empty() {
            // The source's new type counts as followed, so that it is not planned again. Only an
            // `Extend` has several widenings. It records nothing, so its others are planned again.
            step.record(mapping);
            mapping.postpone(&widening);
            let connector = &session.settings.connector;
            tracing::warn!(connector, "{widening} is postponed because of {}", blockers.join(", "));
            has_postponed = true;
        }
    }
    Ok(has_postponed)
}

async fn blockers(session: &mut WriteSession, widening: &Widening) -> Result<Vec<String>> {
    session.schema_store().user_dependents(&widening.table, &widening.column).await
}

/// Lists the postponed changes of all tables.
pub(crate) fn postponed_types(mappings: &MappingStore) -> Vec<Widening> {
    mappings.iter().flat_map(TableMapping::postponed).collect()
}

/// Applies the postponed types that nothing prevents any more. No transaction may be open.
pub(crate) async fn apply_postponed(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
) -> Result<()> {
    let waiting = tables.mappings.iter().filter(|mapping| !mapping.postponed().is_empty());
    let ids: Vec<_> = waiting.map(|mapping| mapping.id.clone()).collect();
    // Under a setting that changes no types, the column is like any other that is too narrow.
    let may_widen = session.settings.evolution >= EvolutionMode::Widen;

    for id in ids {
        let Some(mut mapping) = tables.mappings.read(session, &id).await? else { continue };
        // A copy that somebody has renamed or replaced is skipped. The table's next record handles that.
        let table = session.target.describe(&mapping.table).await?;
        let Some(table) = table else { continue };
        let is_replaced = mapping.recognizes(&table) == Some(false);
        if is_replaced {
            continue;
        }

        for widening in mapping.postponed() {
            // After a crash between the change and its record, the column already has the type.
            let is_due = may_widen && widening.is_outstanding(&table);
            if !is_due || widen(session, editor, &table, &widening).await? {
                mapping.end_postponement(&widening);
                tables.mappings.store(session, &mapping).await?;
                // The cached definitions and bindings still treat the column as postponed.
                tables.forget_all();
            }
        }
    }
    Ok(())
}

/// Changes a column's type in a transaction of its own. Returns false if the change must still wait.
async fn widen(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    table: &Table,
    widening: &Widening,
) -> Result<bool> {
    if !blockers(session, widening).await?.is_empty() {
        return Ok(false);
    }

    let is_in_transaction = false;
    editor.begin(session, is_in_transaction).await?;
    // No record needs the change now, so a long query of the table must not delay the other tables.
    session.target.execute("SET LOCAL lock_timeout = '1s'").await?;
    let Err(error) = alter_despite_own_objects(session, editor, table, &widening.sql()).await
    else {
        return editor.end(session, is_in_transaction).await.map(|()| true);
    };
    if error.retry == Retry::Backoff && error.cause != Cause::LockTimeout {
        return Err(error);
    }

    // A view may have been created while the statement waited for its lock.
    session.target.execute("ROLLBACK").await?;
    let must_wait =
        error.cause == Cause::LockTimeout || !blockers(session, widening).await?.is_empty();
    if must_wait { Ok(false) } else { Err(error) }
}

/// Runs `sql`. After a rejection, drops the copied objects that prevent it, and tries again.
async fn alter_despite_own_objects(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    table: &Table,
    sql: &str,
) -> Result<()> {
    while let Err(error) = editor.alter(session, sql).await {
        if error.retry == Retry::Backoff || !editor.remove_blockers(session, table, sql).await? {
            return Err(editor.not_altered(error, sql));
        }
    }
    Ok(())
}

/// Returns the error for a value that needs the postponed type of `column`. It is retried, because
/// each new writer begins with [`apply_postponed`].
pub(crate) async fn needs_wider_type(
    session: &mut WriteSession,
    mappings: &MappingStore,
    table: &TableName,
    column: &str,
) -> Result<SinkError> {
    let mut all = postponed_types(mappings).into_iter();
    let Some(widening) = all.find(|it| it.table == *table && it.column == column) else {
        return Ok(retry(code::TABLE, format!("the type of column {table}.{column} has changed")));
    };

    let blockers = blockers(session, &widening).await?.join(", ");
    if blockers.is_empty() {
        let what =
            format!("a value needs the {widening}, and the change needs a lock on the table");
        return Ok(retry(code::TABLE, what));
    }

    let what =
        format!("a value needs the {widening}, but {blockers} in the target prevents the change");
    let remedy = advice!(
        "in the target, drop {blockers}, run <sql>{}</sql>, and recreate what you dropped; {TASK_RETRIES}",
        widening.sql()
    );
    Ok(retry(code::TABLE, what).with_remedy(remedy))
}

//! Finds out whether the target still rejects a stopped table's record, in a transaction that is
//! rolled back.

use highwater_connector::{ConnectorError, Retry, advice};

use super::decision::{for_status, is_own_problem};
use crate::error::{Cause, Result, code};
use crate::shared::record::Change;
use crate::shared::types::Engine;
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::conversion::convert_entry;
use crate::write::migration::{bind_batch, needs_wider_type};
use crate::write::rejection::describe_record;
use crate::write::rows::ChangeOrder;

/// Returns the error with which the target still rejects a record. No transaction may be open.
pub(crate) async fn remaining_cause(
    applier: &mut Applier,
    entry: &Entry,
) -> Result<Option<ConnectorError>> {
    // An operator may have altered the table since it was described.
    applier.tables.forget_definitions();

    let mut batch = [entry.clone()];
    let Err(mut error) = try_record(applier, &mut batch).await else { return Ok(None) };
    let Applier { session, tables, .. } = applier;
    if error.cause == Cause::LockTimeout {
        error.what = "another session holds a lock on the table".to_owned();
        error.remedy = "end that session's transaction".into();
    } else if error.retry == Retry::Backoff {
        return Err(error);
    } else if !is_own_problem(&error) {
        // The error can depend on earlier records that wait too, as a unique violation does.
        return Ok(None);
    } else if let Cause::PostponedType { column } = error.cause.clone()
        && let Some(binding) = &batch[0].binding
    {
        error = needs_wider_type(session, &tables.mappings, &binding.table.name, &column).await?;
    } else if error.code == code::RECORD {
        error.what = format!("{} cannot be written: {}", describe_record(entry), error.what);
        error.remedy = advice!("correct the row in the source, or {}", error.remedy);
    }
    Ok(Some(for_status(error, &session.settings.connector)))
}

/// Tries the change of columns that a record needs, or else its row.
async fn try_record(applier: &mut Applier, batch: &mut [Entry; 1]) -> Result<()> {
    let Applier { session, tables, editor, .. } = applier;
    let is_in_transaction = false;
    let due = bind_batch(session, tables, editor, batch, is_in_transaction).await?;

    let [entry] = batch;
    if let (Some(_), Some(change)) = (due, &entry.change) {
        return try_columns(applier, change).await;
    }

    convert_entry(&session.settings, entry);
    if let Some(problem) = entry.problem.take() {
        return Err(*problem);
    }
    if entry.action().is_none_or(|(_, action)| action.row().is_none()) {
        return Ok(());
    }

    let Applier { session, tables, rows, .. } = applier;
    session.target.execute("BEGIN").await?;
    // With `Ahead`, a violation is returned. It neither postpones the row nor suspends foreign keys.
    let written = rows.write(session, tables, &[&*entry], ChangeOrder::Ahead).await;
    session.target.execute("ROLLBACK").await?;
    tables.forget_uncommitted();
    written
}

/// Tries a schema change. MySQL cannot roll one back, so there the engine finds out by a replay.
async fn try_columns(applier: &mut Applier, change: &Change) -> Result<()> {
    if applier.session.engine() == Engine::MySql {
        return Ok(());
    }

    // A long query of the table must not delay the other tables.
    applier.session.target.execute("BEGIN; SET LOCAL lock_timeout = '1s'").await?;
    let is_in_transaction = true;
    let outcome = Box::pin(applier.evolve(change, is_in_transaction)).await;
    applier.session.target.execute("ROLLBACK").await?;
    applier.forget_evolution(&change.shape).await?;
    outcome
}

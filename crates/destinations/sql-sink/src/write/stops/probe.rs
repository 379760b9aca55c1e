//! Finds out whether the cause of a table's stop is gone. A schema change that succeeds is committed,
//! and a row never is.
//!
//! A probe tries three things in order: the schema change that was deferred, the rejected row, and the
//! privileges for a *read*, the new snapshot that will replace the copy's rows.

use highwater_connector::remedy::Advice;
use highwater_connector::{Retry, advice};

use super::decision::is_own_problem;
use super::filter::StoppedTable;
use crate::error::{Cause, Result, SinkError, code};
use crate::shared::record::{Change, TableName};
use crate::shared::types::Engine;
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::conversion::convert_entry;
use crate::write::migration::{bind_batch, needs_wider_type};
use crate::write::rejection::describe_record;
use crate::write::rows::ChangeOrder;

const LOCKED: &str = "another session holds a lock on the table; end that session's transaction";

/// Returns the cause that still stops a table, with its remedy. No transaction may be open.
pub(super) async fn remaining_cause(
    applier: &mut Applier,
    table: &mut StoppedTable,
) -> Result<Option<Advice>> {
    // An operator may have altered the table since it was described.
    applier.tables.cache.forget_table(&table.name);

    let Err(mut error) = try_all(applier, table).await else { return Ok(None) };
    if error.cause == Cause::LockTimeout {
        return Ok(Some(LOCKED.into()));
    }
    if error.retry == Retry::Backoff {
        return Err(error);
    }
    // An error that depends on other rows, such as a unique violation, is no reason to wait. Those
    // rows may be outdated, and the read replaces them.
    if !is_own_problem(&error) {
        return Ok(None);
    }

    let Applier { session, tables, .. } = applier;
    if let Cause::PostponedType { column } = error.cause.clone() {
        error = needs_wider_type(session, &tables.mappings, &table.name, &column).await?;
    } else if let Some(probe) = &table.probe
        && error.code == code::RECORD
    {
        error.what = format!("{} cannot be written: {}", describe_record(probe), error.what);
    }
    Ok(Some(describe(&error, &session.settings.connector)))
}

/// Runs the three steps of a probe, and returns the first error.
async fn try_all(applier: &mut Applier, table: &mut StoppedTable) -> Result<()> {
    if let Some(entry) = &table.schema_change
        && let Some(problem) = follow_columns(applier, entry).await?.problem.take()
    {
        return Err(*problem);
    }
    table.schema_change = None;

    if let Some(probe) = &table.probe {
        let entry = follow_columns(applier, probe).await?;
        try_row(applier, entry).await?;
    }
    try_removal(applier, &table.name).await
}

/// Gives the copy the columns of a record. Returns the record with its binding, or with its problem.
async fn follow_columns(applier: &mut Applier, entry: &Entry) -> Result<Entry> {
    let mut batch = [entry.clone()];
    let is_in_transaction = false;
    // `bind_batch` returns an index if the entry needs a schema change. It does not for an entry that
    // `is_evolved`, so the loop runs at most twice.
    loop {
        let Applier { session, tables, editor, .. } = applier;
        let needs_change =
            bind_batch(session, tables, editor, &mut batch, is_in_transaction).await?;
        let (Some(_), Some(change)) = (needs_change, &entry.change) else { break };

        alter(applier, change).await?;
        batch[0].is_evolved = true;
    }

    let [bound] = batch;
    Ok(bound)
}

/// Commits a schema change. After a failure, the writer can continue with the other tables.
async fn alter(applier: &mut Applier, change: &Change) -> Result<()> {
    let is_postgres = applier.session.engine() == Engine::Postgres;
    if is_postgres {
        // A long query of the table must not delay the other tables.
        applier.session.target.execute("BEGIN; SET LOCAL lock_timeout = '1s'").await?;
    }

    // In MySQL, `evolve` begins the transaction itself.
    let is_in_transaction = is_postgres;
    let outcome = Box::pin(applier.evolve(change, is_in_transaction)).await;
    let Applier { session, tables, editor, rows, .. } = applier;
    let Err(error) = outcome else {
        // The next check must compare the altered table's definitions with the source's again.
        editor.follower.invalidate();
        return session.target.execute("COMMIT").await.map(drop);
    };

    session.target.execute("ROLLBACK").await?;
    // The writer's memory may have a part of the failed change, so it is read from the target again.
    tables.forget_altered(&change.shape);
    if let Some(identity) = &change.shape.identity {
        // This replaces the cached mapping.
        tables.mappings.read(session, &identity.table_id).await?;
    }
    if let Some(waiting) = &mut rows.waiting {
        // The rows that wait for a unique value are reloaded too.
        waiting.is_outdated = true;
    }
    Err(error)
}

/// Writes a row in a transaction that is rolled back.
async fn try_row(applier: &mut Applier, mut entry: Entry) -> Result<()> {
    let Applier { session, tables, rows, .. } = applier;
    convert_entry(&session.settings, &mut entry);
    if let Some(problem) = entry.problem.take() {
        return Err(*problem);
    }

    session.target.execute("BEGIN").await?;
    // With `Ahead`, a violation is returned. It neither postpones the row nor suspends foreign keys.
    let written = rows.write(session, tables, &[&entry], ChangeOrder::Ahead).await;
    session.target.execute("ROLLBACK").await?;
    tables.forget_uncommitted();
    written
}

/// Fails if the sink lacks the privileges with which a read removes outdated rows.
async fn try_removal(applier: &mut Applier, name: &TableName) -> Result<()> {
    let session = &mut applier.session;
    let Some(table) = session.target.describe(name).await? else { return Ok(()) };
    let rows = table.rows(session.engine());
    session.target.query(&format!("SELECT * FROM {rows} WHERE 1 = 0")).await?;

    session.target.execute("BEGIN").await?;
    let removed = session.target.execute(format!("DELETE FROM {rows} WHERE 1 = 0")).await;
    session.target.execute("ROLLBACK").await?;
    removed.map(drop)
}

/// Returns an error as one line for the status. Its row data stays marked, so only administrators see it.
fn describe(error: &SinkError, connector: &str) -> Advice {
    let mut remedy = error.remedy.of(connector);
    if error.code == code::RECORD {
        remedy = advice!("correct the row in the source, or {remedy}");
    }
    advice!("{}; {remedy}", error.what).map(|text| text.replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use highwater_connector::text::{hide_row_data, row_data};

    use super::*;
    use crate::error::bad_record;

    #[test]
    fn the_cause_names_the_sink_and_keeps_values_marked() {
        let cause = describe(&bad_record(format!("{} is\ntoo long", row_data("secret"))), "shop");

        assert!(!hide_row_data(&cause).contains("secret") && !cause.contains('\n'), "{cause}");
        assert!(cause.ends_with("restart shop"), "{cause}");
    }
}

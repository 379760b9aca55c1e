//! Finds out whether the cause of a table's stop is gone, without changing any row.

use highwater_connector::{CONNECTOR_NAME, Retry};

use super::decision::concerns_only_the_row;
use super::filter::StoppedTable;
use crate::error::{Cause, Result, SinkError, code};
use crate::record::TableName;
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::conversion::convert_entry;
use crate::write::migration::{bind_batch, needs_wider_type};
use crate::write::rejection::describe_record;
use crate::write::rows::ChangeOrder;

/// Returns the cause that still stops a table, with its remedy. No transaction may be open.
pub(super) async fn remaining_cause(
    applier: &mut Applier,
    table: &StoppedTable,
) -> Result<Option<String>> {
    // An operator may have altered the table since it was described.
    applier.tables.cache.forget_table(&table.name);

    let mut outcome = match &table.probe {
        Some(probe) => try_row(applier, probe.clone()).await,
        None => Ok(()),
    };
    if outcome.is_ok() {
        outcome = try_removal(applier, &table.name).await;
    }

    let Err(mut error) = outcome else { return Ok(None) };
    if error.retry == Retry::Backoff {
        return Err(error);
    }
    // The row may conflict with rows that are outdated, which the read replaces.
    if !concerns_only_the_row(&error) {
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

/// Writes a row in a transaction that is rolled back.
async fn try_row(applier: &mut Applier, entry: Entry) -> Result<()> {
    let Applier { session, tables, editor, rows, .. } = applier;
    let mut batch = [entry];
    // If the table needs a schema change, only the read's records may make it.
    if bind_batch(session, tables, editor, &mut batch, false).await?.is_some() {
        return Ok(());
    }

    let [mut entry] = batch;
    convert_entry(&session.settings, &mut entry);
    if let Some(problem) = entry.problem.take() {
        return Err(*problem);
    }

    session.target.execute("BEGIN").await?;
    // In this order, no violation postpones the row or suspends foreign keys.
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
fn describe(error: &SinkError, connector: &str) -> String {
    let mut remedy = error.remedy.replace(CONNECTOR_NAME, connector);
    if error.code == code::RECORD {
        remedy.insert_str(0, "correct the row in the source, or ");
    }
    format!("{}; {remedy}", error.what).replace('\n', " ")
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

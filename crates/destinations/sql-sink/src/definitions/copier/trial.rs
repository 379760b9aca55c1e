//! Finds the statements that the target would reject once the sink has stopped. Changes nothing.
//!
//! Triggers, rules and foreign keys can be *postponed* until then, because they would act on the
//! sink's writes. A cut-over or a promotion tries them first, while the sink still runs.

use highwater_connector::{Generation, Retry};

use crate::definitions::changes::DdlChange;
use crate::definitions::runner::{DdlRunner, define};
use crate::error::{Cause, Result, SinkError};
use crate::shared::sql::literal;
use crate::shared::target::Target;
use crate::shared::types::Engine;

/// Tries the `postponed` changes, and adds those that cannot succeed to the runner's rejections.
pub(super) async fn try_postponed(
    runner: &mut DdlRunner<'_>,
    postponed: &[DdlChange],
) -> Result<()> {
    for change in postponed {
        let sql = change.sql();
        let target = &mut *runner.target;
        let rejection = match (runner.settings.engine(), change.kind.as_str()) {
            (Engine::MySql, "trigger") => match trigger_denial(target).await? {
                None => syntax_error(target, change).await?,
                denial => denial,
            },
            (Engine::Postgres, "trigger" | "rule") => postgres_denial(target, &sql).await?,
            // The rows would be scanned under a lock that stops the sink.
            (Engine::Postgres, "foreign key") => {
                let unvalidated = format!("{} NOT VALID", sql.trim_end().trim_end_matches(';'));
                postgres_denial(target, &unvalidated).await?
            }
            _ => None,
        };

        if let Some(error) = rejection {
            runner.reject(change, &error);
        }
    }
    Ok(())
}

/// Returns the target's rejection inside `Ok`. Fails only for an error that is worth a retry.
fn rejection_of<T>(outcome: Result<T>) -> Result<Option<SinkError>> {
    match outcome {
        Err(error) if error.retry == Retry::Backoff => Err(error),
        outcome => Ok(outcome.err()),
    }
}

/// Returns the reason for which a MySQL user may create no trigger.
///
/// MySQL cannot roll DDL back. It checks the privileges and `log_bin_trust_function_creators` before it
/// looks for the table, so a trigger on a missing table shows them.
async fn trigger_denial(target: &mut Target) -> Result<Option<SinkError>> {
    let name = Engine::MySql.quoted(&format!("highwater_trial_{}", Generation::mint()));
    let sql = format!("CREATE TRIGGER {name} BEFORE INSERT ON {name} FOR EACH ROW DO 0");
    let rejection = rejection_of(target.execute(sql).await)?;
    Ok(rejection.filter(|error| error.cause != Cause::MissingTable))
}

/// Lets MySQL parse a statement, which may come from another release or from MariaDB.
async fn syntax_error(target: &mut Target, change: &DdlChange) -> Result<Option<SinkError>> {
    target.execute(format!("SET @highwater_trial = {}", literal(&change.sql()))).await?;
    let sql = "PREPARE highwater_trial FROM @highwater_trial";
    let outcome = define(target, Engine::MySql, sql, change.sql_mode.as_deref()).await;

    // MySQL refuses to prepare a trigger, but only after it has parsed it.
    Ok(rejection_of(outcome)?.filter(|error| error.cause == Cause::Syntax))
}

/// Runs PostgreSQL statements and rolls them back. Only a missing privilege counts, because another
/// error can come from a lock, or from an object that is postponed too.
async fn postgres_denial(target: &mut Target, sql: &str) -> Result<Option<SinkError>> {
    target.execute("BEGIN").await?;
    let outcome = target.execute(format!("SET LOCAL lock_timeout = '200ms'; {sql}")).await;
    target.execute("ROLLBACK").await?;
    Ok(outcome.err().filter(|error| error.cause == Cause::Denied))
}

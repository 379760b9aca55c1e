//! Replays foreign key actions, such as `ON DELETE CASCADE`, that the source ran without logging
//! them.
//!
//! The affected child rows are found before anything is written, because the target's own foreign
//! keys may change some of them too. If an action cannot be replayed, its child table is reported
//! as stale.

mod children;
mod effects;
mod near_matches;
mod planner;
mod staging;

use children::report_children;
use highwater_connector::Retry;
use planner::{CascadePlan, CascadePlanner};
pub(super) use staging::write_stages;

use super::Entry;
use super::rows::{ChangeOrder, RowWriter};
use super::session::WriteSession;
use super::tables::TargetTables;
use crate::error::Result;
use crate::shared::record::ParentChange;
use crate::shared::target::Violation;

/// Applies row changes and their foreign key actions. The entries must trigger the same actions, or
/// none. If a record is rejected, the transaction is left as it was before the call.
pub(super) async fn write_with_actions(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    entries: &[&Entry],
    order: ChangeOrder,
) -> Result<()> {
    let Some(first) = entries.first().and_then(|entry| entry.parent_change.as_deref()) else {
        return rows.write(session, tables, entries, order).await;
    };

    let counts = rows.counts;
    session.target.execute("SAVEPOINT actions").await?;
    let outcome = Box::pin(write_parents(session, tables, rows, entries, first, order)).await;

    if let Err(error) = &outcome {
        if error.retry != Retry::Never {
            return outcome;
        }
        rows.counts = counts;
        session.target.execute("ROLLBACK TO SAVEPOINT actions").await?;
    }
    session.target.execute("RELEASE SAVEPOINT actions").await?;
    outcome
}

async fn write_parents(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    group: &[&Entry],
    first: &ParentChange,
    order: ChangeOrder,
) -> Result<()> {
    let waiting = rows.waiting.as_ref();
    let mut plan = CascadePlanner { session, tables, waiting, group, first }.plan().await?;

    // A delete removes the deepest children first, and an update changes the parent first. This order
    // satisfies foreign keys of the target that have no actions of their own.
    if first.new.is_none() {
        plan.statements.reverse();
        run_actions(session, &mut plan, first, order).await?;

        let mut deletes = group.to_vec();
        deletes.retain(|entry| entry.parent_change.as_ref().is_none_or(|it| !it.is_cascade_only));
        if !deletes.is_empty() {
            rows.write(session, tables, &deletes, order).await?;
        }
    } else {
        rows.write(session, tables, group, order).await?;
        run_actions(session, &mut plan, first, order).await?;
    }

    report_children(session, tables, first, plan.failed).await
}

/// Runs the statements that replay foreign key actions.
///
/// If they violate a unique index in the source's order, the actions are marked as failed and no
/// error is returned. The source accepted the same actions, so the violation shows that a child table
/// differs from its source.
async fn run_actions(
    session: &mut WriteSession,
    plan: &mut CascadePlan,
    change: &ParentChange,
    order: ChangeOrder,
) -> Result<()> {
    if plan.statements.is_empty() {
        return Ok(());
    }

    let Some(error) = session.try_statements(&plan.statements).await? else { return Ok(()) };
    if order != ChangeOrder::Source || Violation::of(&error) != Some(Violation::Unique) {
        return Err(error);
    }

    plan.failed.extend(&change.acting);
    Ok(())
}

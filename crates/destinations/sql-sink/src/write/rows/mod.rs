//! Writes row changes, and works around the violations that their order or a snapshot can cause.
//!
//! `net` reduces and reorders changes where nothing in the target observes that. `statements` groups
//! them and runs their statements. `bulk_load` writes the snapshot of an empty table with `COPY`.

mod bulk_load;
mod net;
mod statements;

use bulk_load::BulkLoads;
pub(super) use bulk_load::is_whole_snapshot_row;
use highwater_connector::Retry;
use statements::{GroupedSteps, execute};
pub(super) use statements::{RELEASE, SAVE, UNDO};

use super::session::WriteSession;
use super::status::Counts;
use super::tables::TargetTables;
use super::waiting::WaitingRows;
use super::{Entry, is_from_snapshot};
use crate::error::{Cause, Result, SinkError, bad_record};
use crate::shared::record::Action;
use crate::shared::sql::{BatchStep, Binding, Verb};
use crate::shared::target::Violation;

/// Writes the row changes of the open target transaction.
#[derive(Default)]
pub(crate) struct RowWriter {
    /// The counts of the open target transaction.
    pub(super) counts: Counts,
    /// The rows that are postponed because they violate a unique index. `None` if postponing rows is
    /// disabled.
    pub(super) waiting: Option<WaitingRows>,
    pub(super) loads: BulkLoads,
    /// Whether the current changes are part of a group that has failed, and keep the source's order.
    pub(super) is_ordered: bool,
}

/// The relation between the order of a group's changes and the source's order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeOrder {
    Source,
    /// The changes are written before earlier records that are independent of them.
    Ahead,
    /// The changes have been reduced to one per key.
    Net,
}

type BoundChange<'a> = (&'a Binding, &'a Action);

fn changes_of<'a>(entries: &[&'a Entry]) -> Vec<BoundChange<'a>> {
    entries.iter().copied().filter_map(|entry| entry.item.action()).collect()
}

/// Returns a bad-record error that makes the caller retry a group of row changes in smaller groups.
pub(super) fn must_split() -> SinkError {
    bad_record("these changes must be applied one by one").caused_by(Cause::MustSplit)
}

impl RowWriter {
    pub(super) fn has_waiting_rows(&self) -> bool {
        self.waiting.as_ref().is_some_and(WaitingRows::has_rows)
    }

    /// Discards the waiting rows of a table that is truncated, or whose snapshot begins. Returns true
    /// if there were any.
    pub(super) fn discard_waiting(&mut self, binding: &Binding) -> bool {
        self.waiting.as_mut().is_some_and(|waiting| waiting.discard(binding))
    }

    /// Applies row changes. If a record is rejected, the transaction is left as it was before the
    /// call.
    ///
    /// Only in the source's order may a violation postpone a row or suspend foreign keys, because any
    /// other order may have caused it.
    pub(super) async fn write(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entries: &[&Entry],
        order: ChangeOrder,
    ) -> Result<()> {
        let is_source_order = order == ChangeOrder::Source;
        if is_source_order && self.change_waiting_row(session, entries).await? {
            return Ok(());
        }
        if self.write_net(session, tables, entries).await? {
            return Ok(());
        }

        let changes = changes_of(entries);
        match self.write_changes(session, tables, entries, &changes, order).await {
            Err(error) if is_source_order => {
                self.work_around(session, tables, entries, error).await
            }
            written => written,
        }
    }

    /// Applies a change to the waiting row that it concerns. Returns false if `entries` must still be
    /// written to their tables.
    async fn change_waiting_row(
        &mut self,
        session: &mut WriteSession,
        entries: &[&Entry],
    ) -> Result<bool> {
        let Some(waiting) = &mut self.waiting else { return Ok(false) };
        if !entries.iter().any(|entry| waiting.is_changed_by(entry)) {
            return Ok(false);
        }

        let [entry] = entries else { return Err(must_split()) };
        waiting.make_room(session, entry).await?;

        let is_absorbed = waiting.absorb(entry);
        self.counts.rows += u64::from(is_absorbed);
        Ok(is_absorbed)
    }

    /// Writes rejected changes without foreign key checks, or postpones a row that violates a unique
    /// index. Returns the target's error if neither is possible.
    async fn work_around(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entries: &[&Entry],
        mut error: SinkError,
    ) -> Result<()> {
        // Checks are suspended only for a single record or for snapshot rows. The caller splits other groups.
        if Violation::of(&error) == Some(Violation::ForeignKey)
            && (entries.len() == 1 || entries.iter().all(|entry| is_from_snapshot(entry)))
            && session.suspend_foreign_keys().await?
        {
            let changes = changes_of(entries);
            let written =
                self.write_changes(session, tables, entries, &changes, ChangeOrder::Source).await;
            if !written.as_ref().is_err_and(|error| error.retry == Retry::Backoff) {
                session.target.resume_foreign_keys().await?;
            }

            let Err(other) = written else {
                self.counts.unchecked += entries.len() as u64;
                return Ok(());
            };
            error = other;
        }

        if let [entry] = entries
            && Violation::of(&error) == Some(Violation::Unique)
            && let Some(waiting) = &mut self.waiting
            && waiting.postpone(session, &mut self.counts, entry).await?
        {
            return Ok(());
        }
        Err(error)
    }

    /// Writes `changes`, which have the effect of `entries`.
    async fn write_changes(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entries: &[&Entry],
        changes: &[BoundChange<'_>],
        order: ChangeOrder,
    ) -> Result<()> {
        let may_wait = self.waiting.is_some();
        let grouped = GroupedSteps::new(&session.settings, may_wait, changes).merged(true);

        match self.write_grouped(session, tables, entries, &grouped, order).await {
            // A row without a key may have been updated twice, so try again without merging updates.
            Err(error) if grouped.has_merged_updates && error.cause == Cause::MustSplit => {
                let grouped = GroupedSteps::new(&session.settings, may_wait, changes).merged(false);
                self.write_grouped(session, tables, entries, &grouped, order).await
            }
            written => written,
        }
    }

    /// Writes the steps into which `entries` were grouped, and counts them.
    async fn write_grouped(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entries: &[&Entry],
        grouped: &GroupedSteps<'_>,
        order: ChangeOrder,
    ) -> Result<()> {
        let executed = execute(session, &mut tables.snapshots, entries, grouped).await?;

        if !executed.is_empty() {
            match executed.review(session, entries, &grouped.steps, order).await {
                Ok(counts) => self.counts += counts,
                // The savepoint is gone, so no caller may react by writing the rows again.
                Err(error) if error.retry == Retry::Never => {
                    return Err(session.target.give_up(error));
                }
                Err(error) => return Err(error),
            }

            if let [BatchStep { verb: Verb::Insert | Verb::Upsert, binding, .. }] =
                &grouped.steps[..]
            {
                self.loads.note_writable(binding);
            }
        }

        let rows = entries.iter().filter_map(|entry| entry.action()?.1.row());
        self.counts.rows += rows.count() as u64;
        Ok(())
    }
}

//! Tracks the IDs of the rows that consumers have of a table that extends another.
//!
//! A row can move to another *class*, as from `incident` to `problem`, without a delete. The *base
//! table*, such as `task`, shows its new class but not the earlier one. Only these IDs tell a row
//! that has left the table from one that was never in it. `departures` polls the base table, once
//! for the *family* of all tables that extend it, and writes the deletes.
//!
//! The state topic has the IDs in *blocks*, and a [`Tracking`] for each table. Its `listing` says
//! whether the IDs are complete, are still being listed from the instance, or have reached the
//! limit that all tables share.

use std::sync::Arc;

use highwater_cdc::source::{Cursor as _, QualifiedName};

use super::catalog::Observed;
use super::checks;
use super::fields::ID;
use super::id_set::{self, Edits, IdSet};
use super::offset::{IdListing, Tracking};
use super::output::warn;
use super::poll::Polled;
use super::scan::Scan;
use super::settings::qualified;
use super::task::{Result, Trail};
use crate::row::Row;
use crate::source::class_changes::Base;

const WARNING_KIND: &str = "tracked IDs";

impl Trail {
    pub(super) fn tracking(&self, table: &QualifiedName) -> Option<&Tracking> {
        self.context.state.tables().get(table)?.tracking.as_ref()
    }

    fn change_tracking(&mut self, table: &QualifiedName, change: impl FnOnce(&mut Tracking)) {
        self.context.state.change_table(table, |state| {
            if let Some(tracking) = &mut state.tracking {
                change(tracking);
            }
        });
    }

    pub(super) fn ids<'a>(&'a self, table: &'a QualifiedName) -> IdSet<'a> {
        IdSet { states: self.context.state.tables(), table: &table.table }
    }

    fn edit_ids(&mut self, edits: Edits) {
        for (name, block) in edits {
            self.context.state.set_table(&name, block);
        }
    }

    /// Returns false if the blocks or the position of the base table are missing.
    fn is_intact(&self, table: &QualifiedName, tracking: &Tracking) -> bool {
        self.family_position(&tracking.base).is_some() && self.ids(table).len() == tracking.rows
    }

    /// Adapts the stored IDs to the selection and the limit with which the task starts.
    pub(super) fn resume_tracking(&mut self) {
        let limit = self.context.settings.tracked_rows();
        for name in self.tables.keys() {
            // Damaged tracking is discarded. `follow_base` then lists the table's IDs again.
            let stored = self.tracking(name).filter(|tracking| self.is_intact(name, tracking));
            // A limit of 0 ends the tracking. A raised limit restarts a listing that had stopped.
            let tracking = stored.cloned().and_then(|tracking| tracking.with_limit(limit));
            self.context.state.change_table(name, |state| state.tracking = tracking);
        }

        // The state has both tables and blocks, and only a block has an owner. Remove the blocks
        // of tables that are no longer tracked: an edit with `None` deletes its block.
        let mut unused_blocks: Vec<_> = self.context.state.tables().keys().cloned().collect();
        unused_blocks.retain(|entry| {
            id_set::owner(entry).is_some_and(|table| self.tracking(&qualified(table)).is_none())
        });
        self.edit_ids(unused_blocks.into_iter().map(|block| (block, None)).collect());
    }

    /// Begins to track a table's IDs once its base table is known.
    pub(super) async fn follow_base(
        &mut self,
        polled: &mut Polled,
        observed: &Observed,
    ) -> Result<()> {
        let settings = Arc::clone(&self.context.settings);
        let name = &polled.name;
        if settings.tracked_rows() == 0 || polled.is_base_table {
            return Ok(());
        }
        if self.tracking(name).is_some() {
            self.warn_if_full(name);
            return Ok(());
        }

        let client = Arc::clone(&self.client);
        let base = self.request(&name.table, Base::read(&client, &name.table)).await?;
        warn(&mut self.context, WARNING_KIND, &name.table, checks::hidden_base(&base, observed));
        polled.is_base_table = base == Base::Itself;
        let Base::Table(base) = base else { return Ok(()) };

        // A first snapshot that has not begun will pass every row to `track`. Otherwise consumers
        // already have rows, whose IDs must be listed from the instance.
        let job = self.context.jobs.job(name);
        let is_new = job.is_some_and(|job| job.is_first && !job.cursor.has_begun());
        let listing = if is_new { IdListing::Complete } else { IdListing::After(None) };
        self.add_family(&base, &polled.table)?;
        let tracking = Tracking { base, rows: 0, listing };
        self.context.state.change_table(name, |state| state.tracking = Some(tracking));
        Ok(())
    }

    fn warn_if_full(&mut self, table: &QualifiedName) {
        if let Some(Tracking { listing: IdListing::StoppedAt(limit), .. }) = self.tracking(table) {
            let finding = checks::too_many_ids(&table.table, *limit);
            warn(&mut self.context, WARNING_KIND, &table.table, [finding]);
        }
    }

    /// Returns the number of IDs of all tables, to which the limit applies.
    fn tracked_total(&self) -> usize {
        // The schemas of the blocks (`ids_TABLE`) sort before that of the tables (`public`), so the
        // range skips them.
        let tables = self.context.state.tables().range(qualified("")..);
        tables.filter_map(|(_, state)| Some(state.tracking.as_ref()?.rows)).sum()
    }

    /// Stores the IDs of rows that are about to be written.
    pub(super) async fn track(&mut self, table: &QualifiedName, rows: &[Row]) -> Result<()> {
        let Some(before) = self.tracking(table).map(|it| it.rows) else { return Ok(()) };
        let limit = self.context.settings.tracked_rows();
        let in_other_tables = self.tracked_total().saturating_sub(before);

        let mut count = before;
        for id in rows.iter().filter_map(|row| row.text(ID)) {
            let edits = self.ids(table).adding(id);
            if edits.is_empty() {
                continue;
            }
            if in_other_tables + count >= limit {
                self.change_tracking(table, |it| it.listing = IdListing::StoppedAt(limit));
                self.warn_if_full(table);
                break;
            }
            self.edit_ids(edits);
            count += 1;
        }

        if count > before {
            self.change_tracking(table, |it| it.rows = count);
            // After a crash, a row that has left meanwhile is not read again. Its ID must therefore
            // be stored before any consumer can have the row.
            self.context.checkpoint().await?;
        }
        Ok(())
    }

    /// Forgets the ID of a row whose delete has been written.
    pub(super) fn untrack(&mut self, table: &QualifiedName, id: &str) {
        let edits = self.ids(table).removing(id);
        if !edits.is_empty() {
            self.edit_ids(edits);
            self.change_tracking(table, |it| it.rows = it.rows.saturating_sub(1));
        }
    }

    /// Returns a scan for the IDs of rows that were delivered before the table was tracked.
    pub(super) fn pending_id_scan(&self, polled: &Polled) -> Option<Scan> {
        let IdListing::After(last_id) = &self.tracking(&polled.name)?.listing else { return None };
        Some(Scan::new(polled.table.cursors_only(), last_id.as_deref()))
    }

    /// Tracks the next page of such a scan. Returns true if the scan must continue.
    pub(super) async fn track_page(
        &mut self,
        table: &QualifiedName,
        scan: &Scan,
        rows: &[Row],
    ) -> Result<bool> {
        self.track(table, rows).await?;

        let next =
            if scan.is_complete() { IdListing::Complete } else { IdListing::After(scan.last_id()) };
        // `track` ends the listing if it reaches the limit.
        let is_listing =
            self.tracking(table).is_some_and(|it| matches!(it.listing, IdListing::After(_)));
        if is_listing {
            self.change_tracking(table, |it| it.listing = next);
        }
        Ok(is_listing && !scan.is_complete())
    }
}

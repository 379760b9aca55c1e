//! Asks the removal guard of `highwater_sink_task` before removing rows that no source change deleted.

use std::sync::Arc;

use highwater_cdc::batch::TableVersion;
use highwater_sink_task::{KeptRows, Removal, ReplacingRead, review};

use super::{Applier, Change, Defect};
use crate::sink::errors::{Result, rows_at_risk};
use crate::table::AbsentRows;

impl Applier {
    /// Decides whether the end of a snapshot may remove the rows that the snapshot did not deliver.
    /// Returns `None` if it may, or else the rows that must be kept.
    pub(super) fn review_sweep(&mut self, end: Change<'_>) -> Result<Option<KeptRows>> {
        let Some(mirror) = self.lake.mirrors.get_mut(end.table) else { return Ok(None) };
        let absent = mirror.writer.absent_rows()?;
        self.review(end.table, &ReplacingRead::of_mark(end.record), absent)
    }

    /// Fails if the change to `layout` removes rows at once, but the table's rows must stay.
    pub(super) fn check_layout(
        &mut self,
        change: Change<'_>,
        layout: &Arc<TableVersion>,
    ) -> Result<()> {
        let Some(mirror) = self.lake.mirrors.get(change.table) else { return Ok(()) };
        if change.record.offset < mirror.checkpoint.next_offset || !mirror.loses_rows_to(layout) {
            return Ok(());
        }

        let read = ReplacingRead::after_migration(&change.record.from.topic, change.table);
        self.check_emptying(change.table, &read)
    }

    /// Fails if the rebuild that begins at `mark` must not drop its table.
    pub(super) fn check_replacement(&mut self, mark: Change<'_>) -> Result<()> {
        self.check_emptying(mark.table, &ReplacingRead::of_mark(mark.record))
    }

    fn check_emptying(&mut self, table: &str, read: &ReplacingRead) -> Result<()> {
        // The exact count does not affect the decision, because these snapshots do not follow a gap.
        let absent = AbsentRows { rows: 1, table_rows: 1 };
        match self.review(table, read, absent)? {
            Some(kept) => Err(rows_at_risk(table, &kept.reason(), &self.lake.rebuilds)),
            None => Ok(()),
        }
    }

    fn review(
        &mut self,
        table: &str,
        read: &ReplacingRead,
        AbsentRows { rows, table_rows }: AbsentRows,
    ) -> Result<Option<KeptRows>> {
        let entry = self.lake.state.ledger.entry(table);
        let has_known_extra_rows =
            entry.kept.is_some() || entry.defects.contains_key(&Defect::OutsideChange);
        let removal = Removal { rows, table_rows, has_known_extra_rows, ..Removal::default() };
        self.runtime.block_on(review(&*self.context, read, &removal))
    }
}

//! Follows a partition column that gets a new field, as after a change of its type.
//!
//! Many readers cannot open a table whose partition spec, even an earlier one, names a dropped field.
//! So the table keeps its rows and skips its changes until a snapshot begins, and is then replaced.

use std::sync::Arc;

use super::{Applier, Change, Defect, Layout, Result};

impl Applier {
    /// Returns true if the record is skipped, because only a new table can have its columns.
    pub(super) fn defer_to_new_table(
        &mut self,
        change: Change<'_>,
        layout: &Arc<Layout>,
    ) -> Result<bool> {
        let Change { table, record, .. } = change;
        let is_new_layout = self.lake.mirrors.get(table).is_some_and(|mirror| {
            !mirror.follows(layout) && record.offset >= mirror.checkpoint.next_offset
        });
        if !is_new_layout || !self.can_repartition(change, layout)? {
            return Ok(false);
        }

        let entry = self.lake.state.ledger.entry(table);
        let is_waiting = entry.defects.contains_key(&Defect::Unfilled);
        entry.note(Defect::Unfilled, record.offset);
        // Otherwise the end of the running snapshot would treat the skipped rows as deleted.
        if entry.snapshot_from.is_some() {
            entry.note(Defect::Skipped, record.offset);
        }

        // A repair is requested only after the hold, so further records must not extend it.
        if is_waiting {
            self.admit(change, None)?;
        } else {
            self.hold_until_checked(change)?;
        }
        Ok(true)
    }

    /// Replaces the table at a snapshot's begin mark, if its partitions cannot follow the columns.
    pub(super) fn repartition(&mut self, mark: Change<'_>) -> Result<()> {
        let is_candidate = self.lake.mirrors.get(mark.table).is_some_and(|mirror| {
            mirror.checkpoint.choice.is_some()
                && mark.record.offset >= mirror.checkpoint.next_offset
        });
        if !is_candidate {
            return Ok(());
        }
        let Some(layout) = self.layout_of_mark(mark)? else { return Ok(()) };
        if !self.can_repartition(mark, &layout)? {
            return Ok(());
        }

        // Another program may have added a tag since the last commit.
        if let Some(mirror) = self.lake.mirrors.get_mut(mark.table) {
            mirror.writer.refresh()?;
        }
        if !self.can_repartition(mark, &layout)? || self.must_keep_rows(mark)? {
            let mirror = self.lake.mirrors.get(mark.table);
            return mirror.map_or(Ok(()), |it| it.check_partitions(&it.plan(&layout).schema));
        }
        self.replace_table(mark, &layout)
    }

    fn can_repartition(&self, change: Change<'_>, layout: &Layout) -> Result<bool> {
        // ServiceNow can hide rows from a snapshot, which only the end mark would tell the guard.
        Ok(self.lake.can_repartition(change.table, layout)?
            && change.source_kind().is_some_and(|kind| kind != "servicenow"))
    }
}

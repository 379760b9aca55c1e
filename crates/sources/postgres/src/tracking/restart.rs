//! Decides how a table starts again if its interrupted first snapshot cannot be resumed.
//!
//! A new first snapshot would replace the changes since the interrupted one. Only its mark would then
//! remove the delivered rows that were deleted meanwhile, and many readers ignore marks. So the stream
//! delivers those changes, and an incremental snapshot reads the table. That read can be resumed, so
//! a table also finishes if it is interrupted again and again.

use super::Tracker;
use super::job::{Job, JobCursor};
use crate::name::TableName;

/// The way in which a table is read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Restart {
    /// In the first snapshot, before its changes.
    AsFirst,
    /// In an incremental snapshot.
    AsJob,
}

impl Tracker {
    /// Returns true if no unfinished table may continue in a newer snapshot, because consumers need
    /// the changes in between. After a loss, they get a gap record anyway.
    pub(crate) fn keeps_all_changes(&self) -> bool {
        self.settings.needs_events && self.can_restart_as_job() && !self.offset.has_lost_changes()
    }

    fn can_restart_as_job(&self) -> bool {
        let has_deletes = !self.offset.state.is_slotless() && !self.settings.skipped.delete;
        // A per-table topic gets all changes anyway.
        has_deletes && !self.settings.is_per_table
    }

    /// Abandons the progress of a table's first snapshot. The header must still have the point of the
    /// interrupted run.
    pub(crate) fn restart_first(&mut self, name: &TableName) -> Restart {
        let mut first = self.snapshots(name).and_then(|it| it.first.clone()).unwrap_or_default();
        let begun_at =
            self.header.point.filter(|_| first.cannot_resume || self.keeps_all_changes());
        let read_at = first.ranges.last().map(|range| range.point).or(begun_at);
        let restart = match read_at.filter(|_| self.can_restart_as_job()) {
            Some(point) => {
                first.reach(None, point, first.index);
                let reason = format!("the first snapshot of {name} was interrupted");
                tracing::info!("{reason}, and starts again while its changes are delivered");
                let cursor = JobCursor { replaces_first: true, ..JobCursor::default() };
                self.jobs.queue(name, Job { reason: Some(reason), cursor, ..Job::default() });
                Restart::AsJob
            }
            None => {
                first.ranges.clear();
                Restart::AsFirst
            }
        };
        self.change_snapshots(name, |it| it.first = Some(first));
        restart
    }
}

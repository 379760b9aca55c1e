//! Holds back the end mark of a baseline of a table without a key.
//!
//! The read may include changes that the capture job has not copied yet, and a consumer would then
//! get those rows twice. The baseline is complete only once the stream shows that there were none.

use super::Chunk;
use crate::changes::Barrier;
use crate::error::Result;
use crate::schema::TableName;
use crate::source::SqlServer;

/// A baseline whose rows are delivered. It is not stored, so a restart reads the table again.
pub(super) struct Unconfirmed {
    table: TableName,
    /// The latest commit time of a change that the read may include.
    until: i64,
    /// The progress of the wait. It is kept separate from that of an operator's barrier.
    barrier: Barrier,
}

impl SqlServer {
    /// Starts to wait for the changes that were committed before the end of a table's read.
    pub(super) async fn await_changes(&mut self, table: &TableName) -> Result<()> {
        // The barrier methods work on `self.barrier`, so the operator's barrier is set aside meanwhile.
        let operator_barrier = std::mem::take(&mut self.barrier);
        let until = self.open_barrier().await?;
        let barrier = std::mem::replace(&mut self.barrier, operator_barrier);
        self.snapshots.unconfirmed = Some(Unconfirmed { table: table.clone(), until, barrier });
        Ok(())
    }

    /// Ends the baseline if the stream has passed the end of its read.
    ///
    /// Returns false while it still has to wait.
    pub(super) async fn confirm(
        &mut self,
        mut read: Unconfirmed,
        chunk: &mut Chunk,
    ) -> Result<bool> {
        std::mem::swap(&mut self.barrier, &mut read.barrier);
        let has_passed = self.has_read_until(read.until).await?;
        std::mem::swap(&mut self.barrier, &mut read.barrier);
        if !has_passed {
            self.snapshots.unconfirmed = Some(read);
            return Ok(false);
        }
        // A record's index in its snapshot tells a restart the number of rows.
        chunk.stamp.index = chunk.job.rows + 1;
        self.finish(chunk).await?;
        self.context.save_state();
        Ok(true)
    }

    /// Takes the unconfirmed baseline, if it is still the current job of this table.
    pub(super) fn take_unconfirmed(&mut self, table: &TableName) -> Option<Unconfirmed> {
        let read = self.snapshots.unconfirmed.take();
        read.filter(|read| read.table == *table && self.reading(table).is_some())
    }

    /// Fails a table's unconfirmed baseline if it may include the change at `commit_time`.
    pub(super) fn check_baseline_overlap(&mut self, table: &TableName, commit_time: i64) {
        let overlaps = |read: &mut Unconfirmed| read.table == *table && commit_time <= read.until;
        if self.snapshots.unconfirmed.take_if(overlaps).is_some() {
            self.context.jobs.fail_baseline(table, "it has no key and changed while it was read");
        }
    }
}

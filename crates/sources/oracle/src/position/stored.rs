//! Methods that the transaction journal uses to decide, from a stored position, which of its
//! records are still needed.

use super::{CommitPoint, Position, ResumePoint, Skip, skip};
use crate::transaction::journal::load::StoredPosition;
use crate::{RedoPoint, RedoThread, TransactionKey};

impl Position {
    /// Returns true if a restart from this position reads the row again.
    pub(crate) fn reads_again(&self, row: &RedoPoint) -> bool {
        !ResumePoint::from(self.resume(row.thread)).is_after(row)
    }

    /// Returns true if this position covers all changes of a commit.
    pub(crate) fn has_commit(&self, commit: &CommitPoint) -> bool {
        let lane = self.lanes.get(commit.at.thread);
        lane.is_some_and(|lane| skip::rule(commit, u64::MAX, lane, None, None) == Ok(Skip::Whole))
    }

    /// Returns true if a restart from this position delivers no change of a commit. After a move,
    /// that includes the commits before the start of the repeated delivery.
    pub(crate) fn skips_commit(&self, commit: &CommitPoint) -> bool {
        let has_no_mark = self.lanes.get(commit.at.thread).is_some_and(|lane| lane.mark.is_none());
        self.has_commit(commit)
            || has_no_mark && self.delivery_start().is_some_and(|start| start.skips(commit))
    }
}

impl StoredPosition for Position {
    fn generation(&self) -> u64 {
        self.base.journal_generation
    }

    fn resume(&self, thread: RedoThread) -> RedoPoint {
        let lane = self.lanes.get(thread).map(|lane| lane.resume);
        let resume = lane.unwrap_or_else(|| self.lanes.unlisted());
        RedoPoint { thread, scn: resume.scn, address: resume.address }
    }

    fn is_released(&self, key: TransactionKey) -> bool {
        self.base.released.contains(key)
    }
}

//! What the journal asks of a stored position.

use super::{CommitPoint, Position, ResumePoint, Skip, skip};
use crate::transaction::journal::load::StoredPosition;
use crate::{RedoPoint, RedoThread, TransactionKey};

impl Position {
    /// Whether a restart from it reads a row again.
    pub fn reads_again(&self, row: &RedoPoint) -> bool {
        !ResumePoint::from(self.resume(row.thread)).is_after(row)
    }

    /// Whether all changes of a commit are safe by it.
    pub fn has_commit(&self, commit: &CommitPoint) -> bool {
        let lane = self.lanes.get(commit.at.thread);
        lane.is_some_and(|lane| skip::rule(commit, u64::MAX, lane, None, None) == Ok(Skip::Whole))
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

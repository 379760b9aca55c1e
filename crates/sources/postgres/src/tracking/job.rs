//! The PostgreSQL-specific scope and progress of an incremental snapshot job. These types are
//! persisted as JSON, so changes to them must stay compatible.

use highwater_cdc::ReadReason;
use highwater_cdc::source::{self, Cursor};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use crate::offset::lsn::Lsn;
use crate::schema::key_order::Key;

/// An incremental snapshot of one table, which runs while changes continue to be streamed.
pub(crate) type Job = source::Job<JobCursor>;

/// The rows that a [`Job`] reads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scope {
    /// All rows, between `SNAPSHOT_BEGIN` and `SNAPSHOT_END`.
    #[default]
    Whole,
    /// No rows. The job writes only the `SNAPSHOT_BEGIN` and `SNAPSHOT_END` markers, so that
    /// consumers delete their rows of a table that is no longer captured.
    Empty,
    /// The rows of one partition.
    Partition(u32),
    /// The rows that meet an SQL condition.
    Where(String),
    /// Only the rows whose keys are in [`JobCursor::repair`]. These rows were delivered without
    /// their TOASTed values.
    Repair,
}

impl Scope {
    /// Returns true if the snapshot replaces all rows that consumers have for the table.
    pub(crate) const fn replaces(&self) -> bool {
        matches!(self, Self::Whole | Self::Empty)
    }
}

/// The scope and the progress of a [`Job`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JobCursor {
    pub(crate) scope: Scope,
    /// The LSN at which the job began, and the connector's generation (the id of its run of
    /// records) at that time. `None` until the job begins.
    pub(crate) begun: Option<(Lsn, Generation)>,
    /// Whether consumers had rows of the table when the job first began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is_repeat: Option<bool>,
    /// Whether the table is new, so that a row without an insert in the trail is written as one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_new_table: bool,
    /// Whether the rows may contain unpublished changes that cannot be written as inserts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_merged: bool,
    /// Whether the job replaces an interrupted first snapshot, which may have followed a gap.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replaces_first: bool,
    /// The last key that was delivered.
    pub(crate) after: Option<Key>,
    /// Whether the end of the table was reached.
    pub(crate) is_read: bool,
    /// The keys of rows that the job reads again after it reaches the end of the table.
    ///
    /// An UPDATE changed the key of each of these rows, and its record lacked the unchanged TOASTed
    /// values.
    pub(crate) repair: Vec<Key>,
    /// The event index at which the snapshot job resumes.
    pub(crate) index: u64,
}

impl JobCursor {
    pub(crate) fn new(scope: Scope) -> Self {
        Self { scope, ..Self::default() }
    }
}

impl Cursor for JobCursor {
    fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    fn requested(condition: Option<&str>) -> Self {
        Self::new(condition.map_or(Scope::Whole, |condition| Scope::Where(condition.to_owned())))
    }

    fn covers_table(&self) -> bool {
        self.scope.replaces()
    }

    fn inherit(&mut self, replaced: &Job) {
        self.is_new_table |= replaced.cursor.is_new_table;
        self.has_merged |= replaced.cursor.has_merged;
        self.replaces_first |= replaced.cursor.replaces_first;
        self.is_repeat =
            self.is_repeat.or(replaced.cursor.is_repeat.filter(|_| replaced.replaces()));
    }
}

/// Discards a job's progress.
pub(crate) fn restart(job: &mut Job) {
    let JobCursor { scope, is_repeat, is_new_table, has_merged, replaces_first, .. } =
        std::mem::take(&mut job.cursor);
    job.rows = 0;
    job.cursor =
        JobCursor { is_repeat, is_new_table, has_merged, replaces_first, ..JobCursor::new(scope) };
}

/// Returns a copy of `job` without its progress, for comparison with the stored job.
pub(crate) fn identity(job: &Job) -> Job {
    let mut identity = job.clone();
    restart(&mut identity);
    identity.cursor.begun = job.cursor.begun;
    identity
}

/// Returns the reason that a job's marks carry.
pub(crate) fn read_reason(job: &Job) -> ReadReason {
    match ReadReason::of_job(job) {
        ReadReason::Change if job.cursor.replaces_first => ReadReason::First,
        reason => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_replaces_a_first_snapshot_keeps_its_reason() {
        let mut job = Job { reason: Some("it was interrupted".to_owned()), ..Job::default() };
        assert_eq!(read_reason(&job), ReadReason::Change);

        job.cursor.replaces_first = true;
        assert_eq!(read_reason(&identity(&job)), ReadReason::First);
    }
}

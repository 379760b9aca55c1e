//! The part of a snapshot job that is particular to PostgreSQL. Its JSON is a stored format.

use highwater_cdc::source::{self, Cursor};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use crate::offset::lsn::Lsn;
use crate::schema::key_order::Key;

/// A snapshot that runs while changes flow.
pub(crate) type Job = source::Job<JobCursor>;

/// The rows that a [`Job`] reads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scope {
    /// All rows, between `SNAPSHOT_BEGIN` and `SNAPSHOT_END`.
    #[default]
    Whole,
    /// Only the begin and end marks, because the name no longer refers to a captured table.
    Empty,
    /// The rows of one partition.
    Partition(u32),
    /// The rows that meet an SQL condition.
    Where(String),
    /// Only the rows in [`Job::repair`].
    Repair,
}

impl Scope {
    /// Returns true if the snapshot replaces everything that consumers have of the table.
    pub(crate) const fn replaces(&self) -> bool {
        matches!(self, Self::Whole | Self::Empty)
    }
}

/// The scope and the progress of a [`Job`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JobCursor {
    pub(crate) scope: Scope,
    /// The position and generation at which the job began.
    pub(crate) begun: Option<(Lsn, Generation)>,
    /// Whether consumers had rows of the table when the job first began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is_repeat: Option<bool>,
    /// The last key that was delivered.
    pub(crate) after: Option<Key>,
    /// Whether the end of the table was reached.
    pub(crate) is_read: bool,
    /// The keys of rows that were delivered without their TOASTed values after a key change. Those
    /// rows are read at the end.
    pub(crate) repair: Vec<Key>,
    /// The event index after the last record that this progress covers.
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
        self.is_repeat =
            self.is_repeat.or(replaced.cursor.is_repeat.filter(|_| replaced.replaces()));
    }
}

/// Discards a job's progress.
pub(crate) fn restart(job: &mut Job) {
    let JobCursor { scope, is_repeat, .. } = std::mem::take(&mut job.cursor);
    (job.rows, job.cursor) = (0, JobCursor { is_repeat, ..JobCursor::new(scope) });
}

//! The settings and counters of a table's writer.

use std::path::PathBuf;
use std::time::Duration;

use crate::maintenance::Retention;

const MIN_QUIET_TIME: Duration = Duration::from_secs(10);

/// The settings of a writer.
#[derive(Clone, Debug)]
pub(crate) struct TableOptions {
    /// An existing folder for unnamed temporary files.
    pub(crate) scratch: PathBuf,
    /// Rewrites each data file that loses a row, instead of writing position deletes.
    pub(crate) rewrite_files: bool,
    /// Counts a rollback as an incident, instead of failing.
    pub(crate) accepts_rollback: bool,
    pub(crate) target_file_bytes: u64,
    /// The size at which buffered changes are applied to files.
    pub(crate) buffer_bytes: usize,
    pub(crate) retention: Retention,
    /// The longest time that a deleted value stays in the current files.
    pub(crate) erasure_age: Option<Duration>,
    /// The time without changes after which a small partition is rewritten as one file.
    pub(crate) quiet_time: Duration,
    /// The folder in which key indexes outlive their writers.
    pub(crate) index_folder: Option<PathBuf>,
}

impl TableOptions {
    pub(crate) fn new(scratch: PathBuf) -> Self {
        Self {
            scratch,
            rewrite_files: false,
            accepts_rollback: false,
            target_file_bytes: 128 << 20,
            buffer_bytes: 16 << 20,
            retention: Retention::default(),
            erasure_age: None,
            quiet_time: MIN_QUIET_TIME,
            index_folder: None,
        }
    }

    /// Returns a `quiet_time` that no partition reaches while every commit changes it.
    pub(crate) fn quiet_time_for(commit_interval: Duration) -> Duration {
        commit_interval.saturating_mul(2).max(MIN_QUIET_TIME)
    }
}

/// Events that the connector's status reports.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Counts {
    /// Rows written with NULL for an unchanged value, because there was no old row.
    pub(crate) rows_incomplete: u64,
    /// Changes to a table without a key that matched no row, or rows that differ.
    pub(crate) rows_not_found: u64,
    pub(crate) rows_deleted_by_snapshots: u64,
    pub(crate) files_compacted: u64,
    pub(crate) files_removed: u64,
}

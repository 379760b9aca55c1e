//! The settings and counters of a table's writer.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::maintenance::Retention;

const MIN_QUIET_TIME: Duration = Duration::from_secs(10);

/// A function that a writer calls while it works through many rows.
#[derive(Clone)]
pub(crate) struct ProgressHook(Arc<dyn Fn() + Send + Sync>);

impl ProgressHook {
    pub(crate) fn new(report: impl Fn() + Send + Sync + 'static) -> Self {
        Self(Arc::new(report))
    }

    /// Reports progress at a file's first row, and then at regular intervals.
    pub(super) fn note_row(&self, row: u32) {
        const ROWS_PER_REPORT: u32 = 1024;
        if row.is_multiple_of(ROWS_PER_REPORT) {
            (self.0)();
        }
    }
}

impl Default for ProgressHook {
    fn default() -> Self {
        Self::new(|| {})
    }
}

impl fmt::Debug for ProgressHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProgressHook").finish_non_exhaustive()
    }
}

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
    /// The size at which buffered changes are applied, and at which rows that wait to be sorted are spilled.
    pub(crate) buffer_bytes: usize,
    pub(crate) retention: Retention,
    /// The longest time that a deleted value stays in the current files.
    pub(crate) erasure_age: Option<Duration>,
    /// The time without changes after which a small partition is rewritten as one file.
    pub(crate) quiet_time: Duration,
    /// The folder in which key indexes outlive their writers.
    pub(crate) index_folder: Option<PathBuf>,
    pub(crate) progress: ProgressHook,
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
            progress: ProgressHook::default(),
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
    /// The size of the rows that waited on the server's disk to be sorted.
    pub(crate) bytes_spilled: u64,
}

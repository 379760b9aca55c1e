//! Removes the rows that a repeated snapshot of the source table no longer has.
//!
//! Confirmed rows are tracked by hash, not by file, so any engine may compact the table meanwhile.

use super::contents::Contents;
use super::files::Location;
use crate::error::{Error, Result};
use crate::index::{IndexEntry, Merge, Runs, SortedRun, StoredRun};

/// The result of ending a source snapshot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum SnapshotEnd {
    Complete,
    /// A file of confirmed keys is missing or damaged, so no row was deleted.
    KeysLost,
}

/// The number of rows of which a snapshot has delivered no version.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct AbsentRows {
    pub(crate) rows: u64,
    /// The number of all rows, including those.
    pub(crate) table_rows: u64,
}

/// The rows that the end of a snapshot deletes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum SweepScope {
    /// Every row that was not written since the snapshot began.
    Unconfirmed,
    /// Only the earlier duplicates of delivered rows, which a table without a key has.
    Duplicates,
}

/// Counts, for each hash, the rows that were written since a source snapshot began.
pub(super) struct Sweep {
    confirmed: Runs,
}

impl Sweep {
    pub(super) fn new(contents: &Contents) -> Self {
        Self { confirmed: Runs::new(&contents.options.scratch) }
    }

    /// Returns None if a file is missing or damaged.
    pub(super) fn load(contents: &Contents, stored: &[StoredRun]) -> Result<Option<Self>> {
        let mut sweep = Self::new(contents);
        for run in stored {
            match SortedRun::download(&contents.storage, run, &contents.options.scratch) {
                Ok(run) => sweep.confirmed.runs.push(run),
                Err(error @ (Error::NotFound(_) | Error::Invalid(_))) => {
                    tracing::warn!(%error, "the keys of a running snapshot are lost");
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(sweep))
    }

    pub(super) fn store(&mut self, contents: &Contents) -> Result<Vec<StoredRun>> {
        let runs = self.confirmed.runs.iter_mut();
        runs.map(|run| run.upload(&contents.storage, contents.names.keys())).collect()
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.confirmed.runs.is_empty()
    }

    pub(super) fn confirm(&mut self, hash: u128, count: i64) -> Result<()> {
        if count == 0 {
            return Ok(());
        }
        self.confirmed.push(IndexEntry { hash, value: count.cast_unsigned() }, Merge::Sum)
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        self.confirmed.flush(Merge::Sum)
    }

    /// Reports the parts of each hash's count.
    pub(super) fn find(&self, hashes: &[u128], mut found: impl FnMut(usize, i64)) -> Result<()> {
        self.confirmed.find(hashes, |index, count| found(index, count.cast_signed()))
    }

    /// Counts the rows whose hash the snapshot has not confirmed.
    pub(super) fn absent_rows(&self, contents: &mut Contents) -> Result<AbsentRows> {
        contents.with_index(|index, files| {
            let mut rows = index.sorted()?;
            let mut confirmed = self.confirmed.sorted()?;
            let mut hash = None;
            let mut delivered = 0;
            let mut absent = AbsentRows::default();
            while let Some(entry) = rows.next_entry()? {
                if !files.is_live(entry.value) {
                    continue;
                }
                if hash.replace(entry.hash) != Some(entry.hash) {
                    delivered = confirmed.sum(entry.hash)?;
                    absent.table_rows += delivered;
                }
                if delivered == 0 {
                    absent.rows += 1;
                    absent.table_rows += 1;
                }
            }
            Ok(absent)
        })
    }

    /// Deletes the rows of `scope`, and returns their number.
    pub(super) fn finish(self, contents: &mut Contents, scope: SweepScope) -> Result<u64> {
        contents.with_index(|index, files| {
            let mut rows = index.sorted()?;
            let mut confirmed = self.confirmed.sorted()?;
            let mut hash = None;
            let mut to_keep = 0;
            let mut deleted = 0;
            while let Some(entry) = rows.next_entry()? {
                if !files.is_live(entry.value) {
                    continue;
                }
                if hash.replace(entry.hash) != Some(entry.hash) {
                    to_keep = confirmed.sum(entry.hash)?;
                    if to_keep == 0 && scope == SweepScope::Duplicates {
                        to_keep = u64::MAX;
                    }
                }
                if to_keep > 0 {
                    to_keep -= 1;
                } else {
                    files.delete(Location::unpack(entry.value));
                    deleted += 1;
                }
            }
            Ok(deleted)
        })
    }
}

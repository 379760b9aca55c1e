//! Crash-safe replacement of segments by their compacted version, as in Kafka. A crash leaves
//! either the old segments or the new one.
//!
//! The new segment is written and synced with the suffix `.cleaned`. Recovery removes such files.
//! The swap is committed once the data file is renamed to `.swap` and the folder is synced.
//! Recovery completes a committed swap by removing the replaced segments and renaming the file. The
//! new segment ends where the last replaced segment ended, because the last batch of a group is
//! always retained.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::PathBuf;
use std::sync::Arc;

use crate::LogError;
use crate::disk::atomic_file::{self, with_suffix};
use crate::disk::file_name::{self, CLEANED, FileKind};
use crate::disk::fs::OpenMode;
use crate::partition::Partition;
use crate::partition::checkpoint::PartitionDir;
use crate::partition::truncate::KINDS;
use crate::segment::Segment;
use crate::segment::scan::{Depth, Scan, Step};

/// Suffix of a compacted data file that is committed to replace the old segments, but does not have
/// its final name yet.
const SWAP: &str = ".swap";

/// The kinds of index file that compaction replaces together with a segment's data file. They can
/// be rebuilt from the data.
const INDEXES: [FileKind; 3] =
    [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex];

impl Partition {
    /// Replaces the segments `old` with their compacted version, `new`. Returns false if the old
    /// segments no longer exist. Appends wait while the folder is synced twice.
    ///
    /// # Errors
    /// An I/O error. Either the old segments remain, or the partition is poisoned and finds the new
    /// segment when it reopens.
    pub(crate) fn swap(&self, old: &[Arc<Segment>], new: &Segment) -> Result<bool, LogError> {
        let base = new.base_offset;
        let segment_end = new.segment_end();
        // Retention, truncation and deletion also take this lock.
        let _writer = self.writer.lock();
        let Some(at) = self.position_of(old).filter(|_| self.check_usable().is_ok()) else {
            self.partition_dir.remove_cleaned(base);
            return Ok(false);
        };

        self.partition_dir.begin_swap(base)?;
        let replaced: Vec<i64> = old.iter().map(|segment| segment.base_offset).collect();
        let fs = self.partition_dir.fs.as_ref();
        let segment = self
            .partition_dir
            .end_swap(base, &replaced)
            .and_then(|()| Segment::indexed(fs, &self.partition_dir.dir, base, segment_end))
            .and_then(|segment| {
                segment.ok_or_else(|| {
                    new.damaged(0, "the indexes do not match the segment".to_owned())
                })
            })
            .map_err(|error| self.poison(&error))?;
        self.segments.write().splice(at..at + old.len(), [Arc::new(segment)]);
        self.disk_usage.set(self.size());
        Ok(true)
    }

    /// Returns the index at which `old` appears consecutively in the segment list.
    fn position_of(&self, old: &[Arc<Segment>]) -> Option<usize> {
        let segments = self.segments.read();
        let first = old.first()?;
        let at = segments.iter().position(|segment| Arc::ptr_eq(segment, first))?;
        let there = segments.get(at..at + old.len())?;
        there.iter().zip(old).all(|(one, other)| Arc::ptr_eq(one, other)).then_some(at)
    }
}

impl PartitionDir {
    fn path(&self, base: i64, kind: FileKind) -> PathBuf {
        file_name::path(&self.dir, base, kind)
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> Result<(), LogError> {
        self.fs.rename(&from, &to).map_err(LogError::io("rename", &from))
    }

    /// Commits the replacement of the old segments by renaming the compacted data file to `.swap`.
    /// After an error, the old segments remain in effect.
    fn begin_swap(&self, base: i64) -> Result<(), LogError> {
        let log = self.path(base, FileKind::Log);
        let swap = with_suffix(&log, SWAP);
        let begun = self.rename(with_suffix(&log, CLEANED), swap.clone()).and_then(|()| {
            // The rename must be durable before the old segments are removed.
            site!("swap.folder", self.sync_dir())
        });
        begun.inspect_err(|_| {
            // A power loss may restore the swap file. That is harmless: it is equivalent to the old
            // segments, and any operation that changes them syncs the folder first.
            let _ = atomic_file::remove_if_exists(self.fs.as_ref(), &swap);
            self.remove_cleaned(base);
        })
    }

    /// Removes the replaced segments and gives the new files their final names.
    fn end_swap(&self, base: i64, replaced: &[i64]) -> Result<(), LogError> {
        self.remove_replaced(base, replaced)?;
        for kind in INDEXES {
            let path = self.path(base, kind);
            self.rename(with_suffix(&path, CLEANED), path)?;
        }
        // A crash must not leave old indexes with the new data file.
        site!("swap_indexes.folder", self.sync_dir())?;
        let log = self.path(base, FileKind::Log);
        // No sync is needed: recovery completes the swap, and any operation that changes the
        // segment syncs the folder first.
        self.rename(with_suffix(&log, SWAP), log)
    }

    /// Removes the replaced segments' files, except the first segment's data file, which the rename
    /// overwrites.
    fn remove_replaced(&self, base: i64, replaced: &[i64]) -> Result<(), LogError> {
        let fs = self.fs.as_ref();
        for kind in INDEXES {
            atomic_file::remove_if_exists(fs, &self.path(base, kind))?;
        }
        for (other, kind) in replaced.iter().flat_map(|base| KINDS.map(|kind| (*base, kind))) {
            if other != base {
                atomic_file::remove_if_exists(fs, &self.path(other, kind))?;
            }
        }
        Ok(())
    }

    /// Removes the files of an abandoned `.cleaned` segment. The next start removes any leftovers.
    pub(super) fn remove_cleaned(&self, base: i64) {
        for kind in INDEXES.into_iter().chain([FileKind::Log]) {
            let path = with_suffix(&self.path(base, kind), CLEANED);
            let _ = atomic_file::remove_if_exists(self.fs.as_ref(), &path);
        }
    }

    /// Finishes the segment replacements that compaction had committed before a crash. Removes the
    /// `.cleaned` files of uncommitted replacements.
    pub(crate) fn end_swaps(&self) -> Result<(), LogError> {
        let entries = self.fs.list(&self.dir).map_err(LogError::io("list", &self.dir))?;
        let names = || entries.iter().map(|entry| entry.name.as_str());
        for name in names().filter(|name| name.ends_with(CLEANED)) {
            atomic_file::remove_if_exists(self.fs.as_ref(), &self.dir.join(name))?;
        }

        let bases = |name: &str| file_name::parse(name).map(|(base, _)| base);
        for base in names().filter_map(|name| name.strip_suffix(SWAP)).filter_map(bases) {
            let end = self.swap_end(base)?;
            tracing::info!(
                partition = self.name(),
                base,
                end,
                "finished an interrupted compaction"
            );
            // The name may exist only in the page cache. It must be durable before the old segments
            // are removed.
            site!("swap_seen.folder", self.sync_dir())?;
            let replaced: Vec<i64> =
                names().filter_map(bases).filter(|other| (base..end).contains(other)).collect();
            self.remove_replaced(base, &replaced)?;
            // A crash must not leave old indexes with the new data file. Recovery rebuilds them.
            site!("swap_found.folder", self.sync_dir())?;
            let log = self.path(base, FileKind::Log);
            self.rename(with_suffix(&log, SWAP), log)?;
        }
        Ok(())
    }

    /// Returns the offset after the last batch of a `.swap` file.
    fn swap_end(&self, base: i64) -> Result<i64, LogError> {
        let path = with_suffix(&self.path(base, FileKind::Log), SWAP);
        let file = self.fs.open(&path, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let len = file.len().map_err(LogError::io("read", &path))?;
        let mut scan = Scan::new(&path, file.as_ref(), Depth::Checksums, 0, len);
        let mut end = base;
        loop {
            match scan.step()? {
                Step::Batch { header, .. } => end = header.next_offset(),
                Step::End => return Ok(end),
                Step::Broken { position, reason } => {
                    return Err(LogError::Damaged { path, position, reason });
                }
            }
        }
    }
}

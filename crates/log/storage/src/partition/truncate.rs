//! Truncation of a partition's files, and the marker that preserves a pending truncation across a
//! process crash.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use super::checkpoint::PartitionDir;
use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::file_name::{self, FileKind};
use crate::disk::fs::OpenMode;
use crate::segment::end::LogPosition;

/// Name prefix of the marker file that records a pending truncation. The file is empty and its name
/// carries the position, so it cannot be partially written.
const TRUNCATION_MARKER: &str = "cut-at";

pub(crate) const KINDS: [FileKind; 6] = [
    FileKind::Log,
    FileKind::OffsetIndex,
    FileKind::TimeIndex,
    FileKind::TransactionIndex,
    FileKind::Snapshot,
    FileKind::Cut,
];

impl PartitionDir {
    /// Removes the files of the segment that begins at `base`.
    pub(crate) fn remove_segment(&self, base: i64) -> Result<(), LogError> {
        for kind in KINDS {
            let path = file_name::path(&self.dir, base, kind);
            atomic_file::remove_if_exists(self.fs.as_ref(), &path)?;
        }
        site!("removed.folder", self.sync_dir())
    }

    /// Removes everything after `at`. `bases` lists the segments' base offsets in ascending order.
    pub(crate) fn truncate_to(&self, bases: &[i64], at: LogPosition) -> Result<(), LogError> {
        self.remove_recovery_point()?;
        // Sync first, so that a power loss cannot restore the recovery point or a previously
        // removed segment after the truncation.
        site!("cut.folder", self.sync_dir())?;
        // Remove the newest segment first and sync each removal, so that a crash leaves no gap.
        for base in bases.iter().rev().filter(|base| **base > at.segment) {
            self.remove_segment(*base)?;
        }
        let path = file_name::path(&self.dir, at.segment, FileKind::Log);
        let file = self.fs.open(&path, OpenMode::Write).map_err(LogError::io("open", &path))?;
        // Recovery syncs the file when it rescans it.
        site!("cut.data", file.set_len(at.position)).map_err(LogError::io("truncate", &path))
    }

    /// Creates a marker file which records that the data after position `at` must be truncated.
    ///
    /// After a failed fsync, the page cache still serves the unwritten data, even to a new process.
    /// Another fsync would succeed without writing it. The marker needs no sync, because a power
    /// loss also clears the page cache.
    pub(super) fn record_pending_truncation(
        &self,
        at: LogPosition,
        epoch: i32,
    ) -> Result<(), LogError> {
        let path = self.dir.join(name(at, epoch));
        self.fs.open(&path, OpenMode::Create).map_err(LogError::io("create", &path))?;
        Ok(())
    }

    /// Returns the position of the pending truncation that was recorded in leader epoch `epoch`, if
    /// any. Truncations of earlier epochs are already complete.
    pub(crate) fn pending_truncation(&self, epoch: i32) -> Result<Option<LogPosition>, LogError> {
        let marker_names = self.marker_names()?;
        let noted =
            marker_names.iter().filter_map(|name| parse(name)).filter(|marker| marker.0 == epoch);
        Ok(noted.map(|(_, mark)| mark).min_by_key(|mark| mark.offset))
    }

    /// Removes the truncation markers. The removal is durable after the folder is synced.
    pub(crate) fn remove_truncation_markers(&self) -> Result<(), LogError> {
        for marker in self.marker_names()? {
            atomic_file::remove_if_exists(self.fs.as_ref(), &self.dir.join(marker))?;
        }
        Ok(())
    }

    fn marker_names(&self) -> Result<Vec<String>, LogError> {
        let entries = self.fs.list(&self.dir).map_err(LogError::io("list", &self.dir))?;
        let names = entries.into_iter().map(|entry| entry.name);
        Ok(names.filter(|name| name.starts_with(TRUNCATION_MARKER)).collect())
    }
}

fn name(at: LogPosition, epoch: i32) -> String {
    format!("{TRUNCATION_MARKER}.{epoch}.{}.{}.{}", at.offset, at.segment, at.position)
}

fn parse(name: &str) -> Option<(i32, LogPosition)> {
    let mut words = name.strip_prefix(TRUNCATION_MARKER)?.strip_prefix('.')?.split('.');
    let epoch = words.next()?.parse().ok()?;
    let offset = words.next()?.parse().ok()?;
    let segment = words.next()?.parse().ok()?;
    let position = words.next()?.parse().ok()?;
    words.next().is_none().then_some((epoch, LogPosition { offset, segment, position }))
}

impl LogPosition {
    /// Returns true if at least one batch of the segment precedes this position.
    pub(super) fn has_preceding_batch(&self) -> bool {
        self.position > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_marker_name_round_trips() {
        let mark = LogPosition { offset: 120, segment: 100, position: 4567 };
        assert_eq!(name(mark, 3), "cut-at.3.120.100.4567");
        assert_eq!(parse(&name(mark, 3)), Some((3, mark)));
        for other in ["cut-at", "cut-at.3", "cut-at.3.120.100", "cut-at.3.120.100.4567.9", "x"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}

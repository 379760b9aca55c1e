//! A partition's compaction progress, stored in two small files next to its segments.
//!
//! `cleaner-checkpoint` stores the offset below which the partition is compacted. It is written
//! after a compaction pass, so it may be out of date.
//!
//! `compaction-point` stores the offset below which compaction may have removed batches. It is
//! written before a pass removes its first batch. Recovery reports a gap above this offset as
//! corruption.

use crate::LogError;
use crate::disk::atomic_file;
use crate::partition::Partition;
use crate::partition::checkpoint::PartitionDir;
use crate::partition::recovery::recovery_point;

use std::sync::atomic::Ordering;

/// Name of the file that stores the offset up to which a partition is compacted.
///
/// Version 0.1.0 used the name `cleaner-offset-checkpoint`. It could advance that checkpoint past a
/// tombstone without removing the key's older values. The old file is therefore ignored, so that
/// the next pass removes those values before the tombstone expires.
const CLEANED_TO: &str = "cleaner-checkpoint";
const POINT: &str = "compaction-point";

impl PartitionDir {
    /// Returns the offset below which compaction may have removed batches, or 0 if the partition
    /// was never compacted.
    pub(crate) fn read_compaction_point(&self) -> Result<i64, LogError> {
        let content = atomic_file::read(self.fs.as_ref(), &self.dir.join(POINT))?;
        Ok(content.and_then(|content| recovery_point::parse(&content)).unwrap_or(0))
    }

    /// Durably records that compaction may remove batches below `offset`. The stored offset is
    /// never lowered.
    pub(crate) fn raise_compaction_point(&self, offset: i64) -> Result<(), LogError> {
        // Write even an unchanged value: if an earlier fsync failed, the value just read may not be
        // durable.
        let text = recovery_point::to_text(self.read_compaction_point()?.max(offset));
        atomic_file::replace(self.fs.as_ref(), &self.dir.join(POINT), text.as_bytes())
    }

    /// Writes the cleaner checkpoint in Kafka's offset checkpoint format. It is durable after the
    /// folder is synced.
    pub(super) fn put_cleaned_to(&self, offset: i64) -> Result<(), LogError> {
        self.put_offset(CLEANED_TO, offset)
    }

    /// Lowers the offsets in the `compaction-point` and `cleaner-checkpoint` files to `log_end` if
    /// they exceed it, because records appended from there on are not compacted.
    ///
    /// Returns the offset up to which the partition is compacted, if known. The changes are durable
    /// after the folder is synced.
    pub(crate) fn clamp_compaction_offsets(&self, log_end: i64) -> Result<Option<i64>, LogError> {
        if self.read_compaction_point()? > log_end {
            let text = recovery_point::to_text(log_end);
            atomic_file::put(self.fs.as_ref(), &self.dir.join(POINT), text.as_bytes())?;
        }
        let cleaned_to = match self.read_offset(CLEANED_TO) {
            // Without a checkpoint, compaction starts again from the log start.
            Err(LogError::Damaged { .. }) => None,
            other => other?,
        };
        if cleaned_to.is_some_and(|offset| offset > log_end) {
            self.put_cleaned_to(log_end)?;
        }
        Ok(cleaned_to.map(|offset| offset.min(log_end)))
    }
}

impl Partition {
    /// Returns the offset up to which the partition is compacted, if known.
    pub(crate) fn cleaned_to(&self) -> Option<i64> {
        Some(self.cleaned_to.load(Ordering::Relaxed)).filter(|offset| *offset >= 0)
    }

    pub(crate) fn set_cleaned_to(&self, offset: Option<i64>) {
        self.cleaned_to.store(offset.unwrap_or(-1), Ordering::Relaxed);
    }
}

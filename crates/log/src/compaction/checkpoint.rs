//! How far a partition was compacted, in two small files beside its segments.
//!
//! `cleaner-checkpoint`: every key below this offset is compacted. It is written after a pass and may lag.
//! `compaction-point`: batches below this offset may be missing. It is written before a pass removes the
//! first batch, and recovery treats a gap above it as damage.

use crate::LogError;
use crate::disk::atomic_file;
use crate::partition::Partition;
use crate::partition::checkpoint::Place;
use crate::partition::recovery::recovery_point;

use std::sync::atomic::Ordering;

/// Release 46d8793 wrote `cleaner-offset-checkpoint`, and could move it past a tombstone without removing
/// the key's older values. That file is ignored, so that the next pass removes them before the tombstone expires.
const CLEANED_TO: &str = "cleaner-checkpoint";
const POINT: &str = "compaction-point";

impl Place {
    /// The offset below which batches may be missing; 0 where nothing was compacted.
    pub(crate) fn read_compaction_point(&self) -> Result<i64, LogError> {
        let content = atomic_file::read(self.fs.as_ref(), &self.dir.join(POINT))?;
        Ok(content.and_then(|content| recovery_point::parse(&content)).unwrap_or(0))
    }

    /// Raises it; safe on disk when this returns.
    pub(crate) fn raise_compaction_point(&self, offset: i64) -> Result<(), LogError> {
        // Written also where it is as high: what is read may not be safe yet, if a sync of it has failed.
        let text = recovery_point::to_text(self.read_compaction_point()?.max(offset));
        atomic_file::replace(self.fs.as_ref(), &self.dir.join(POINT), text.as_bytes())
    }

    /// Kafka's offset checkpoint, with this partition alone. It is safe once the folder was synced.
    pub(super) fn put_cleaned_to(&self, offset: i64) -> Result<(), LogError> {
        self.put_offset(CLEANED_TO, offset)
    }

    /// What was noted, once the log is known to end at `log_end`: neither may lie above it, since what is
    /// appended there was never compacted. Changes are safe once the folder was synced.
    pub(crate) fn settle_cleaned(&self, log_end: i64) -> Result<Option<i64>, LogError> {
        if self.read_compaction_point()? > log_end {
            let text = recovery_point::to_text(log_end);
            atomic_file::put(self.fs.as_ref(), &self.dir.join(POINT), text.as_bytes())?;
        }
        let cleaned_to = match self.read_offset(CLEANED_TO) {
            // Without it everything is gone through again.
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
    /// How far it was compacted, as far as that is known.
    pub(crate) fn cleaned_to(&self) -> Option<i64> {
        Some(self.cleaned_to.load(Ordering::Relaxed)).filter(|offset| *offset >= 0)
    }

    pub(crate) fn set_cleaned_to(&self, offset: Option<i64>) {
        self.cleaned_to.store(offset.unwrap_or(-1), Ordering::Relaxed);
    }
}

//! Rolling: closing the active segment and starting the next.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::LogError;
use crate::partition::{Partition, Writer, end_of};
use crate::producer::state_manager::ProducerStateManager;
use crate::segment::Segment;
use crate::segment::end::SegmentEnd;
use crate::segment::{offset_index, time_index};
use crate::topic::config::{Roll, TopicConfig};

impl Partition {
    /// Closes the active segment and starts a new one. Does nothing if the segment is empty. Blocks
    /// on disk I/O.
    ///
    /// # Errors
    /// An I/O error. On [`LogError::NoSpace`], the active segment stays in use.
    pub fn roll(&self) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        self.check_usable()?;
        self.roll_locked(&mut writer)
    }

    /// Rolls the segment if it is too old, or too full for an append of `bytes`.
    pub(crate) fn roll_if_due(
        &self,
        writer: &mut Writer,
        bytes: u64,
        config: &TopicConfig,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let active = self.active()?;
        let stats = ActiveSegmentStats {
            segment_end: active.segment_end(),
            base_offset: active.base_offset,
            entries: active.state().entries(),
            age_ms: writer.active_since_ms.map(|since| now_ms.saturating_sub(since)),
            jitter: self.jitter(active.base_offset),
        };
        let mut roll = config.roll;
        // Housekeeping would otherwise retry an oversized segment on a full disk ten times a second.
        if bytes > 0 {
            roll.bytes = roll.bytes.min(self.disk_usage.space.max_segment_bytes());
        }
        if stats.is_due(bytes, &roll) {
            self.roll_locked(writer)?;
        }
        Ok(())
    }

    /// Returns a hash of the partition name and `base_offset`, used to vary the time at which each
    /// segment rolls. The value is the same after a restart.
    fn jitter(&self, base_offset: i64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.partition_dir.name(), base_offset).hash(&mut hasher);
        hasher.finish()
    }

    pub(crate) fn roll_locked(&self, writer: &mut Writer) -> Result<(), LogError> {
        let active = self.active()?;
        let base = active.segment_end().next_offset;
        if base == active.base_offset {
            return Ok(());
        }
        // Allocate what closing needs first, so that a full disk does not poison the partition.
        active.reserve(0, 0)?;
        active.transactions.create_if_missing(self.partition_dir.fs.as_ref())?;
        let _sync = self.sync.lock();
        self.check_usable()?;
        // Recovery relies on a segment being fully synced before the next one is created.
        active.finish(self.partition_dir.fs.as_ref()).inspect_err(|error| {
            self.poison(error);
        })?;
        self.begin_segment(writer, base)
    }

    /// Creates a segment at the log end offset `base` and makes it active. All earlier records must
    /// be synced.
    fn begin_segment(&self, writer: &mut Writer, base: i64) -> Result<(), LogError> {
        let segment = self.make_segment(&writer.producers, base).inspect_err(|_| {
            // A leftover segment would overlap later appends to the current one.
            if let Err(error) = self.partition_dir.remove_segment(base) {
                self.poison(&error);
            }
        })?;
        writer.active_since_ms = None;
        let mut segments = self.segments.write();
        segments.push(Arc::new(segment));
        let end = end_of(&segments);
        self.change(|positions| {
            positions.synced = end;
            positions.log_end = end;
        });
        Ok(())
    }

    pub(super) fn make_segment(
        &self,
        producers: &ProducerStateManager,
        base: i64,
    ) -> Result<Segment, LogError> {
        self.partition_dir.put_snapshot(producers, base)?;
        let segment =
            Segment::create(self.partition_dir.fs.as_ref(), &self.partition_dir.dir, base)?;
        site!("segment_made.folder", self.partition_dir.sync_dir())?;
        Ok(segment)
    }

    /// Writes the producer snapshot for a clean shutdown. Returns the log end offset.
    pub(crate) fn write_snapshot(&self, producers: &ProducerStateManager) -> Result<i64, LogError> {
        let log_end = self.positions().log_end.offset;
        self.partition_dir.put_snapshot(producers, log_end)?;
        site!("closed.folder", self.partition_dir.sync_dir())?;
        Ok(log_end)
    }
}

/// The size and age of the active segment, for the roll decision.
#[derive(Clone, Copy, Debug)]
struct ActiveSegmentStats {
    segment_end: SegmentEnd,
    base_offset: i64,
    /// Entry counts of the offset index and the time index.
    entries: (u64, u64),
    /// Milliseconds since the first append. `None` while the segment is empty.
    age_ms: Option<i64>,
    jitter: u64,
}

impl ActiveSegmentStats {
    /// Returns true if the segment must roll before `bytes` more bytes are appended.
    fn is_due(&self, bytes: u64, roll: &Roll) -> bool {
        // Indexes store 31-bit offsets relative to the base. Rolling at half that range leaves
        // ample room for one append.
        let offsets_full =
            self.segment_end.next_offset - self.base_offset > i64::from(i32::MAX / 2);
        let full =
            self.segment_end.size + bytes > roll.bytes || offsets_full || self.has_full_index(roll);
        self.segment_end.size > 0 && (full || self.is_old(roll))
    }

    /// Returns true if the offset index or the time index is full. As in Kafka, the time index
    /// keeps one entry free, to be written when the segment is closed.
    fn has_full_index(&self, roll: &Roll) -> bool {
        let (offsets, times) = self.entries;
        offsets >= roll.index_bytes / offset_index::ENTRY as u64
            || times + 1 >= roll.index_bytes / time_index::ENTRY as u64
    }

    fn is_old(&self, roll: &Roll) -> bool {
        let early = match u64::try_from(roll.jitter_ms.min(roll.ms)) {
            Ok(most @ 1..) => i64::try_from(self.jitter % most).unwrap_or(0),
            _ => 0,
        };
        self.age_ms.is_some_and(|age| age >= roll.ms - early)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLL: Roll = Roll { bytes: 1000, ms: 60, jitter_ms: 0, index_bytes: 24 };

    fn stats(size: u64, age_ms: Option<i64>) -> ActiveSegmentStats {
        let segment_end = SegmentEnd { size, ..SegmentEnd::new(0) };
        ActiveSegmentStats { segment_end, base_offset: 0, entries: (0, 0), age_ms, jitter: 7 }
    }

    #[test]
    fn segment_rolls_by_size_and_by_age() {
        assert!(!stats(900, Some(59)).is_due(100, &ROLL));
        assert!(stats(901, Some(0)).is_due(100, &ROLL));
        assert!(stats(1, Some(60)).is_due(1, &ROLL));
        assert!(!stats(0, None).is_due(5000, &ROLL), "an empty one takes any batch");
    }

    #[test]
    fn segment_rolls_when_an_index_is_full() {
        let with = |entries| ActiveSegmentStats { entries, ..stats(1, Some(0)) };
        assert!(!with((2, 0)).is_due(1, &ROLL));
        assert!(with((3, 0)).is_due(1, &ROLL), "three offsets of 8 bytes");
        assert!(with((0, 1)).is_due(1, &ROLL), "two times of 12 bytes, one of them for the end");
        assert!(!ActiveSegmentStats { entries: (3, 1), ..stats(0, None) }.is_due(1, &ROLL));
    }

    #[test]
    fn segment_rolls_before_relative_offsets_overflow() {
        let mut stats = stats(1, Some(0));
        stats.segment_end.next_offset = i64::from(i32::MAX / 2);
        assert!(!stats.is_due(1, &ROLL));
        stats.segment_end.next_offset += 1;
        assert!(stats.is_due(1, &ROLL));
    }

    #[test]
    fn jitter_rolls_a_segment_early_by_less_than_its_limit() {
        let roll = Roll { jitter_ms: 10, ..ROLL };
        assert!(!stats(1, Some(52)).is_due(1, &roll));
        assert!(stats(1, Some(53)).is_due(1, &roll), "7 of 10 before 60");
        let wide = Roll { jitter_ms: i64::MAX, ..ROLL };
        assert!(stats(1, Some(53)).is_due(1, &wide), "no more than the time itself");
    }
}

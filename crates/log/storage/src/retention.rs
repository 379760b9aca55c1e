//! Retention by time and size, and DeleteRecords: the log start offset advances, then whole
//! segments are deleted.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::disk::reserve::Purpose;
use crate::partition::Partition;
use crate::segment::Segment;
use crate::wall_clock::now_ms;
use crate::{LogError, TopicConfig};

/// The size and age of a segment, for retention decisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SegmentStats {
    size: u64,
    /// Maximum timestamp in milliseconds, or -1 if no record has one.
    greatest: i64,
}

/// Selects which expired segments are protected from deletion during a retention run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RetentionExemption {
    /// Keep segments that a retention hold protects, and segments that are not yet archived. This
    /// is the normal case.
    HeldAndUnarchived,
    /// Keep only the segments that a retention hold protects, and delete unarchived ones. Used when
    /// the log is full and the archive is failing.
    Held,
    /// Keep only the segments that are not yet archived, and ignore retention holds. Used when the
    /// log is full.
    Unarchived,
    /// Delete every expired segment, even if it is unarchived or under a retention hold. Used when
    /// the log is full and the archive is failing.
    Nothing,
}

impl Partition {
    /// Lets the records from offset `from` on outlive the retention time. `None` ends the extension.
    ///
    /// Unlike a hold, the extension is not stored, and it limits neither the retention size nor
    /// DeleteRecords. It has no effect while the log is nearly full.
    pub fn extend_retention(&self, from: Option<i64>) {
        self.extended_from.store(from.unwrap_or(i64::MAX), Ordering::Relaxed);
    }

    /// Exempts the records from offset `from` on from the retention time and size, also in a full log
    /// (rule R20). `None` ends the exemption. It is not stored, and does not limit DeleteRecords.
    pub fn spare(&self, from: Option<i64>) {
        self.spared_from.store(from.unwrap_or(i64::MAX), Ordering::Relaxed);
    }

    fn spared(&self) -> Option<i64> {
        Some(self.spared_from.load(Ordering::Relaxed)).filter(|from| *from != i64::MAX)
    }

    /// Returns the first offset that outlives the retention time at present.
    fn extension(&self) -> Option<i64> {
        let from = self.extended_from.load(Ordering::Relaxed);
        (from != i64::MAX && !self.disk_usage.space.is_under_pressure()).then_some(from)
    }

    /// Deletes the segments that exceed the topic's retention time or size, and returns their
    /// number. Blocks on disk I/O.
    ///
    /// If all records have expired, the active segment is closed and deleted too, as in Kafka. Does
    /// nothing for a topic whose `cleanup.policy` is only `compact`.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn retain(
        &self,
        exemption: RetentionExemption,
        now_ms: i64,
    ) -> Result<usize, LogError> {
        let config = self.config();
        if !config.cleanup.delete {
            return Ok(0);
        }

        let mut writer = self.writer.lock();
        self.check_usable()?;
        let mut segments = self.segments.read().clone();
        if self.are_all_deletable(&segments, &config, now_ms) {
            self.roll_locked(&mut writer)?;
            segments = self.segments.read().clone();
        }

        let expired = self.count_deletable(&segments, exemption, &config, now_ms);
        let Some(next) = segments.get(expired).filter(|_| expired > 0) else { return Ok(0) };
        // Segments can remain below the log start if their removal failed. The log start must not
        // move back.
        self.raise_log_start(next.base_offset.max(self.positions().log_start))?;
        drop(writer);
        Ok(expired)
    }

    /// Returns true if retention may delete every segment, including the active one. The caller
    /// then closes the active segment.
    ///
    /// Returns false if any record is under a retention hold or is not yet visible to
    /// `read_committed` readers. A full log therefore breaks a hold only in closed segments.
    fn are_all_deletable(
        &self,
        segments: &[Arc<Segment>],
        config: &TopicConfig,
        now_ms: i64,
    ) -> bool {
        let positions = self.positions();
        let held = crate::topic::hold::held_from(config, now_ms, self.partition_dir.index);
        let bounds = [held, self.extension(), self.spared()];
        let is_held = bounds.into_iter().flatten().any(|it| it < positions.log_end.offset);
        if is_held || positions.stable.offset < positions.log_end.offset {
            return false;
        }
        // `expired` never counts the last segment, so add an empty one after the active segment.
        let nothing = SegmentStats { size: 0, greatest: -1 };
        let stats = segments.iter().map(|segment| SegmentStats::of(segment));
        let stats: Vec<SegmentStats> = stats.chain([nothing]).collect();
        expired(&stats, config, now_ms) == segments.len()
    }

    /// Returns the number of segments to delete, counted from the oldest.
    ///
    /// Closed segments are synced, so they are below the high watermark. As in Kafka, an open
    /// transaction does not protect them.
    fn count_deletable(
        &self,
        segments: &[Arc<Segment>],
        exemption: RetentionExemption,
        config: &TopicConfig,
        now_ms: i64,
    ) -> usize {
        let stats: Vec<SegmentStats> =
            segments.iter().map(|segment| SegmentStats::of(segment)).collect();
        let mut expired = expired(&stats, config, now_ms);
        if let Some(from) = self.extension() {
            // The extension overrides the retention time, but not the retention size.
            let before = segments.iter().skip(1).take_while(|next| next.base_offset <= from);
            expired = expired.min(before.count().max(oversized(&stats, config)));
        }

        let held = || crate::topic::hold::held_from(config, now_ms, self.partition_dir.index);
        let bounds = match exemption {
            RetentionExemption::HeldAndUnarchived => [held(), self.archive_bound(config)],
            RetentionExemption::Held => [held(), None],
            RetentionExemption::Unarchived => [None, self.archive_bound(config)],
            RetentionExemption::Nothing => [None; 2],
        };
        let bound = bounds.into_iter().flatten().chain(self.spared()).min();
        let Some(bound) = bound else { return expired };
        // A segment ends where the next one begins.
        let ends = segments.iter().skip(1).take(expired);
        ends.take_while(|next| next.base_offset <= bound).count()
    }

    /// Returns the bytes that retention could free if retention holds were ignored. `exemption` selects
    /// whether unarchived segments would still be kept.
    pub(crate) fn kept_by_holds(&self, exemption: RetentionExemption, now_ms: i64) -> u64 {
        let config = self.config();
        if !config.cleanup.delete || config.holds.is_empty() || self.check_usable().is_err() {
            return 0;
        }
        let segments = self.segments.read().clone();
        let count_deletable =
            |exemption| self.count_deletable(&segments, exemption, &config, now_ms);
        let with_holds = match exemption {
            RetentionExemption::Unarchived => RetentionExemption::HeldAndUnarchived,
            _ => RetentionExemption::Held,
        };
        let held_segments = segments
            .get(count_deletable(with_holds)..count_deletable(exemption))
            .unwrap_or_default();
        held_segments.iter().map(|segment| segment.segment_end().size).sum()
    }

    /// Deletes the records below offset `before`, as a DeleteRecords request does. A value of -1
    /// means the high watermark. Returns the new log start offset. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] above the high watermark, [`LogError::Held`] if a hold covers
    /// the records, or [`LogError::ArchiveWaits`] if they cannot be archived.
    pub fn delete_records(&self, before: i64) -> Result<i64, LogError> {
        self.archive_first(before)?;
        self.finish_deletion(before)
    }

    /// Takes the writer lock and deletes the records below `before`.
    fn finish_deletion(&self, before: i64) -> Result<i64, LogError> {
        let _writer = self.writer.lock();
        self.check_usable()?;
        let positions = self.positions();
        let log_start = positions.log_start;
        let high_watermark = positions.high_watermark.offset;
        let offset = if before == -1 { high_watermark } else { before };
        if offset < 0 || offset > high_watermark {
            return Err(LogError::OffsetOutOfRange { offset, log_start, log_end: high_watermark });
        }
        if offset > log_start {
            self.check_held(offset)?;
            // Since `archive_first`, the high watermark may have advanced or a segment closed.
            self.archive_below(offset)?;
            self.retry_with_reserve(Purpose::Cleanup, || self.raise_log_start(offset))?;
        }
        Ok(offset.max(log_start))
    }

    /// Archives the segments that a deletion below `before` would remove. Runs before the writer
    /// lock is taken, so that appends continue during the copy.
    fn archive_first(&self, before: i64) -> Result<(), LogError> {
        self.check_usable()?;
        let positions = self.positions();
        let offset = if before == -1 { positions.high_watermark.offset } else { before };
        if offset <= positions.log_start || offset > positions.high_watermark.offset {
            return Ok(());
        }
        self.check_held(offset)?;
        self.archive_below(offset)
    }

    /// Rejects the deletion of the records below `offset` if a hold covers any of them.
    pub(crate) fn check_held(&self, offset: i64) -> Result<(), LogError> {
        let config = self.config();
        match crate::topic::hold::lowest_active_hold(&config, now_ms(), self.partition_dir.index) {
            Some((hold, from)) if from < offset => Err(LogError::Held {
                partition: self.partition_dir.name(),
                hold: hold.name.clone(),
                from,
            }),
            _ => Ok(()),
        }
    }

    /// Advances the log start offset to `offset` and deletes the segments below it.
    ///
    /// The caller must hold the writer lock. The new log start must not exceed the synced offset.
    /// It is made durable before any segment is deleted, so that a crash leaves no gap at the start
    /// of the log.
    fn raise_log_start(&self, offset: i64) -> Result<(), LogError> {
        if offset > self.positions().synced.offset {
            self.flush()?;
        }

        self.partition_dir.put_log_start(offset)?;
        // Recovery after a process crash would see the new file, even if the folder sync below
        // fails.
        self.change(|positions| positions.log_start = offset);
        let mut epochs = self.epochs.read().clone();
        epochs.truncate_from_start(offset);
        self.partition_dir.put_epochs(&epochs)?;
        site!("log_start.folder", self.partition_dir.sync_dir())?;
        *self.epochs.write() = epochs;
        let gone = self.drop_segments_below(offset);
        self.disk_usage.set(self.size());
        // If a removal fails, recovery removes the remaining files when the partition next opens.
        for segment in &gone {
            self.partition_dir.remove_segment(segment.base_offset)?;
        }
        Ok(())
    }

    fn drop_segments_below(&self, offset: i64) -> Vec<Arc<Segment>> {
        let mut segments = self.segments.write();
        // A segment ends where the next one begins; the active one always stays.
        let gone = segments.iter().skip(1).take_while(|next| next.base_offset <= offset).count();
        segments.drain(..gone).collect()
    }
}

/// Runs retention on `partitions` and returns the number of deleted segments.
pub(crate) fn apply_retention(
    partitions: &[Arc<Partition>],
    exemption: RetentionExemption,
    now_ms: i64,
) -> usize {
    let retain = |partition: &Arc<Partition>| match partition
        .retry_with_reserve(Purpose::Cleanup, || partition.retain(exemption, now_ms))
    {
        Ok(count) => count,
        Err(error) => {
            tracing::warn!(partition = partition.partition_dir.name(), %error, "retention failed");
            0
        }
    };
    partitions.iter().map(retain).sum()
}

impl SegmentStats {
    fn of(segment: &Segment) -> Self {
        let segment_end = segment.segment_end();
        Self { size: segment_end.size, greatest: segment_end.greatest.timestamp }
    }
}

/// Returns how many segments, counted from the oldest, exceed the retention time or size. The last
/// element of `segments` is the active segment and is never counted.
fn expired(segments: &[SegmentStats], config: &TopicConfig, now_ms: i64) -> usize {
    let closed = segments.get(..segments.len().saturating_sub(1)).unwrap_or_default();
    let by_time = config.retention_ms.map_or(0, |age| by_time(closed, now_ms.saturating_sub(age)));
    by_time.max(oversized(segments, config))
}

/// Returns how many segments, counted from the oldest, exceed the retention size.
fn oversized(segments: &[SegmentStats], config: &TopicConfig) -> usize {
    let closed = segments.get(..segments.len().saturating_sub(1)).unwrap_or_default();
    let total = segments.iter().map(|segment| segment.size).sum();
    config.retention_bytes.map_or(0, |most| by_size(closed, total, most))
}

/// Counts the segments at the start of `closed` whose records are all older than the timestamp
/// `oldest`. A segment without timestamps expires together with the next segment that has them.
fn by_time(closed: &[SegmentStats], oldest: i64) -> usize {
    let is_expired = |segment: &SegmentStats| segment.greatest < oldest;
    let run = closed.iter().take_while(|segment| is_expired(segment)).count();
    let timed =
        closed.get(..run).unwrap_or_default().iter().rposition(|segment| segment.greatest >= 0);
    timed.map_or(0, |last| last + 1)
}

/// Counts the leading segments that can be deleted while at least `most` bytes remain.
fn by_size(closed: &[SegmentStats], total: u64, most: u64) -> usize {
    let mut excess = total.saturating_sub(most);
    let fits = |segment: &&SegmentStats| {
        let is_deleted = segment.size <= excess;
        excess = excess.saturating_sub(segment.size);
        is_deleted
    };
    closed.iter().take_while(fits).count()
}

#[cfg(test)]
mod tests {
    use highwater_protocol::records::{BatchBuilder, Compression};

    use super::*;
    use crate::{AppendOptions, ArchiveConfig, Log, LogConfig, RealFileSystem};

    fn segments(kept: &[(u64, i64)]) -> Vec<SegmentStats> {
        kept.iter().map(|&(size, greatest)| SegmentStats { size, greatest }).collect()
    }

    fn config(retention_ms: Option<i64>, retention_bytes: Option<u64>) -> TopicConfig {
        let mut config = TopicConfig::default();
        (config.retention_ms, config.retention_bytes) = (retention_ms, retention_bytes);
        config
    }

    #[test]
    fn time_retention_stops_at_the_first_unexpired_segment() {
        let all = segments(&[(1, 10), (1, 900), (1, 20), (1, 30)]);
        assert_eq!(expired(&all, &config(Some(100), None), 1000), 1);
        assert_eq!(expired(&all, &config(Some(100), None), 2000), 3, "the active one stays");
        assert_eq!(expired(&all, &config(None, None), i64::MAX), 0);
    }

    #[test]
    fn segment_without_timestamps_expires_with_its_successor() {
        let all = segments(&[(1, -1), (1, 10), (1, -1), (1, 950), (1, 0)]);
        assert_eq!(expired(&all, &config(Some(100), None), 1000), 2);
        assert_eq!(expired(&segments(&[(1, -1), (1, 5)]), &config(Some(1), None), 1000), 0);
    }

    #[test]
    fn size_retention_keeps_at_least_the_limit() {
        let all = segments(&[(100, 1), (100, 1), (100, 1), (50, 1)]);
        for (most, gone) in [(350, 0), (250, 1), (251, 0), (150, 2), (0, 3)] {
            assert_eq!(expired(&all, &config(None, Some(most)), 0), gone, "keep {most}");
        }
    }

    #[test]
    fn segment_that_closes_during_a_deletion_is_archived() {
        let dir = tempfile::tempdir().unwrap();
        let archive = tempfile::tempdir().unwrap();
        let log_config = LogConfig {
            archive: Some(ArchiveConfig { dir: archive.path().to_owned(), by_default: true }),
            flush_threads: 0,
            housekeeping: None,
            ..LogConfig::default()
        };
        let log = Log::open(Arc::new(RealFileSystem), dir.path(), log_config).unwrap();
        log.create_topic("t", 1, TopicConfig::default()).unwrap();
        let partition = log.partition("t", 0).unwrap();
        partition.archive_first(-1).unwrap();

        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(1, Some(b"key"), Some(b"value"), &[]);
        partition.append(batch.build().unwrap(), AppendOptions::client(1)).unwrap();
        partition.roll().unwrap();

        assert_eq!(partition.finish_deletion(-1).unwrap(), 1);
        assert_eq!(partition.archive_bound(&partition.config()), Some(1));
    }
}

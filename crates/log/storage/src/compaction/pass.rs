//! One compaction pass over a partition. It builds an offset map from the uncompacted records, then
//! rewrites groups of closed segments without the superseded records.

use std::ops::Range;
use std::sync::Arc;

use highwater_protocol::records::{Batch, DECOMPRESSED_MAX};

use super::batch_filter::{BatchFilter, FilteredBatch};
use super::cleanable::{Bounds, Cleanable, ClosedSegment};
use super::cleaned_transactions::CleanedTransactions;
use super::offset_map::OffsetMap;
use super::throttle::Throttle;
use crate::background::Stop;
use crate::partition::Partition;
use crate::segment::batch_reader::BatchReader;
use crate::segment::transaction_index::Entry;
use crate::segment::{Segment, Stamped};
use crate::topic::config::{Roll, TopicConfig};
use crate::topic::hold;
use crate::wall_clock::now_ms;
use crate::{EndMarker, LogError};

/// The current time for a compaction pass, and the limits on its memory and I/O.
#[derive(Debug)]
pub(crate) struct PassLimits {
    pub(crate) now_ms: i64,
    /// Memory limit of the offset map, in bytes.
    pub(crate) buffer_bytes: usize,
    pub(crate) throttle: Throttle,
}

/// Statistics of a compaction pass.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct PassStats {
    pub(crate) bytes_read: u64,
    pub(crate) bytes_written: u64,
    pub(crate) records_removed: u64,
    /// False if the pass was abandoned because the partition was truncated or the log is closing.
    pub(crate) is_complete: bool,
}

/// The compacted segment that will replace a group of segments. Its files still have temporary
/// names.
#[derive(Debug)]
pub(crate) struct Rewritten {
    pub(crate) segment: Segment,
    is_changed: bool,
}

impl Partition {
    /// Compacts all records now, so that no file keeps a value that was replaced or deleted. Meant
    /// for a small compacted topic. Blocks on disk I/O.
    ///
    /// # Errors
    /// An I/O error or [`LogError::Damaged`].
    pub fn compact(&self) -> Result<(), LogError> {
        /// Room for the map of more than a million keys.
        const BUFFER_BYTES: usize = 32 << 20;

        self.roll()?;
        let now_ms = now_ms();
        if let Some(cleanable) = self.cleanable(now_ms)?.filter(|it| it.dirty_bytes > 0) {
            let throttle = Throttle::new(None, Stop::default());
            self.clean(&cleanable, &PassLimits { now_ms, buffer_bytes: BUFFER_BYTES, throttle })?;
        }
        Ok(())
    }

    /// Returns the range that can be compacted now, or `None` if the topic is not compacted. Blocks
    /// on disk I/O.
    pub(crate) fn cleanable(&self, now_ms: i64) -> Result<Option<Cleanable>, LogError> {
        let config = self.config();
        if !config.cleanup.compact {
            return Ok(None);
        }

        self.check_usable()?;
        let (segments, positions) = {
            let segments = self.segments.read();
            (segments.clone(), self.positions())
        };
        let bounds = Bounds {
            log_start: positions.log_start,
            log_end: positions.log_end.offset,
            stable: self.first_uncleanable_offset(positions.stable.offset, &config, now_ms),
            cleaned_to: self.cleaned_to(),
        };
        let closed: Vec<ClosedSegment> = segments
            .windows(2)
            .map(|pair| ClosedSegment::of(pair, &config))
            .collect::<Result<_, _>>()?;
        Ok(Some(Cleanable::of(&closed, &bounds, &config.compaction, now_ms)))
    }

    /// Returns the first offset that compaction must not touch, because of an open transaction or a
    /// retention hold (rule L7).
    fn first_uncleanable_offset(&self, stable: i64, config: &TopicConfig, now_ms: i64) -> i64 {
        let held = hold::held_from(config, now_ms, self.partition_dir.index);
        held.map_or(stable, |from| from.min(stable))
    }

    /// Compacts the cleanable range. Blocks on disk I/O, but delays appends only while segments are
    /// swapped.
    ///
    /// # Errors
    /// An I/O error or [`LogError::Damaged`]. The partition keeps its old segments or reopens
    /// itself.
    pub(crate) fn clean(
        &self,
        cleanable: &Cleanable,
        limits: &PassLimits,
    ) -> Result<PassStats, LogError> {
        // Serializes passes. Topic deletion also waits for this lock.
        let _cleaning = self.cleaning.lock();
        let epoch = self.positions().leader_epoch;
        let mut stats = PassStats::default();
        let done = self.clean_segments(cleanable, limits, epoch, &mut stats);
        match done {
            Ok(is_complete) => stats.is_complete = is_complete,
            // The partition was truncated, deleted or closed, which removed files during the pass.
            Err(_) if self.check_usable().is_err() || self.positions().leader_epoch != epoch => {}
            Err(error) => return Err(error),
        }
        Ok(stats)
    }

    /// Rewrites the segments of the cleanable range. Returns false if the pass was abandoned.
    fn clean_segments(
        &self,
        cleanable: &Cleanable,
        limits: &PassLimits,
        epoch: i32,
        stats: &mut PassStats,
    ) -> Result<bool, LogError> {
        self.check_usable()?;
        let config = self.config();
        let all = self.segments.read().clone();
        let aborted = aborted(&all)?;
        let covered =
            all.iter().filter(|segment| segment.segment_end().next_offset <= cleanable.end);
        let mut covered: Vec<Arc<Segment>> = covered.cloned().collect();
        // The last segment is the active one, which is never compacted.
        if covered.len() == all.len() {
            covered.pop();
        }

        let Some(map) = self.map(&covered, cleanable, &aborted, limits)? else { return Ok(false) };
        // If the map became full, compact only the segments that it reaches.
        covered.retain(|segment| segment.base_offset < map.end());
        let Some(last) = covered.last() else { return Ok(true) };
        // Do this before removing any batch: recovery treats a gap above the compaction point as
        // damage.
        self.partition_dir.raise_compaction_point(last.segment_end().next_offset)?;

        let retention = config.compaction.delete_retention_ms;
        let mut filter = BatchFilter::new(&map, &aborted, limits.now_ms, retention);
        for group in groups(&covered, &config.roll) {
            let group = covered.get(group).unwrap_or_default();
            filter.set_producers(self.writer.lock().producers.snapshot_entries());
            let Some(rewritten) = self.rewrite(group, &mut filter, limits, stats)? else {
                return Ok(false);
            };
            if !rewritten.is_changed {
                self.partition_dir.remove_cleaned(rewritten.segment.base_offset);
            } else if !self.swap(group, &rewritten.segment)? {
                return Ok(false);
            }
        }
        self.save_checkpoint(map.end(), epoch)
    }

    /// Builds the map from each key to its newest offset, reading the uncompacted records until the
    /// map is full. Returns `None` if compaction must stop.
    fn map(
        &self,
        segments: &[Arc<Segment>],
        cleanable: &Cleanable,
        aborted: &[Entry],
        limits: &PassLimits,
    ) -> Result<Option<OffsetMap>, LogError> {
        let start = cleanable.first_dirty;
        let records = (cleanable.end - start).unsigned_abs();
        let mut map = OffsetMap::new(limits.buffer_bytes, records, start);
        let mut transactions = CleanedTransactions::new(aborted);
        for segment in segments.iter().filter(|segment| segment.segment_end().next_offset > start) {
            let from =
                segment.find(start)?.map_or(segment.segment_end().size, |(_, position)| position);
            let mut reader = BatchReader::new(segment, from);
            while let Some(batch) = reader.next()? {
                if !self.throttle_and_check(limits, batch.bytes.len()) {
                    return Ok(None);
                }
                if !add_keys(&batch, start, &mut map, &mut transactions)
                    .map_err(|error| segment.damaged(0, error))?
                {
                    return Ok(Some(map));
                }
            }
            map.advance_end(segment.segment_end().next_offset);
        }
        Ok(Some(map))
    }

    /// Writes the retained batches of a group into a new segment. Returns `None` if the pass must
    /// stop.
    fn rewrite(
        &self,
        group: &[Arc<Segment>],
        filter: &mut BatchFilter<'_>,
        limits: &PassLimits,
        stats: &mut PassStats,
    ) -> Result<Option<Rewritten>, LogError> {
        let Some(first) = group.first() else { return Ok(None) };
        let base = first.base_offset;
        let fs = self.partition_dir.fs.as_ref();
        let dir = &self.partition_dir.dir;
        let segment = Segment::create_cleaned(fs, dir, base)?;
        let written = self.write_kept(group, &segment, filter, limits, stats).and_then(|changed| {
            segment.transactions.rewrite(fs, &filter.take_entries())?;
            segment.finish(fs)?;
            Ok(changed)
        });
        match written {
            Ok(Some(is_changed)) => Ok(Some(Rewritten { segment, is_changed })),
            other => {
                self.partition_dir.remove_cleaned(base);
                other.map(|_| None)
            }
        }
    }

    /// Appends to the new segment `into` the batches that compaction retains from a group of
    /// segments. Returns whether compaction changed anything, or `None` if it must stop.
    fn write_kept(
        &self,
        group: &[Arc<Segment>],
        into: &Segment,
        filter: &mut BatchFilter<'_>,
        limits: &PassLimits,
        stats: &mut PassStats,
    ) -> Result<Option<bool>, LogError> {
        let interval = self.config().index_interval_bytes;
        let end = group.last().map_or(0, |segment| segment.segment_end().next_offset);
        // Merging several segments is a change even if every batch is retained.
        let mut is_changed = group.len() > 1;
        for segment in group {
            let mut reader = BatchReader::new(segment, 0);
            while let Some(batch) = reader.next()? {
                if !self.throttle_and_check(limits, batch.bytes.len()) {
                    return Ok(None);
                }
                let is_last = batch.header.next_offset() >= end;
                let filtered = filter
                    .keep(&batch, is_last)
                    .map_err(|error| segment.damaged(0, error.to_string()))?;
                is_changed |= filtered != FilteredBatch::AsItIs;
                let stamped =
                    stamped(&batch, filtered).map_err(|error| segment.damaged(0, error))?;
                stats.count(&batch, stamped.as_ref());
                if let Some(stamped) = stamped {
                    into.append(&[stamped], interval)?;
                }
            }
        }
        Ok(Some(is_changed))
    }

    /// Counts `bytes` against the rate limit, sleeping if necessary. Returns false if the pass must
    /// stop.
    fn throttle_and_check(&self, limits: &PassLimits, bytes: usize) -> bool {
        limits.throttle.acquire(bytes as u64) && self.check_usable().is_ok()
    }

    /// Records in the cleaner checkpoint that all records below `end` are compacted. Returns false
    /// if the partition has been truncated since leader epoch `epoch`.
    fn save_checkpoint(&self, end: i64, epoch: i32) -> Result<bool, LogError> {
        let _writer = self.writer.lock();
        if self.positions().leader_epoch != epoch {
            return Ok(false);
        }
        // No folder sync is needed: a stale checkpoint only causes repeated work.
        self.partition_dir.put_cleaned_to(end)?;
        self.set_cleaned_to(Some(end));
        Ok(true)
    }
}

impl ClosedSegment {
    /// Returns the offsets, size and timestamps of the first of two consecutive segments. Its end
    /// offset is the base offset of the second segment.
    fn of(pair: &[Arc<Segment>], config: &TopicConfig) -> Result<Self, LogError> {
        let [segment, next] = pair else { return Err(LogError::Closed) };
        let segment_end = segment.segment_end();
        // Read the first batch only if `max.compaction.lag.ms` is set.
        let needs_first_timestamp =
            config.compaction.max_lag_ms != i64::MAX && segment_end.size > 0;
        Ok(Self {
            base: segment.base_offset,
            end: next.base_offset,
            size: segment_end.size,
            greatest: segment_end.greatest.timestamp,
            first: if needs_first_timestamp { segment.header_at(0)?.max_timestamp } else { -1 },
        })
    }
}

impl PassStats {
    fn count(&mut self, batch: &Batch, retained: Option<&Stamped>) {
        self.bytes_read += batch.bytes.len() as u64;
        self.bytes_written += retained.map_or(0, |retained| retained.bytes.len() as u64);
        let retained_count = retained.map_or(0, |retained| retained.header.record_count);
        self.records_removed +=
            u64::try_from(batch.header.record_count - retained_count).unwrap_or(0);
    }
}

/// Returns all aborted transactions from the segments' transaction indexes.
fn aborted(segments: &[Arc<Segment>]) -> Result<Vec<Entry>, LogError> {
    let mut all = Vec::new();
    for segment in segments {
        segment.transactions.entries(&mut all)?;
    }
    Ok(all)
}

/// Adds the keys of a batch to the map. Returns false if they do not all fit.
fn add_keys(
    batch: &Batch,
    start: i64,
    map: &mut OffsetMap,
    transactions: &mut CleanedTransactions,
) -> Result<bool, String> {
    let header = &batch.header;
    if header.is_control() {
        let kind = EndMarker::parse(batch).map(|marker| marker.kind);
        transactions.on_control_batch(header, kind);
        map.advance_end(header.next_offset());
        return Ok(true);
    }

    if transactions.on_data_batch(header) {
        map.advance_end(header.next_offset());
        return Ok(true);
    }

    let mut fits = true;
    let noted = batch.each_record(DECOMPRESSED_MAX, |record| {
        if let Some(key) = record.key.filter(|_| fits && record.offset >= start) {
            fits = map.put(key, record.offset);
        }
    });
    noted.map_err(|error| error.to_string())?;
    if fits {
        map.advance_end(header.next_offset());
    }
    Ok(fits)
}

fn stamped(batch: &Batch, filtered: FilteredBatch) -> Result<Option<Stamped>, String> {
    let batch = match filtered {
        FilteredBatch::Nothing => return Ok(None),
        FilteredBatch::AsItIs => batch.clone(),
        FilteredBatch::Written(bytes) => Batch::parse(&bytes).map_err(|error| error.to_string())?,
    };
    Ok(Some(Stamped { header: batch.header, bytes: batch.bytes }))
}

/// Groups consecutive segments so that each group fits into one segment.
fn groups(segments: &[Arc<Segment>], roll: &Roll) -> Vec<Range<usize>> {
    let extents: Vec<SegmentExtent> =
        segments.iter().map(|segment| SegmentExtent::of(segment)).collect();
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut sum = SegmentExtent::default();
    for (number, extent) in extents.iter().enumerate() {
        // Extend the last group if it still fits into one segment. Otherwise start a new group.
        match groups.last_mut().zip(sum.merge(extent).filter(|sum| sum.fits(roll))) {
            Some((group, both)) => {
                group.end = number + 1;
                sum = both;
            }
            None => {
                groups.push(number..number + 1);
                sum = *extent;
            }
        }
    }
    groups
}

/// The offset range and sizes of a segment or a group of segments.
#[derive(Clone, Copy, Default, Debug)]
struct SegmentExtent {
    base: i64,
    end: i64,
    bytes: u64,
    /// Size of the larger of the two indexes, in bytes.
    index_bytes: u64,
}

impl SegmentExtent {
    fn of(segment: &Segment) -> Self {
        let segment_end = segment.segment_end();
        let (offsets, times) = segment.state().entries();
        Self {
            base: segment.base_offset,
            end: segment_end.next_offset,
            bytes: segment_end.size,
            index_bytes: (offsets * crate::segment::offset_index::ENTRY as u64)
                .max(times * crate::segment::time_index::ENTRY as u64),
        }
    }

    /// Returns the combined offset range and sizes of these segments and the `next` ones. Returns
    /// `None` on overflow.
    fn merge(&self, next: &Self) -> Option<Self> {
        Some(Self {
            base: self.base,
            end: next.end,
            bytes: self.bytes.checked_add(next.bytes)?,
            index_bytes: self.index_bytes.checked_add(next.index_bytes)?,
        })
    }

    fn fits(&self, roll: &Roll) -> bool {
        self.bytes <= roll.bytes
            && self.index_bytes <= roll.index_bytes
            && self.end - self.base <= i64::from(i32::MAX)
    }
}

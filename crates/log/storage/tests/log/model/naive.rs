//! Reference implementations that compute the expected results by scanning the files.

use crate::model::entry::Stored;
use highwater_storage::FoundOffset;

type Segments = [(i64, Vec<Stored>)];

/// Returns the first record with the maximum timestamp, if it is visible.
pub fn max_timestamp(segments: &Segments, end: i64) -> Option<FoundOffset> {
    let mut best: Option<FoundOffset> = None;
    for batch in segments.iter().flat_map(|(_, batches)| batches) {
        for (number, (timestamp, _)) in batch.records.iter().enumerate() {
            if best.is_none_or(|best| *timestamp > best.timestamp) {
                best = Some(found(batch, number));
            }
        }
    }
    best.filter(|best| best.offset < end)
}

/// Computes the expected result of a ListOffsets lookup for the timestamp `target`. Searches only
/// the first segment that has a timestamp at or after `target`.
pub fn time(segments: &Segments, target: i64, log_start: i64, end: i64) -> Option<FoundOffset> {
    let reaches = |batches: &[Stored]| batches.iter().any(|batch| batch.greatest() >= target);
    let (_, batches) = segments.iter().find(|(_, batches)| reaches(batches))?;
    for batch in batches {
        for (number, (timestamp, _)) in batch.records.iter().enumerate() {
            if *timestamp >= target && batch.base + number as i64 >= log_start {
                return Some(found(batch, number)).filter(|found| found.offset < end);
            }
        }
    }
    None
}

fn found(batch: &Stored, number: usize) -> FoundOffset {
    FoundOffset {
        offset: batch.base + number as i64,
        timestamp: batch.records[number].0,
        leader_epoch: batch.epoch,
    }
}

/// Builds the expected offset index of a segment. As in Kafka, a batch gets an entry if more than
/// `interval` bytes were written since the previous entry.
pub fn offset_index(base: i64, batches: &[Stored], interval: usize) -> Vec<u8> {
    let (mut index, mut position, mut since) = (Vec::new(), 0usize, 0usize);
    for batch in batches {
        if since > interval {
            index.extend(((batch.next() - 1 - base) as u32).to_be_bytes());
            index.extend((position as u32).to_be_bytes());
            since = 0;
        }
        position += batch.size;
        since += batch.size;
    }
    index
}

/// Returns the entries that a segment's time index may contain. Each batch that raises the maximum
/// timestamp contributes that timestamp and its last offset.
pub fn greatest_so_far(batches: &[Stored]) -> Vec<(i64, i64)> {
    let mut all: Vec<(i64, i64)> = Vec::new();
    for batch in batches {
        if batch.greatest() > all.last().map_or(-1, |last| last.0) {
            all.push((batch.greatest(), batch.next() - 1));
        }
    }
    all
}

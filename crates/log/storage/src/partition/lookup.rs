//! Looks up offsets for ListOffsets requests, with the behaviour of Kafka 3.8 and later.

use std::sync::Arc;

use highwater_protocol::records::{BatchHeader, DECOMPRESSED_MAX, RecordTime};

use crate::partition::Partition;
use crate::segment::Segment;
use crate::{FoundOffset, Isolation, LogError, OffsetSpec, Visible};

impl Partition {
    /// Looks up an offset as ListOffsets does in Kafka 3.8 and later. Returns `None` if no offset
    /// matches. Blocks on disk I/O.
    ///
    /// # Errors
    /// An I/O error.
    pub fn list_offset(
        &self,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Option<FoundOffset>, LogError> {
        self.check_readable()?;
        // Hold the lock to prevent truncation during the lookup.
        let segments = self.segments.read();
        let positions = self.positions();
        let end = positions.watermarks().end(visible(isolation));
        let found = match spec {
            OffsetSpec::Latest => return Ok(Some(without_timestamp(end, positions.leader_epoch))),
            OffsetSpec::Earliest | OffsetSpec::EarliestLocal => {
                let epoch = self.epochs.read().earliest(positions.log_start);
                return Ok(Some(without_timestamp(positions.log_start, epoch)));
            }
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => None,
            OffsetSpec::MaxTimestamp => find_max_timestamp(&segments)?,
            OffsetSpec::Timestamp(target) => {
                find_by_timestamp(&segments, target, positions.log_start)?
            }
        };
        // If the match is not yet visible, Kafka does not look for the next best one.
        Ok(found.filter(|found| found.offset < end))
    }
}

fn visible(isolation: Isolation) -> Visible {
    match isolation {
        Isolation::ReadUncommitted => Visible::HighWatermark,
        Isolation::ReadCommitted => Visible::LastStable,
    }
}

fn without_timestamp(offset: i64, leader_epoch: i32) -> FoundOffset {
    FoundOffset { offset, timestamp: -1, leader_epoch }
}

fn found(record: RecordTime, header: &BatchHeader) -> FoundOffset {
    FoundOffset {
        offset: record.offset,
        timestamp: record.timestamp,
        leader_epoch: header.partition_leader_epoch,
    }
}

/// Returns the first record with the maximum timestamp (KIP-734). Reads one batch, regardless of
/// the log's size.
fn find_max_timestamp(segments: &[Arc<Segment>]) -> Result<Option<FoundOffset>, LogError> {
    let mut best: Option<(&Arc<Segment>, i64)> = None;
    for segment in segments {
        let segment_end = segment.segment_end();
        let timestamp = segment_end.greatest.timestamp;
        if segment_end.size > 0 && best.is_none_or(|(_, before)| timestamp > before) {
            best = Some((segment, timestamp));
        }
    }
    let Some((segment, timestamp)) = best else { return Ok(None) };
    let Some((header, position)) = segment.find_max_timestamp_batch()? else { return Ok(None) };
    let record = segment
        .batch_at(&header, position)?
        .first_with(timestamp, DECOMPRESSED_MAX)
        .map_err(|error| segment.damaged(position, error.to_string()))?;
    Ok(record.map(|record| found(record, &header)))
}

/// Returns the first record with a timestamp at or after `target`.
///
/// As in Kafka, only the first segment that has such a timestamp is searched. The search does not
/// continue in a later segment, even if the only match is below the log start offset.
fn find_by_timestamp(
    segments: &[Arc<Segment>],
    target: i64,
    log_start: i64,
) -> Result<Option<FoundOffset>, LogError> {
    let reaches = |segment: &&Arc<Segment>| segment.segment_end().greatest.timestamp >= target;
    let Some(segment) = segments.iter().find(reaches) else { return Ok(None) };
    let from = segment.base_offset.max(log_start);
    let search_from =
        segment.time_index.offset_before(target)?.map_or(from, |offset| offset.max(from));
    let mut position = segment.offset_index.position_before(search_from)?;
    let wanted =
        |header: &BatchHeader| header.max_timestamp >= target && header.last_offset() >= from;
    while let Some((header, at)) = segment.find_from(position, wanted)? {
        let record = segment
            .batch_at(&header, at)?
            .first_at_or_after(target, from, DECOMPRESSED_MAX)
            .map_err(|error| segment.damaged(at, error.to_string()))?;
        if let Some(record) = record {
            return Ok(Some(found(record, &header)));
        }
        position = at + header.size() as u64;
    }
    Ok(None)
}

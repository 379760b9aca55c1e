//! The read path, which returns whole batches exactly as they are stored.

use std::sync::Arc;

use bytes::Bytes;
use highwater_protocol::records::BatchHeader;

use super::positions::Positions;
use super::slice::Slice;
use crate::partition::Partition;
use crate::segment::Segment;
use crate::segment::end::LogPosition;
use crate::{Aborted, LogError, Visible};

/// The size limit of a read.
#[derive(Clone, Copy, Debug)]
struct ReadLimit {
    /// Maximum size, in bytes.
    max_size: usize,
    /// Whether the first batch is returned even if it exceeds the limit.
    min_one: bool,
}

impl Partition {
    /// Reads up to `max_bytes` of whole record batches from one segment, starting with the batch
    /// that contains `offset`.
    ///
    /// If `min_one` is true, the first batch is returned even if it exceeds `max_bytes`. The result
    /// is empty if no record is visible at or after `offset`. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] below the log start or above the log end.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        visible: Visible,
    ) -> Result<Bytes, LogError> {
        let slice = self.slice(offset, max_bytes, min_one, visible)?;
        slice.map_or(Ok(Bytes::new()), |slice| slice.read())
    }

    /// Finds the file range of the batches that [`Partition::read`] would return, without reading
    /// them. Returns `None` if there are none. Blocks on disk I/O for the index lookup.
    ///
    /// # Errors
    /// See [`Partition::read`].
    pub fn slice(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        visible: Visible,
    ) -> Result<Option<Slice>, LogError> {
        self.check_readable()?;
        self.slice_of(
            &self.segments.read(),
            offset,
            ReadLimit { max_size: max_bytes, min_one },
            visible,
        )
    }

    /// Finds the file range of the batches from `offset` up to the last stable offset, for a
    /// `read_committed` reader.
    ///
    /// Also returns the aborted transactions that overlap that range. Blocks on disk I/O.
    ///
    /// # Errors
    /// See [`Partition::read`].
    pub fn slice_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<Option<(Slice, Vec<Aborted>)>, LogError> {
        self.check_readable()?;
        // Hold the lock for both lookups, so that retention cannot delete the slice's transaction
        // index.
        let segments = self.segments.read();
        let room = ReadLimit { max_size: max_bytes, min_one };
        let slice = self.slice_of(&segments, offset, room, Visible::LastStable)?;
        let with_aborted = |slice: Slice| {
            let aborted = aborted(&segments, offset, slice.next_offset())?;
            Ok((slice, aborted))
        };
        slice.map(with_aborted).transpose()
    }

    /// Reads batches from `offset` up to the last stable offset, for a `read_committed` reader.
    /// Also returns the aborted transactions that overlap those batches.
    ///
    /// # Errors
    /// See [`Partition::read`].
    pub fn read_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<(Bytes, Vec<Aborted>), LogError> {
        match self.slice_committed(offset, max_bytes, min_one)? {
            Some((slice, aborted)) => Ok((slice.read()?, aborted)),
            None => Ok((Bytes::new(), Vec::new())),
        }
    }

    /// Returns the aborted transactions that overlap the offsets `from..to`, ordered by the offset
    /// of their abort markers. Blocks on disk I/O.
    ///
    /// # Errors
    /// An I/O error.
    pub fn aborted(&self, from: i64, to: i64) -> Result<Vec<Aborted>, LogError> {
        self.check_readable()?;
        aborted(&self.segments.read(), from, to)
    }

    fn slice_of(
        &self,
        segments: &[Arc<Segment>],
        offset: i64,
        room: ReadLimit,
        visible: Visible,
    ) -> Result<Option<Slice>, LogError> {
        let positions = self.positions();
        check_offset(&positions, offset)?;
        let end = end(&positions, visible);
        let segment = segments.get(segment_index_for(segments, offset));
        let Some(segment) = segment.filter(|_| offset < end.offset) else { return Ok(None) };
        // The read ends at the visible end if that is in this segment, and otherwise at the segment's end.
        let limit = match segment.segment_end() {
            _ if segment.base_offset == end.segment => (end.position, end.offset),
            segment_end => (segment_end.size, segment_end.next_offset),
        };
        let Some((first, position)) = segment.find(offset)?.filter(|(_, at)| *at < limit.0) else {
            return Ok(None);
        };
        let extent = fit_batches(segment, &first, position, limit, room)?;
        let slice = |(len, next)| Slice::new(Arc::clone(segment), position, len, next);
        Ok(extent.map(slice))
    }
}

/// Returns the index of the segment that contains `offset`.
fn segment_index_for(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
}

/// Collects the aborted transactions that overlap the offsets `from..to`.
///
/// A transaction is indexed in the segment that contains its abort marker, so segments before
/// `from` need not be searched.
fn aborted(segments: &[Arc<Segment>], from: i64, to: i64) -> Result<Vec<Aborted>, LogError> {
    let mut found = Vec::new();
    for segment in segments.get(segment_index_for(segments, from)..).unwrap_or_default() {
        if segment.transactions.collect(from, to, &mut found)? {
            break;
        }
    }
    Ok(found)
}

fn check_offset(positions: &Positions, offset: i64) -> Result<(), LogError> {
    let log_start = positions.log_start;
    let log_end = positions.log_end.offset;
    if (log_start..=log_end).contains(&offset) {
        return Ok(());
    }
    Err(LogError::OffsetOutOfRange { offset, log_start, log_end })
}

fn end(positions: &Positions, visible: Visible) -> LogPosition {
    match visible {
        Visible::HighWatermark => positions.high_watermark,
        Visible::LastStable => positions.stable,
        Visible::LogEnd => positions.log_end,
    }
}

/// Determines how many whole batches, starting at byte `position`, fit into the size limit `room`.
/// Returns their total size and the offset after them.
///
/// `limit` is the byte position and the offset at which the readable range ends.
fn fit_batches(
    segment: &Segment,
    first: &BatchHeader,
    position: u64,
    limit: (u64, i64),
    room: ReadLimit,
) -> Result<Option<(u64, i64)>, LogError> {
    let first_size = first.size() as u64;
    let max_size = room.max_size as u64;
    if max_size < first_size {
        return Ok(room.min_one.then(|| (first_size, first.next_offset())));
    }
    if limit.0 - position <= max_size {
        return Ok(Some((limit.0 - position, limit.1)));
    }

    // Start at the last indexed batch within the size limit, so that few headers are read.
    let mut end = segment.offset_index.floor_position(position + max_size)?.max(position);
    loop {
        let header = segment.header_at(end)?;
        if end + header.size() as u64 > position + max_size {
            return Ok(Some((end - position, header.base_offset)));
        }
        end += header.size() as u64;
    }
}

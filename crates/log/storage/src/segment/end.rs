//! Tracks the end of a segment and decides which batches get index entries. No I/O. Appends and
//! recovery share this code, so both write the same indexes.

use highwater_protocol::records::BatchHeader;

use super::time_index::MaxTimestampEntry;

/// An offset and its physical location.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogPosition {
    pub(crate) offset: i64,
    /// Base offset of the segment.
    pub(crate) segment: i64,
    /// Byte position in the segment.
    pub(crate) position: u64,
}

impl LogPosition {
    pub(crate) fn start(offset: i64) -> Self {
        Self { offset, segment: offset, position: 0 }
    }
}

/// The state at the end of a segment: its size, next offset and maximum timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentEnd {
    /// Total size of the segment's complete batches, in bytes.
    pub(crate) size: u64,
    /// The offset after the last record.
    pub(crate) next_offset: i64,
    /// The segment's maximum timestamp and the offset at which it occurs. They are updated
    /// together, so that readers never see a mismatched pair (KAFKA-12981).
    pub(crate) greatest: MaxTimestampEntry,
    /// Byte position of the last batch that has an index entry.
    pub(crate) indexed_to: u64,
}

/// The data for one entry in the offset index and one in the time index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct IndexPoint {
    pub(crate) last_offset: i64,
    pub(crate) position: u64,
    pub(crate) greatest: MaxTimestampEntry,
}

impl SegmentEnd {
    /// Returns the end of an empty segment.
    pub(crate) fn new(base_offset: i64) -> Self {
        Self {
            size: 0,
            next_offset: base_offset,
            greatest: MaxTimestampEntry {
                timestamp: -1,
                last_offset: base_offset,
                position: Some(0),
            },
            indexed_to: 0,
        }
    }

    /// Updates the segment's size, next offset and maximum timestamp for an appended batch. Returns
    /// index entries for the batch if more than `interval` bytes precede it since the last entry.
    pub(crate) fn advance(&mut self, header: &BatchHeader, interval: u64) -> Option<IndexPoint> {
        let position = self.size;
        let last_offset = header.last_offset();
        // On a tie, keep the first batch that reached the timestamp.
        if header.max_timestamp > self.greatest.timestamp {
            self.greatest = MaxTimestampEntry {
                timestamp: header.max_timestamp,
                last_offset,
                position: Some(position),
            };
        }

        self.size += header.size() as u64;
        self.next_offset = header.next_offset();
        if position - self.indexed_to <= interval {
            return None;
        }
        self.indexed_to = position;
        Some(IndexPoint { last_offset, position, greatest: self.greatest })
    }
}

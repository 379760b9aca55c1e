//! An encoded response, which consists of bytes in memory and byte ranges of log files.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_protocol::Gap;
use highwater_storage::Slice;

use super::memory_pool::MemoryReservation;

/// A response in wire format, including its length prefix.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The parts that are still unsent.
    pub(crate) parts: VecDeque<Part>,
    /// The response's reservation in the shared memory pool, kept until the response has been
    /// written.
    pub(crate) reservation: MemoryReservation,
}

/// A part of a response.
#[derive(Debug)]
pub(crate) enum Part {
    /// Encoded bytes in memory.
    Bytes(Bytes),
    /// Record batches that are sent from a segment file.
    Slice(Slice),
}

impl Answer {
    /// Builds a response from `encoded`, inserting ranges of log files (`slices`) at the `gaps`
    /// that the encoder left for record batches.
    pub(crate) fn with_slices(mut encoded: Bytes, gaps: &[Gap], slices: Vec<Vec<Slice>>) -> Self {
        let mut parts = VecDeque::new();
        let mut taken = 0;
        for (gap, slices) in gaps.iter().zip(slices) {
            parts.push_back(Part::Bytes(encoded.split_to(gap.at - taken)));
            parts.extend(slices.into_iter().map(Part::Slice));
            taken = gap.at;
        }
        parts.push_back(Part::Bytes(encoded));
        Self { parts, reservation: MemoryReservation::default() }
    }

    /// Returns the number of the response's bytes that are in memory, excluding records that are
    /// sent from log files.
    pub(crate) fn bytes_in_memory(&self) -> usize {
        let bytes_in_memory = |part: &Part| match part {
            Part::Bytes(bytes) => bytes.len(),
            Part::Slice(_) => 0,
        };
        self.parts.iter().map(bytes_in_memory).sum()
    }

    /// Returns the number of unsent bytes, including records that are sent from log files.
    pub(crate) fn len(&self) -> usize {
        let len = |part: &Part| match part {
            Part::Bytes(bytes) => bytes.len(),
            Part::Slice(slice) => usize::try_from(slice.len()).unwrap_or(usize::MAX),
        };
        self.parts.iter().map(len).sum()
    }

    /// Returns true once the whole response has been sent.
    pub(crate) fn is_sent(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns true if the response includes records that are sent from log files. Sending those
    /// records may block on disk I/O.
    pub(crate) fn has_slices(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Slice(_)))
    }
}

impl From<Bytes> for Answer {
    fn from(bytes: Bytes) -> Self {
        Self {
            parts: VecDeque::from([Part::Bytes(bytes)]),
            reservation: MemoryReservation::default(),
        }
    }
}

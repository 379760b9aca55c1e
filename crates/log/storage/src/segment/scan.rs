//! Sequential scan of a segment file through a fixed-size buffer.

use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest};
use highwater_protocol::records::{BatchHeader, HEADER_SIZE};

use crate::LogError;
use crate::disk::fs::File;

/// Bytes read at a time. The checksum of a larger batch is computed in chunks.
const WINDOW: u64 = 256 * 1024;

/// Position of the first byte that a batch's CRC covers, just after the CRC field.
const CRC_FROM: u64 = 21;

/// Limits the search for a valid batch after a corrupt one: it may read at most this multiple of
/// the searched range's size.
const SEARCH_BUDGET_FACTOR: u64 = 8;

/// The result of one scan step.
#[derive(Debug)]
pub(crate) enum Step {
    /// A complete batch.
    Batch { header: BatchHeader, position: u64 },
    /// The end of the scanned range.
    End,
    /// Bytes that do not form a valid batch.
    Broken { position: u64, reason: String },
}

/// The thoroughness of a scan: headers only, or also checksums.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Depth {
    Headers,
    Checksums,
}

/// A scan of the byte range `position..end` of a segment file.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    path: &'a Path,
    file: &'a dyn File,
    depth: Depth,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_at: u64,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        path: &'a Path,
        file: &'a dyn File,
        depth: Depth,
        from: u64,
        end: u64,
    ) -> Self {
        Self { path, file, depth, position: from, end, window: Vec::new(), window_at: from }
    }

    /// Reads the next batch's header and advances past the batch.
    pub(crate) fn step(&mut self) -> Result<Step, LogError> {
        let position = self.position;
        let left = self.end.saturating_sub(position);
        if left == 0 {
            return Ok(Step::End);
        }

        let front = self.bytes(position, left.min(HEADER_SIZE as u64))?;
        let header = match BatchHeader::parse(front) {
            Ok(header) => header,
            Err(error) => return Ok(Step::Broken { position, reason: error.to_string() }),
        };
        let size = header.size() as u64;
        if size > left {
            let reason = format!("a batch declares {size} bytes, but only {left} remain");
            return Ok(Step::Broken { position, reason });
        }
        if self.depth == Depth::Checksums
            && self.checksum(position + CRC_FROM, position + size)? != header.crc
        {
            return Ok(Step::Broken { position, reason: "batch checksum mismatch".to_owned() });
        }
        self.position += size;
        Ok(Step::Batch { header, position })
    }

    /// Searches from byte position `from` for a valid batch whose base offset is above `offset`.
    /// Returns true if one is found.
    ///
    /// Also returns true if the search reaches its read limit. The limit exists because crafted
    /// data can resemble many large batches.
    pub(crate) fn has_valid_batch(&mut self, from: u64, offset: i64) -> Result<bool, LogError> {
        let mut read_budget = (self.end.saturating_sub(from)).max(WINDOW) * SEARCH_BUDGET_FACTOR;
        for position in from..(self.end + 1).saturating_sub(HEADER_SIZE as u64) {
            let front = self.bytes(position, HEADER_SIZE as u64)?;
            let Ok(header) = BatchHeader::parse(front) else { continue };
            let size = header.size() as u64;
            if header.base_offset <= offset || size > self.end - position {
                continue;
            }
            if self.checksum(position + CRC_FROM, position + size)? == header.crc {
                return Ok(true);
            }
            // Each false candidate costs at least two buffer refills.
            let Some(left) = read_budget.checked_sub(size + WINDOW) else { return Ok(true) };
            read_budget = left;
        }
        Ok(false)
    }

    fn checksum(&mut self, from: u64, to: u64) -> Result<u32, LogError> {
        let mut sum = Digest::new(CrcAlgorithm::Crc32Iscsi);
        let mut position = from;
        while position < to {
            let piece = self.bytes(position, (to - position).min(WINDOW))?;
            sum.update(piece);
            position += piece.len() as u64;
        }
        Ok(sum.finalize() as u32)
    }

    /// Returns `len` bytes at `position`. The range must be within the file and no larger than
    /// [`WINDOW`].
    fn bytes(&mut self, position: u64, len: u64) -> Result<&[u8], LogError> {
        let held = self.window_at..self.window_at + self.window.len() as u64;
        if position < held.start || position + len > held.end {
            self.fill(position)?;
        }
        let from = usize::try_from(position - self.window_at).unwrap_or(usize::MAX);
        let to = from.saturating_add(usize::try_from(len).unwrap_or(usize::MAX));
        self.window.get(from..to).ok_or_else(|| LogError::Damaged {
            path: self.path.to_owned(),
            position,
            reason: "the file was truncated while it was being read".to_owned(),
        })
    }

    fn fill(&mut self, position: u64) -> Result<(), LogError> {
        let wanted = self.end.saturating_sub(position).min(WINDOW);
        self.window.resize(usize::try_from(wanted).unwrap_or(0), 0);
        self.window_at = position;
        let read = self
            .file
            .read_at(&mut self.window, position)
            .map_err(LogError::io("read", self.path))?;
        self.window.truncate(read);
        Ok(())
    }
}

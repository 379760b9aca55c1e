//! Sequential reading of a segment's batches, with checksum verification.

use highwater_protocol::records::{Batch, Batches, batches};

use crate::LogError;
use crate::segment::Segment;

/// Bytes read at a time, unless a batch is larger.
const READ_BYTES: u64 = 1 << 20;

/// A buffered reader of a segment's batches.
#[derive(Debug)]
pub(crate) struct BatchReader<'a> {
    segment: &'a Segment,
    position: u64,
    end: u64,
    buffered: Batches,
}

impl<'a> BatchReader<'a> {
    /// Creates a reader at `position`, which must be the start of a batch.
    pub(crate) fn new(segment: &'a Segment, position: u64) -> Self {
        let buffered = batches(bytes::Bytes::new());
        Self { segment, position, end: segment.segment_end().size, buffered }
    }

    /// Returns the next batch, or `None` at the end.
    ///
    /// # Errors
    /// [`LogError::Damaged`] for a truncated batch or a wrong checksum, or an I/O error.
    pub(crate) fn next(&mut self) -> Result<Option<Batch>, LogError> {
        let damaged = |position, error: String| self.segment.damaged(position, error);
        if let Some(batch) = self.buffered.next() {
            let batch = batch.map_err(|error| damaged(self.position, error.to_string()))?;
            batch.verify_crc().map_err(|error| damaged(self.position, error.to_string()))?;
            self.position += batch.bytes.len() as u64;
            return Ok(Some(batch));
        }

        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }

        let batch_size = self.segment.header_at(self.position)?.size() as u64;
        if batch_size > left {
            return Err(damaged(
                self.position,
                format!("a batch declares {batch_size} bytes, but only {left} remain"),
            ));
        }
        self.buffered =
            batches(self.segment.read(self.position, batch_size.max(READ_BYTES.min(left)))?);
        self.next()
    }
}

//! Batches in a buffer.

use bytes::Bytes;

use super::header::CRC_FROM;
use super::walk::Walk;
use super::{BatchError, BatchHeader, Compression, HEADER_SIZE, RecordTime, Records};

/// A complete record batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The parsed header.
    pub header: BatchHeader,
    /// The batch's bytes, including the header.
    pub bytes: Bytes,
}

impl Batch {
    /// Parses the first batch in `bytes` without copying.
    ///
    /// # Errors
    /// The errors of [`BatchHeader::parse`], or [`BatchError::Cut`] if the batch is truncated.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        let needed = header.size();
        let left = bytes.len();
        if left < needed {
            return Err(BatchError::Cut { needed, left });
        }
        Ok(Self { header, bytes: bytes.slice(..needed) })
    }

    /// Verifies the CRC.
    ///
    /// # Errors
    /// [`BatchError::Crc`] on a mismatch.
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let stored = self.header.crc;
        let computed = crc(&self.bytes);
        if stored == computed { Ok(()) } else { Err(BatchError::Crc { stored, computed }) }
    }

    /// Returns an iterator over the records. Without compression, keys and values are slices of the
    /// batch's memory. `limit` is the maximum decompressed size in bytes.
    ///
    /// # Errors
    /// [`BatchError::Codec`], [`BatchError::Compressed`] or [`BatchError::TooLarge`]. For a
    /// malformed record, the iterator yields an error and ends.
    pub fn records(&self, limit: usize) -> Result<Records, BatchError> {
        Ok(Records::new(&self.header, self.body(limit)?))
    }

    /// Returns the first record at or after both `timestamp` and `offset`. See [`Batch::records`]
    /// for `limit`.
    ///
    /// # Errors
    /// The errors of [`Batch::records`], or a malformed record before the match.
    pub fn first_at_or_after(
        &self,
        timestamp: i64,
        offset: i64,
        limit: usize,
    ) -> Result<Option<RecordTime>, BatchError> {
        self.find(limit, |record| record.timestamp >= timestamp && record.offset >= offset)
    }

    /// Returns the first record with exactly this timestamp. See [`Batch::records`] for `limit`.
    ///
    /// # Errors
    /// The errors of [`Batch::records`], or a malformed record before the match.
    pub fn first_with(
        &self,
        timestamp: i64,
        limit: usize,
    ) -> Result<Option<RecordTime>, BatchError> {
        self.find(limit, |record| record.timestamp == timestamp)
    }

    /// Returns the decompressed bytes of the records.
    pub(super) fn body(&self, limit: usize) -> Result<Bytes, BatchError> {
        let body = self.bytes.slice(HEADER_SIZE.min(self.bytes.len())..);
        match self.header.compression()? {
            Compression::None => Ok(body),
            codec => codec.decompress(&body, limit).map(Bytes::from),
        }
    }

    fn find(
        &self,
        limit: usize,
        wanted: impl Fn(&RecordTime) -> bool,
    ) -> Result<Option<RecordTime>, BatchError> {
        let body = self.body(limit)?;
        let mut walk = Walk::new(&self.header);
        while let Some(record) = walk.next(&body) {
            let time = record?.time;
            if wanted(&time) {
                return Ok(Some(time));
            }
        }
        Ok(None)
    }
}

/// Returns an iterator over the complete batches in `bytes`. It parses only their headers.
pub fn batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes, failed: false }
}

/// The iterator that [`batches`] returns. It ends before a truncated batch, or after the first
/// error.
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
    failed: bool,
}

impl Batches {
    /// Returns the unconsumed bytes. After iteration, they are empty if the input had only complete
    /// batches.
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        match Batch::parse(&self.rest) {
            Ok(batch) => {
                self.rest = self.rest.split_off(batch.bytes.len());
                Some(Ok(batch))
            }
            Err(BatchError::Cut { .. }) => None,
            Err(error) => {
                self.failed = true;
                Some(Err(error))
            }
        }
    }
}

/// Computes the CRC of a batch.
pub(super) fn crc(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(batch.get(CRC_FROM..).unwrap_or_default())
}

//! Validation of a batch before a log accepts it (rule L3).

use super::compression::small_zstd_size;
use super::walk::Walk;
use super::{Batch, BatchError, Compression, HEADER_SIZE};

/// A summary of a validated batch's records, for comparison with its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validated {
    /// Number of records, which is at least 1 and matches the header.
    pub count: i32,
    /// The records' maximum timestamp, in milliseconds since 1970. If the header differs, correct
    /// it with [`BatchMut::set_max_timestamp`](super::BatchMut::set_max_timestamp).
    pub max_timestamp: i64,
    /// The least timestamp of the records that have one, or -1.
    pub min_timestamp: i64,
    /// Offset delta of the first record with the maximum timestamp.
    pub max_timestamp_offset_delta: i32,
}

impl Batch {
    /// Validates a producer's batch in one pass. The CRC must match, every record must be
    /// well-formed, offsets must be consecutive, and the count and last offset must match the
    /// header. `limit` is the maximum decompressed size in bytes.
    ///
    /// # Errors
    /// Any [`BatchError`]. The batch must then be rejected.
    pub fn validate(&self, limit: usize) -> Result<Validated, BatchError> {
        let count = self.verified_count()?;
        self.scan_timestamps(count, limit)
    }

    /// Validates a batch that this process has built with a [`BatchBuilder`](super::BatchBuilder),
    /// and whose records all have one timestamp. The header of such a batch describes its records,
    /// so the usual zstd batch is not decompressed. Never use it for a batch from another program.
    ///
    /// # Errors
    /// Any [`BatchError`]. The batch must then be rejected.
    pub fn validate_own(&self, limit: usize) -> Result<Validated, BatchError> {
        let count = self.verified_count()?;
        let timestamp = self.header.max_timestamp;
        let body = self.bytes.get(HEADER_SIZE..).unwrap_or_default();

        // A batch that decompresses beyond the limit would stop every reader.
        let is_small = self.header.compression() == Ok(Compression::Zstd)
            && small_zstd_size(body, limit).is_some();
        if !is_small || self.header.base_timestamp != timestamp {
            return self.scan_timestamps(count, limit);
        }

        Ok(Validated {
            count,
            max_timestamp: timestamp,
            min_timestamp: timestamp,
            max_timestamp_offset_delta: 0,
        })
    }

    /// Verifies the CRC and the header's record count, and returns that count.
    fn verified_count(&self) -> Result<i32, BatchError> {
        self.verify_crc()?;
        let count = self.header.record_count;
        if count < 1 {
            return Err(BatchError::Count {
                count,
                reason: "a batch must contain at least one record",
            });
        }

        // The walk checks that offsets increase and stay within the batch. With this count, that
        // rules out gaps.
        if self.header.last_offset_delta != count - 1 {
            return Err(BatchError::Count {
                count,
                reason: "the last offset delta does not match the count",
            });
        }
        Ok(count)
    }

    /// Walks all records, which validates them, and finds their minimum and maximum timestamps.
    fn scan_timestamps(&self, count: i32, limit: usize) -> Result<Validated, BatchError> {
        let body = self.body(limit)?;
        let mut walk = Walk::new(&self.header);
        let mut greatest: Option<Validated> = None;
        let mut least = -1;
        for index in 0.. {
            let Some(record) = walk.next(&body) else { break };
            let timestamp = record?.time.timestamp;
            if timestamp != -1 && (least == -1 || timestamp < least) {
                least = timestamp;
            }
            if greatest.is_none_or(|greatest| timestamp > greatest.max_timestamp) {
                greatest = Some(Validated {
                    count,
                    max_timestamp: timestamp,
                    min_timestamp: -1,
                    max_timestamp_offset_delta: index,
                });
            }
        }

        greatest
            .map(|greatest| Validated { min_timestamp: least, ..greatest })
            .ok_or(BatchError::Count { count, reason: "the batch contains no records" })
    }
}

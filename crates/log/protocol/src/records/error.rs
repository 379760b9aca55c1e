//! Record batch errors.

use thiserror::Error;

use super::Compression;
use crate::ErrorCode;

/// An error in decoding, validating or building a record batch.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The batch is truncated. This is expected at the end of a fetch response, or of a segment
    /// after a crash.
    #[error("the batch is truncated: {needed} bytes needed, {left} available")]
    Cut {
        /// Bytes that the header or the batch takes.
        needed: usize,
        /// Number of bytes available.
        left: usize,
    },
    /// A format other than 2. Formats 0 and 1 went out of use with Kafka 0.11.
    #[error("record format {magic} is not supported; only format 2 is supported")]
    Magic {
        /// The format as sent.
        magic: i8,
    },
    /// A batch length that cannot hold a header.
    #[error("batch length {length} is too small for a batch header")]
    Length {
        /// The length as sent.
        length: i32,
    },
    /// The offsets are negative or overflow.
    #[error("base offset {base} with last offset delta {delta} is invalid")]
    Offsets {
        /// The base offset as sent.
        base: i64,
        /// The last offset delta as sent.
        delta: i32,
    },
    /// The CRC does not match the content.
    #[error(
        "CRC mismatch: the batch header has {stored:08x}, but the computed CRC is {computed:08x}"
    )]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC of the bytes.
        computed: u32,
    },
    /// An unknown compression codec.
    #[error(
        "unknown compression type {id}; expected 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)"
    )]
    Codec {
        /// The number as sent.
        id: i16,
    },
    /// Compressed bytes that cannot be decompressed.
    #[error("the {codec:?} data in the batch cannot be decompressed: {reason}")]
    Compressed {
        /// The compression.
        codec: Compression,
        /// The codec's error message.
        reason: String,
    },
    /// Records larger than the caller allows.
    #[error("the records in the batch exceed {limit} bytes when decompressed")]
    TooLarge {
        /// The caller's limit.
        limit: usize,
    },
    /// A malformed record.
    #[error("record {index} of the batch is malformed: {reason}")]
    Record {
        /// The record's zero-based index in the batch.
        index: i32,
        /// Description of the defect.
        reason: &'static str,
    },
    /// The batch is empty, or its record count does not match the header.
    #[error("the record count {count} in the batch header is invalid: {reason}")]
    Count {
        /// The count in the header.
        count: i32,
        /// Description of the mismatch.
        reason: &'static str,
    },
}

impl BatchError {
    /// Returns the error code with which a broker rejects such a batch.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Cut { .. }
            | Self::Length { .. }
            | Self::Offsets { .. }
            | Self::Crc { .. }
            | Self::Compressed { .. } => ErrorCode::CORRUPT_MESSAGE,
            Self::Codec { .. } => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            Self::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
            Self::Magic { .. } | Self::Record { .. } | Self::Count { .. } => {
                ErrorCode::INVALID_RECORD
            }
        }
    }
}

//! The header of a batch.

use bytes::{Buf, BufMut};

use super::{BatchError, Compression};

/// Size of a batch header, in bytes.
pub const HEADER_SIZE: usize = 61;

/// Bytes that the batch length does not count: the base offset and the length itself.
const OUTSIDE_LENGTH: usize = 12;

/// Byte position of the CRC field. The CRC covers the bytes from `CRC_FROM` on.
pub(super) const CRC_AT: usize = 17;
pub(super) const CRC_FROM: usize = 21;

// The bits of the `attributes` field.
const CODEC_BITS: i16 = 0b111;
const LOG_APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
const DELETE_HORIZON: i16 = 1 << 6;

/// The meaning of a batch's timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// Each record has its own timestamp, set by the producer.
    #[default]
    CreateTime,
    /// All records have the time of the append, which is stored as the batch's maximum timestamp.
    LogAppendTime,
}

/// The header of a batch, in the order of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record, as it was before any compaction.
    pub base_offset: i64,
    /// Number of bytes after this field, at least 49.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch, or -1.
    pub partition_leader_epoch: i32,
    /// CRC-32C of all bytes after this field.
    pub crc: u32,
    /// Compression and flags; see the methods.
    pub attributes: i16,
    /// Offset of the last record less the base offset.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in milliseconds since 1970. See also
    /// [`BatchHeader::delete_horizon`].
    pub base_timestamp: i64,
    /// The greatest timestamp of the records, in milliseconds since 1970.
    pub max_timestamp: i64,
    /// The producer's id, or -1.
    pub producer_id: i64,
    /// The producer's epoch, or -1.
    pub producer_epoch: i16,
    /// The first record's sequence number, or -1.
    pub base_sequence: i32,
    /// Number of records, which may be 0 after compaction.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, which need not contain the rest of the batch. The
    /// CRC is not checked.
    ///
    /// # Errors
    /// [`BatchError::Cut`], [`BatchError::Magic`], or an error for an invalid field.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let left = bytes.len();
        let header = bytes
            .first_chunk::<HEADER_SIZE>()
            .ok_or(BatchError::Cut { needed: HEADER_SIZE, left })?;
        let mut fields = header.as_slice();
        let base_offset = fields.get_i64();
        let batch_length = fields.get_i32();
        let partition_leader_epoch = fields.get_i32();
        let magic = fields.get_i8();
        if magic != 2 {
            return Err(BatchError::Magic { magic });
        }

        Self {
            base_offset,
            batch_length,
            partition_leader_epoch,
            crc: fields.get_u32(),
            attributes: fields.get_i16(),
            last_offset_delta: fields.get_i32(),
            base_timestamp: fields.get_i64(),
            max_timestamp: fields.get_i64(),
            producer_id: fields.get_i64(),
            producer_epoch: fields.get_i16(),
            base_sequence: fields.get_i32(),
            record_count: fields.get_i32(),
        }
        .checked()
    }

    /// Returns the size of the whole batch, in bytes.
    pub fn size(&self) -> usize {
        usize::try_from(self.batch_length).unwrap_or(0) + OUTSIDE_LENGTH
    }

    /// Returns the offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(self.last_offset_delta.into())
    }

    /// Returns the offset after the batch.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// Returns the compression codec.
    ///
    /// # Errors
    /// [`BatchError::Codec`] if the codec is unknown.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        Compression::from_id(self.attributes & CODEC_BITS)
    }

    /// Returns the batch's timestamp type.
    pub fn timestamp_type(&self) -> TimestampType {
        match self.attributes & LOG_APPEND_TIME {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    /// Returns true if the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Returns true for a control batch, such as a transaction marker.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Returns the time at which compaction may remove the batch's tombstones or marker, in
    /// milliseconds since 1970. Returns `None` until a pass has set it (KIP-534).
    pub fn delete_horizon(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    /// Encodes the header.
    pub fn to_bytes(&self) -> [u8; HEADER_SIZE] {
        let mut bytes = [0; HEADER_SIZE];
        let mut fields = bytes.as_mut_slice();
        fields.put_i64(self.base_offset);
        fields.put_i32(self.batch_length);
        fields.put_i32(self.partition_leader_epoch);
        fields.put_i8(2); // magic: the format version
        fields.put_u32(self.crc);
        fields.put_i16(self.attributes);
        fields.put_i32(self.last_offset_delta);
        fields.put_i64(self.base_timestamp);
        fields.put_i64(self.max_timestamp);
        fields.put_i64(self.producer_id);
        fields.put_i16(self.producer_epoch);
        fields.put_i32(self.base_sequence);
        fields.put_i32(self.record_count);
        bytes
    }

    pub(super) fn with_compression(mut self, compression: Compression) -> Self {
        self.attributes = self.attributes & !CODEC_BITS | compression as i16;
        self
    }

    pub(super) fn set_timestamp_type(&mut self, timestamp_type: TimestampType) {
        match timestamp_type {
            TimestampType::CreateTime => self.attributes &= !LOG_APPEND_TIME,
            TimestampType::LogAppendTime => self.attributes |= LOG_APPEND_TIME,
        }
    }

    /// Sets or clears the delete horizon, which is stored in the base timestamp.
    pub(super) fn set_delete_horizon(&mut self, horizon: Option<i64>) {
        match horizon {
            None => self.attributes &= !DELETE_HORIZON,
            Some(horizon) => {
                self.attributes |= DELETE_HORIZON;
                self.base_timestamp = horizon;
            }
        }
    }

    pub(super) fn set_transactional(&mut self) {
        self.attributes |= TRANSACTIONAL;
    }

    pub(super) fn set_control(&mut self) {
        self.attributes |= CONTROL;
    }

    /// Sets the batch length to that of a batch whose records take `bytes` bytes.
    pub(super) fn set_body_size(&mut self, bytes: usize) {
        let length = (bytes + HEADER_SIZE - OUTSIDE_LENGTH).try_into();
        self.batch_length = length.unwrap_or(i32::MAX);
    }

    fn checked(self) -> Result<Self, BatchError> {
        if self.size() < HEADER_SIZE {
            return Err(BatchError::Length { length: self.batch_length });
        }
        let base = self.base_offset;
        let delta = self.last_offset_delta;
        // The offset after the batch must not overflow either, because the log continues there.
        let end = base.checked_add(delta.into()).and_then(|last| last.checked_add(1));
        if base < 0 || delta < 0 || end.is_none() {
            return Err(BatchError::Offsets { base, delta });
        }
        if self.record_count < 0 {
            let reason = "the count cannot be negative";
            return Err(BatchError::Count { count: self.record_count, reason });
        }
        Ok(self)
    }
}

//! Bounded reading of untrusted bytes.

use bytes::{Buf, Bytes};

use crate::DecodeError;

/// Memory that the array elements of one message may take. A metadata response of 200,000
/// partitions with three replicas takes about 25 MB; a hostile frame can make two bytes on the
/// wire into forty in memory, so the length of the frame alone is no bound.
const ARRAY_MEMORY: usize = 64 << 20;

/// A cursor over the bytes of one message, and the version being decoded.
///
/// Created by [`Message::decode_body`](crate::Message::decode_body). Byte fields are slices of the
/// same memory.
#[derive(Debug)]
pub struct Reader {
    bytes: Bytes,
    version: i16,
    flexible: bool,
    array_memory: usize,
}

impl Reader {
    /// Creates a cursor at the start of `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self { bytes, version: 0, flexible: false, array_memory: ARRAY_MEMORY }
    }

    /// Returns the number of unread bytes.
    pub fn left(&self) -> usize {
        self.bytes.len()
    }

    /// Ends reading.
    ///
    /// # Errors
    /// [`DecodeError::Trailing`] if bytes are left.
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.left() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing { left }),
        }
    }

    pub(crate) fn set_version(&mut self, version: i16, flexible: bool) {
        self.version = version;
        self.flexible = flexible;
    }

    pub(crate) fn version(&self) -> i16 {
        self.version
    }

    /// Charges `count` array elements of `size` bytes each to the memory budget, before they are
    /// allocated.
    pub(crate) fn charge_array_memory(
        &mut self,
        count: usize,
        size: usize,
    ) -> Result<(), DecodeError> {
        let spent = count.saturating_mul(size);
        self.array_memory = self
            .array_memory
            .checked_sub(spent)
            .ok_or(DecodeError::Arrays { limit: ARRAY_MEMORY })?;
        Ok(())
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        self.need(count)?;
        Ok(self.bytes.split_to(count))
    }

    pub(crate) fn i8(&mut self) -> Result<i8, DecodeError> {
        self.need(1)?;
        Ok(self.bytes.get_i8())
    }

    pub(crate) fn i16(&mut self) -> Result<i16, DecodeError> {
        self.need(2)?;
        Ok(self.bytes.get_i16())
    }

    pub(crate) fn i32(&mut self) -> Result<i32, DecodeError> {
        self.need(4)?;
        Ok(self.bytes.get_i32())
    }

    pub(crate) fn i64(&mut self) -> Result<i64, DecodeError> {
        self.need(8)?;
        Ok(self.bytes.get_i64())
    }

    pub(crate) fn u128(&mut self) -> Result<u128, DecodeError> {
        self.need(16)?;
        Ok(self.bytes.get_u128())
    }

    /// Reads an unsigned variable-length integer of at most 32 bits.
    pub(crate) fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            self.need(1)?;
            let byte = self.bytes.get_u8();
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| DecodeError::Varint);
            }
        }
        Err(DecodeError::Varint)
    }

    /// Reads a string length: 16 bits, or compact in a flexible version. `None` means null.
    pub(crate) fn short_length(&mut self) -> Result<Option<usize>, DecodeError> {
        let length = if self.flexible { self.compact_length()? } else { self.i16()?.into() };
        self.bounded(length)
    }

    /// Reads the length of bytes or an array: 32 bits, or compact in a flexible version. `None`
    /// means null. An array element takes at least one byte, so the remaining input bounds both.
    pub(crate) fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        let length = if self.flexible { self.compact_length()? } else { self.i32()?.into() };
        self.bounded(length)
    }

    /// Reads the tagged fields at the end of a flexible structure. `decode_field` decodes a field and
    /// returns whether it recognized the tag. Other fields are skipped.
    pub(crate) fn tagged(
        &mut self,
        mut decode_field: impl FnMut(u32, &mut Reader) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        if !self.flexible {
            return Ok(());
        }
        let mut min_tag = 0;
        for _ in 0..self.uvarint()? {
            let tag = self.uvarint()?;
            if u64::from(tag) < min_tag {
                return Err(DecodeError::Tag { tag });
            }
            min_tag = u64::from(tag) + 1;
            self.tagged_field(tag, &mut decode_field)?;
        }
        Ok(())
    }

    fn tagged_field(
        &mut self,
        tag: u32,
        decode_field: &mut impl FnMut(u32, &mut Reader) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let size = i64::from(self.uvarint()?);
        let size = self.bounded(size)?.ok_or(DecodeError::Null)?;
        let mut field = Reader { bytes: self.take(size)?, ..*self };
        if decode_field(tag, &mut field)? && field.left() > 0 {
            return Err(DecodeError::Tag { tag });
        }
        self.array_memory = field.array_memory;
        Ok(())
    }

    fn compact_length(&mut self) -> Result<i64, DecodeError> {
        // A compact length is stored plus 1, so that 0 means null.
        Ok(i64::from(self.uvarint()?) - 1)
    }

    /// Checks that a length fits the remaining input. Returns `None` for -1, which means null.
    fn bounded(&self, length: i64) -> Result<Option<usize>, DecodeError> {
        let left = self.left();
        match usize::try_from(length) {
            Ok(length) if length <= left => Ok(Some(length)),
            Err(_) if length == -1 => Ok(None),
            _ => Err(DecodeError::Length { length, left }),
        }
    }

    fn need(&self, needed: usize) -> Result<(), DecodeError> {
        let left = self.left();
        if left < needed { Err(DecodeError::Truncated { needed, left }) } else { Ok(()) }
    }
}

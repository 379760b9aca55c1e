//! Reading the fields of a record.

/// A cursor over a record's remaining bytes. Reads return `None` for a truncated or invalid field.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

impl<'a> Cursor<'a> {
    #[inline(always)]
    pub(super) fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    #[inline(always)]
    pub(super) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    /// Reads a 32-bit zigzag variable-length integer.
    #[inline(always)]
    pub(super) fn varint(&mut self) -> Option<i32> {
        let raw = u32::try_from(self.uvarint(5)?).ok()?;
        Some((raw >> 1) as i32 ^ -((raw & 1) as i32))
    }

    /// Reads a 64-bit zigzag variable-length integer.
    #[inline(always)]
    pub(super) fn varlong(&mut self) -> Option<i64> {
        let raw = self.uvarint(10)?;
        Some((raw >> 1) as i64 ^ -((raw & 1) as i64))
    }

    /// Reads length-prefixed bytes.
    #[inline(always)]
    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.varint()?;
        self.take(usize::try_from(length).ok()?)
    }

    /// Reads length-prefixed bytes, where length -1 means null.
    #[inline(always)]
    pub(super) fn nullable_bytes(&mut self) -> Option<Option<&'a [u8]>> {
        match self.varint()? {
            -1 => Some(None),
            length => self.take(usize::try_from(length).ok()?).map(Some),
        }
    }

    /// Reads an unsigned varint of at most `max_bytes` bytes, with fast paths for one and two bytes.
    #[inline(always)]
    fn uvarint(&mut self, max_bytes: u32) -> Option<u64> {
        match *self.0 {
            [low @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                Some(low.into())
            }
            [low, high @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                Some(u64::from(low & 0x7f) | u64::from(high) << 7)
            }
            _ => self.long_uvarint(max_bytes),
        }
    }

    fn long_uvarint(&mut self, max_bytes: u32) -> Option<u64> {
        let mut value = 0_u64;
        for index in 0..max_bytes {
            let byte = u64::from(self.byte()?);
            // The tenth byte has room for one bit.
            if index == 9 && byte > 1 {
                return None;
            }
            value |= (byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }
}

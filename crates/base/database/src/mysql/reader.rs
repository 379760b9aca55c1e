//! Reads the primitive types of the MySQL protocol and the binary log from a slice.

/// The reason that bytes cannot be decoded. The message never includes the bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed(pub &'static str);

/// The result of decoding.
pub type Parsed<T> = Result<T, Malformed>;

const TRUNCATED: Malformed = Malformed("it ends too early");

/// A cursor that decodes MySQL protocol values from a byte slice. It holds the unread bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Returns true if no bytes are left.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads this many bytes.
    #[inline]
    pub fn take(&mut self, count: usize) -> Parsed<&'a [u8]> {
        self.0.split_off(..count).ok_or(TRUNCATED)
    }

    /// Reads `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    /// Reads one byte.
    #[inline]
    pub fn byte(&mut self) -> Parsed<u8> {
        self.0.split_off_first().copied().ok_or(TRUNCATED)
    }

    /// Reads a little-endian integer of at most eight bytes.
    #[inline]
    pub fn le(&mut self, bytes: usize) -> Parsed<u64> {
        self.take(bytes).map(little_endian)
    }

    /// Reads a big-endian integer of at most eight bytes.
    #[inline]
    pub fn be(&mut self, bytes: usize) -> Parsed<u64> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads a length-encoded integer.
    #[inline]
    pub fn packed(&mut self) -> Parsed<u64> {
        match self.byte()? {
            0xFC => self.le(2),
            0xFD => self.le(3),
            0xFE => self.le(8),
            0xFB | 0xFF => Err(Malformed("it has an invalid length")),
            small => Ok(small.into()),
        }
    }

    /// Reads a byte string that is preceded by its length as a length-encoded integer.
    #[inline]
    pub fn packed_bytes(&mut self) -> Parsed<&'a [u8]> {
        let count = self.packed()?;
        self.take(usize::try_from(count).map_err(|_| TRUNCATED)?)
    }

    /// Reads a byte string that is preceded by a length field of `prefix` bytes. `prefix` must be
    /// at most 4.
    #[inline]
    pub fn prefixed(&mut self, prefix: usize) -> Parsed<&'a [u8]> {
        let count = self.le(prefix)?;
        self.take(count as usize)
    }

    /// Reads bytes up to a NUL, and skips the NUL.
    pub(crate) fn terminated(&mut self) -> Parsed<&'a [u8]> {
        let text = self.take(self.0.iter().position(|byte| *byte == 0).ok_or(TRUNCATED)?)?;
        self.byte().map(|_| text)
    }
}

/// Converts at most eight little-endian bytes to an integer.
#[inline]
pub fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns a bit of a bitmap whose lowest bit comes first.
#[inline]
pub fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// Decodes UTF-8, replacing invalid sequences.
pub fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

//! Reads the fields of binary messages with bounds checks and without copying.

use bytes::{Buf, Bytes};

use crate::offset::lsn::Lsn;

/// An error in decoding a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The message ends inside a field.
    #[error("the message is truncated in field {0}")]
    Short(&'static str),
    /// The message has bytes after its last field.
    #[error("the message has {0} trailing bytes")]
    Trailing(usize),
    /// A name is not UTF-8.
    #[error("{0} is not valid UTF-8")]
    Text(&'static str),
    /// A field has a value that the protocol does not define.
    #[error("{0} has the undefined value {1}")]
    Value(&'static str, i64),
    /// A message that this release does not know.
    #[error("message type {0:?} is unknown to this release")]
    Unknown(char),
}

/// Reads fields from the front of a message.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    bytes: Bytes,
}

impl Cursor {
    pub(crate) const fn new(bytes: Bytes) -> Self {
        Self { bytes }
    }

    #[inline]
    pub(crate) fn left(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn u8(&mut self, field: &'static str) -> Result<u8, DecodeError> {
        self.bytes.try_get_u8().map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn u16(&mut self, field: &'static str) -> Result<u16, DecodeError> {
        self.bytes.try_get_u16().map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn u32(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        self.bytes.try_get_u32().map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn i32(&mut self, field: &'static str) -> Result<i32, DecodeError> {
        self.bytes.try_get_i32().map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn i64(&mut self, field: &'static str) -> Result<i64, DecodeError> {
        self.bytes.try_get_i64().map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn lsn(&mut self, field: &'static str) -> Result<Lsn, DecodeError> {
        self.bytes.try_get_u64().map(Lsn).map_err(|_| DecodeError::Short(field))
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize, field: &'static str) -> Result<Bytes, DecodeError> {
        if len > self.bytes.len() {
            return Err(DecodeError::Short(field));
        }
        Ok(self.bytes.split_to(len))
    }

    /// Reads a NUL-terminated string.
    #[inline]
    pub(crate) fn text(&mut self, field: &'static str) -> Result<String, DecodeError> {
        let end = self.bytes.iter().position(|byte| *byte == 0);
        let text = self.take(end.ok_or(DecodeError::Short(field))?, field)?;
        self.bytes.advance(1);
        String::from_utf8(text.into()).map_err(|_| DecodeError::Text(field))
    }

    /// Returns the unread bytes.
    #[inline]
    pub(crate) fn rest(self) -> Bytes {
        self.bytes
    }

    /// Checks that all bytes were read.
    #[inline]
    pub(crate) fn end(&self) -> Result<(), DecodeError> {
        match self.left() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }
}

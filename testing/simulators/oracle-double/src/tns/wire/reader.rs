//! Reads message fields. A request has no length prefix: it ends with its last field, which may be
//! in any packet.

use std::io::{self, ErrorKind, Read, Take};

use crate::tns::wire::writer::CHUNKED;

/// Maximum size of one request, in bytes.
const LONGEST_REQUEST: u64 = 16 << 20;
/// The length byte that means NULL.
const NULL: u8 = 255;

/// Returns the error for an invalid request.
pub(crate) fn malformed(what: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what.into())
}

/// The type of a field to skip.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    Byte,
    Integer,
    /// A presence byte followed by a length or count.
    Pointer,
    Counted,
}

/// A reader for one request.
pub(crate) struct Reader<'a>(Take<&'a mut dyn Read>);

impl<'a> Reader<'a> {
    pub(crate) fn new(source: &'a mut dyn Read) -> Self {
        Self(Read::take(source, LONGEST_REQUEST))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    pub(crate) fn byte(&mut self) -> io::Result<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn word(&mut self) -> io::Result<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(crate) fn raw(&mut self, length: u64) -> io::Result<Vec<u8>> {
        if length > self.0.limit() {
            return Err(malformed(format!("a request of more than {LONGEST_REQUEST} bytes")));
        }
        let mut bytes = vec![0; length as usize];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    pub(crate) fn integer(&mut self) -> io::Result<u64> {
        let mut bytes = [0; size_of::<u64>()];
        let unused = bytes.len().checked_sub(self.byte()?.into());
        let unused = unused.ok_or_else(|| malformed("an integer that is negative or too long"))?;
        self.0.read_exact(&mut bytes[unused..]).map(|()| u64::from_be_bytes(bytes))
    }

    /// Reads a pointer field and returns its length or count.
    pub(crate) fn pointer(&mut self) -> io::Result<u64> {
        self.byte()?;
        self.integer()
    }

    pub(crate) fn string(&mut self) -> io::Result<Vec<u8>> {
        match self.byte()? {
            NULL => Ok(Vec::new()),
            CHUNKED => self.chunks(),
            length => self.raw(length.into()),
        }
    }

    fn chunks(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while let length @ 1.. = self.integer()? {
            bytes.extend(self.raw(length)?);
        }
        Ok(bytes)
    }

    /// Reads a string whose length was sent earlier. An empty string is not sent.
    pub(crate) fn announced(&mut self, length: u64) -> io::Result<Vec<u8>> {
        if length == 0 { Ok(Vec::new()) } else { self.string() }
    }

    pub(crate) fn counted(&mut self) -> io::Result<Vec<u8>> {
        let length = self.integer()?;
        self.announced(length)
    }

    /// Reads `count` items. Each item takes at least one byte, so the request size limit bounds the
    /// list.
    pub(crate) fn list<T>(
        &mut self,
        count: u64,
        mut item: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> io::Result<Vec<T>> {
        (0..count).map(|_| item(self)).collect()
    }

    pub(crate) fn skip(&mut self, fields: &[Field]) -> io::Result<()> {
        fields.iter().try_for_each(|field| match field {
            Field::Byte => self.byte().map(drop),
            Field::Integer => self.integer().map(drop),
            Field::Pointer => self.pointer().map(drop),
            Field::Counted => self.counted().map(drop),
        })
    }

    /// Skips fields that only some versions or calls have.
    pub(crate) fn skip_if(&mut self, present: bool, fields: &[Field]) -> io::Result<()> {
        if present { self.skip(fields) } else { Ok(()) }
    }
}

/// Decodes client text as UTF-8.
pub(crate) fn text(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes).map_err(|_| malformed("text that is not UTF-8"))
}

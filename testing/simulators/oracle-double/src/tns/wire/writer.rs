//! Writes message fields.

/// Maximum length of a string with a one-byte length prefix.
const LONGEST_SHORT: usize = 252;
/// The length byte that means that chunks follow.
pub(crate) const CHUNKED: u8 = 254;
const CHUNK: usize = 32767;

/// A buffer of encoded messages.
#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn byte(&mut self, byte: u8) -> &mut Self {
        self.raw(&[byte])
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Writes empty fields. An empty byte, integer or string is encoded as one zero byte.
    pub(crate) fn zeros(&mut self, fields: usize) -> &mut Self {
        self.0.resize(self.0.len() + fields, 0);
        self
    }

    pub(crate) fn word(&mut self, word: u16) -> &mut Self {
        self.raw(&word.to_be_bytes())
    }

    /// Writes a variable-length integer: a length byte, then the significant bytes.
    pub(crate) fn integer(&mut self, integer: impl Into<u64>) -> &mut Self {
        let bytes = integer.into().to_be_bytes();
        let needed = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
        self.byte(needed.len() as u8).raw(needed)
    }

    pub(crate) fn count(&mut self, count: usize) -> &mut Self {
        self.integer(count as u64)
    }

    /// Writes length-prefixed bytes. An empty string means NULL.
    pub(crate) fn string(&mut self, bytes: &[u8]) -> &mut Self {
        if bytes.len() <= LONGEST_SHORT {
            return self.byte(bytes.len() as u8).raw(bytes);
        }
        self.byte(CHUNKED);
        for chunk in bytes.chunks(CHUNK) {
            self.count(chunk.len()).raw(chunk);
        }
        self.count(0)
    }

    /// Writes a length and, unless it is zero, a string with its own length prefix.
    pub(crate) fn counted(&mut self, bytes: &[u8]) -> &mut Self {
        self.count(bytes.len());
        if bytes.is_empty() { self } else { self.string(bytes) }
    }
}

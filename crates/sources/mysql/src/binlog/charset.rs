//! Decodes text in the server's character sets.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_database::mysql::reader::{Malformed, Parsed};

const INVALID: Malformed = Malformed("it is not valid in the column's character set");

/// A decoder for one character set.
#[derive(Clone, Debug, Default)]
pub(crate) enum Charset {
    #[default]
    Utf8,
    /// The function reads a code unit in the character set's byte order.
    Utf16(fn([u8; 2]) -> u16),
    Utf32,
    Gb18030,
    Mapped(Arc<CodeTable>),
}

/// The server's own conversion table for a character set with one to three bytes per character.
/// Other libraries' tables differ from the server's in some characters.
#[derive(Debug)]
pub(crate) struct CodeTable {
    /// The characters of one byte.
    single: [Option<char>; 256],
    /// The characters of two or three bytes.
    longer: HashMap<u32, char>,
    extends_ascii: bool,
}

impl CodeTable {
    /// Builds a conversion table from a map of characters. Each key is a character's bytes, read as
    /// a big-endian number.
    pub(crate) fn new(mut longer: HashMap<u32, char>) -> Self {
        let single: [_; 256] = std::array::from_fn(|byte| longer.remove(&(byte as u32)));
        let extends_ascii = (0..128_u8).all(|byte| single[usize::from(byte)] == Some(byte.into()));
        Self { single, longer, extends_ascii }
    }

    fn decode(&self, mut bytes: &[u8], out: &mut String) -> Option<()> {
        while let Some(&first) = bytes.split_off_first() {
            let mut code = u32::from(first);
            let mut found = self.single[usize::from(first)];
            // Add bytes, up to three in all, until they form a character.
            while found.is_none() && code < 0x1_0000 {
                code = code << 8 | u32::from(*bytes.split_off_first()?);
                found = self.longer.get(&code).copied();
            }
            out.push(found?);
        }
        Some(())
    }
}

impl Charset {
    /// Returns the decoder for the character set `name`, or `None` if decoding needs a conversion
    /// table from the server.
    fn built_in(name: &str) -> Option<Self> {
        Some(match name {
            "" | "binary" | "utf8mb3" | "utf8mb4" => Self::Utf8,
            "utf16" | "ucs2" => Self::Utf16(u16::from_be_bytes),
            "utf16le" => Self::Utf16(u16::from_le_bytes),
            "utf32" => Self::Utf32,
            "gb18030" => Self::Gb18030,
            _ => return None,
        })
    }

    /// Decodes `bytes`. The returned text is stored in `scratch`, unless the bytes are already
    /// UTF-8.
    #[inline]
    pub(crate) fn decode<'a>(&self, bytes: &'a [u8], scratch: &'a mut String) -> Parsed<&'a str> {
        scratch.clear();
        let decoded = match self {
            Self::Utf8 => match str::from_utf8(bytes) {
                Ok(text) => return Ok(text),
                Err(_) => decode_with_surrogates(bytes, scratch),
            },
            Self::Mapped(table) if table.extends_ascii && bytes.is_ascii() => {
                return str::from_utf8(bytes).map_err(|_| INVALID);
            }
            Self::Mapped(table) => table.decode(bytes, scratch),
            Self::Utf16(unit) => {
                let (units, rest) = bytes.as_chunks();
                let mut letters = char::decode_utf16(units.iter().copied().map(unit));
                letters
                    .try_for_each(|decoded| decoded.ok().map(|letter| scratch.push(letter)))
                    .filter(|()| rest.is_empty())
            }
            Self::Utf32 => {
                let (units, rest) = bytes.as_chunks();
                let mut codes = units.iter().map(|unit| u32::from_be_bytes(*unit));
                let mut is_valid = rest.is_empty();
                while is_valid && let Some(code) = codes.next() {
                    let letter =
                        char::from_u32(code).or_else(|| surrogate_pair(code, codes.next()?));
                    is_valid = letter.map(|letter| scratch.push(letter)).is_some();
                }
                is_valid.then_some(())
            }
            Self::Gb18030 => encoding_rs::GB18030
                .decode_without_bom_handling_and_without_replacement(bytes)
                .map(|text| scratch.push_str(&text)),
        };
        decoded.map(|()| scratch.as_str()).ok_or(INVALID)
    }

    /// Decodes a name or a statement, replacing invalid bytes, because such text must not stop the
    /// stream.
    pub(crate) fn lossy(&self, bytes: &[u8]) -> String {
        self.decode(bytes, &mut String::new())
            .map_or_else(|_| highwater_database::mysql::reader::lossy(bytes), str::to_owned)
    }
}

/// Returns the character that two UTF-16 surrogates encode.
fn surrogate_pair(high: u32, low: u32) -> Option<char> {
    let units = [u16::try_from(high).ok()?, u16::try_from(low).ok()?];
    char::decode_utf16(units).next()?.ok().filter(|letter| letter.len_utf16() == 2)
}

/// Decodes UTF-8 in which a character may be written as two surrogates of three bytes each
/// (CESU-8). MariaDB accepts such text as valid.
#[cold]
fn decode_with_surrogates(mut bytes: &[u8], out: &mut String) -> Option<()> {
    let surrogate = |bytes: &mut &[u8]| match *bytes.split_off(..3)? {
        [0xED, second @ 0xA0..=0xBF, third @ 0x80..=0xBF] => {
            Some(0xD000 | u32::from(second & 0x3F) << 6 | u32::from(third & 0x3F))
        }
        _ => None,
    };
    while let Some(chunk) = bytes.utf8_chunks().next() {
        out.push_str(chunk.valid());
        bytes = &bytes[chunk.valid().len()..];
        if !bytes.is_empty() {
            out.push(surrogate_pair(surrogate(&mut bytes)?, surrogate(&mut bytes)?)?);
        }
    }
    Some(())
}

/// The character sets of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Charsets {
    /// The character set of each collation id.
    pub(crate) names: HashMap<u64, String>,
    /// The conversion tables that have been read from the server, by character set name.
    pub(crate) tables: HashMap<String, Charset>,
}

impl Charsets {
    pub(crate) fn name(&self, collation: u64) -> Option<&str> {
        self.names.get(&collation).map(String::as_str)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Charset> {
        Charset::built_in(name).or_else(|| self.tables.get(name).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surrogates_are_decoded_only_in_pairs() {
        let decode = |charset: Charset, bytes: &[u8]| {
            charset.decode(bytes, &mut String::new()).map(str::to_owned).ok()
        };
        let high = &b"\xED\xA0\xBD"[..];
        let low = &b"\xED\xB8\x80"[..];
        let text = [b"a", high, low, "é".as_bytes(), high, low].concat();
        assert_eq!(decode(Charset::Utf8, &text).unwrap(), "a😀é😀");
        for bad in [high.to_vec(), [low, high].concat(), [high, b"abc"].concat(), vec![0xFF]] {
            assert_eq!(decode(Charset::Utf8, &bad), None, "{bad:?}");
        }
        assert_eq!(decode(Charset::Utf32, b"\0\0\xD8\x3D\0\0\xDE\0").unwrap(), "😀");
        assert_eq!(decode(Charset::Utf32, b"\0\0\xD8\x3D\0\0\0a"), None);
    }
}

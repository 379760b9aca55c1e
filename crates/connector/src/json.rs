//! A JSON writer with a reusable buffer, for the keys and values of
//! [`SourceRecord`](crate::SourceRecord)s.

use std::io::Write as _;
use std::ops::Range;

use bytes::{Bytes, BytesMut};

/// Size of each allocation in bytes. Many records share one block.
const BLOCK: usize = 64 * 1024;

/// A writer that produces consecutive JSON texts from reused buffers.
#[derive(Debug, Default)]
pub struct Json {
    /// The JSON text that is currently being written. It is a `Vec` because that is fastest for
    /// many small appends.
    text: Vec<u8>,
    /// The shared block into which finished texts are copied.
    block: BytesMut,
    /// Whether strings are escaped in the same way as by Jackson, the JSON library that Kafka
    /// Connect uses.
    java: bool,
}

impl Json {
    /// Creates a writer that escapes strings byte for byte as Kafka Connect's converter does.
    pub fn java() -> Self {
        Self { java: true, ..Self::default() }
    }

    /// Returns true if `text` can be put in a JSON string without escaping any character.
    #[inline]
    pub fn is_plain(text: &str) -> bool {
        first_special(text.as_bytes()).is_none()
    }

    /// Appends text that is already valid JSON.
    #[inline]
    pub fn raw(&mut self, json: &str) {
        self.text.extend_from_slice(json.as_bytes());
    }

    /// Appends the text that `other` is writing.
    #[inline]
    pub fn append(&mut self, other: &Self) {
        self.text.extend_from_slice(&other.text);
    }

    /// Appends an integer.
    #[inline]
    pub fn int(&mut self, number: i128) {
        let mut digits = itoa::Buffer::new();
        match i64::try_from(number) {
            Ok(number) => self.raw(digits.format(number)),
            Err(_) => self.raw(digits.format(number)),
        }
    }

    /// Appends a quoted and escaped string.
    #[inline]
    pub fn string(&mut self, text: &str) {
        self.text.push(b'"');
        if self.java {
            self.escaped_as_jackson(text);
        } else {
            self.escaped(text.as_bytes());
        }
        self.text.push(b'"');
    }

    /// Appends the concatenation of `parts` as one string. The parts must not need escaping.
    #[inline]
    pub fn plain_string(&mut self, parts: &[&str]) {
        self.text.push(b'"');
        for part in parts {
            self.raw(part);
        }
        self.text.push(b'"');
    }

    /// Appends `digits` unchanged if they are a valid JSON number, and otherwise as a string.
    pub fn number(&mut self, digits: &str) {
        if is_number(digits.as_bytes()) {
            self.raw(digits);
        } else {
            self.string(digits);
        }
    }

    /// Returns the number of bytes written since the last [`Json::finish`].
    #[inline]
    pub const fn len(&self) -> usize {
        self.text.len()
    }

    /// Returns true if the current text is empty.
    pub const fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Appends a copy of the bytes at `place` in the JSON text written so far. Does nothing if the
    /// range is out of bounds.
    #[inline]
    pub fn again(&mut self, place: Range<usize>) {
        if self.text.get(place.clone()).is_some() {
            self.text.extend_from_within(place);
        }
    }

    /// Discards the bytes written since the last [`Json::finish`].
    #[inline]
    pub fn discard(&mut self) {
        self.text.clear();
    }

    /// Returns the JSON text written so far, and resets the writer for the next text. Short texts
    /// share one allocation.
    pub fn finish(&mut self) -> Bytes {
        if self.text.len() >= BLOCK {
            return std::mem::take(&mut self.text).into();
        }
        if self.block.capacity() < self.text.len() {
            self.block.reserve(BLOCK);
        }
        self.block.extend_from_slice(&self.text);
        self.text.clear();
        self.block.split().freeze()
    }

    /// Consumes the writer and returns the current text as a string.
    pub fn into_text(self) -> String {
        String::from_utf8(self.text).unwrap_or_default()
    }

    #[inline]
    fn escaped(&mut self, text: &[u8]) {
        let mut rest = text;
        while let Some(at) = first_special(rest)
            && let Some((plain, [special, behind @ ..])) = rest.split_at_checked(at)
        {
            self.text.extend_from_slice(plain);
            self.escape(*special);
            rest = behind;
        }
        self.text.extend_from_slice(rest);
    }

    /// Escapes `text` as Jackson's `UTF8JsonGenerator` does: with short escapes, upper-case hex
    /// digits, and surrogate pairs above U+FFFF.
    fn escaped_as_jackson(&mut self, text: &str) {
        let plain = |c: char| c >= ' ' && c != '"' && c != '\\' && c.len_utf16() == 1;
        if text.chars().all(plain) {
            return self.raw(text);
        }
        let mut buffer = [0; 4];
        for c in text.chars() {
            match c {
                '\u{8}' => self.raw("\\b"),
                '\u{c}' => self.raw("\\f"),
                '"' | '\\' | '\n' | '\r' | '\t' => self.escape(c as u8),
                c if plain(c) => self.raw(c.encode_utf8(&mut buffer)),
                c => {
                    for unit in c.encode_utf16(&mut [0; 2]) {
                        let _ = write!(self.text, "\\u{unit:04X}");
                    }
                }
            }
        }
    }

    fn escape(&mut self, byte: u8) {
        match byte {
            b'"' => self.raw("\\\""),
            b'\\' => self.raw("\\\\"),
            b'\n' => self.raw("\\n"),
            b'\r' => self.raw("\\r"),
            b'\t' => self.raw("\\t"),
            other => {
                let _ = write!(self.text, "\\u{other:04x}");
            }
        }
    }
}

/// Returns the index of the first byte that JSON escapes in a string.
#[inline]
pub(crate) fn first_special(text: &[u8]) -> Option<usize> {
    let found = |at: usize, word: &[u8; 8]| {
        let marks = special_bytes(u64::from_le_bytes(*word));
        (marks != 0).then(|| at + marks.trailing_zeros() as usize / 8)
    };
    let Some(last) = text.last_chunk() else {
        return text.iter().position(|byte| *byte < 0x20 || *byte == b'"' || *byte == b'\\');
    };
    let mut words = text.as_chunks().0.iter().enumerate();
    // The last word overlaps the others, which saves a loop over the remaining bytes.
    words.find_map(|(index, word)| found(8 * index, word)).or_else(|| found(text.len() - 8, last))
}

/// Tests the eight bytes of `word` at once, and sets the high bit of each byte that JSON must
/// escape.
///
/// It uses the zero-byte test `(x - 1) & !x & 0x80`. A borrow can also mark later bytes, so only
/// the lowest marked byte is reliable.
#[inline]
const fn special_bytes(word: u64) -> u64 {
    const ONES: u64 = u64::MAX / 0xff;
    const HIGH: u64 = ONES << 7;
    let control = word.wrapping_sub(ONES * 0x20) & !word;
    let quote = word ^ (ONES * b'"' as u64);
    let slash = word ^ (ONES * b'\\' as u64);
    (control | (quote.wrapping_sub(ONES) & !quote) | (slash.wrapping_sub(ONES) & !slash)) & HIGH
}

/// Returns true if `text` is a JSON number (RFC 8259, section 6).
fn is_number(text: &[u8]) -> bool {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let (whole, rest) = digits(text);
    if whole.is_empty() || (whole.len() > 1 && whole.starts_with(b"0")) {
        return false;
    }
    let rest = match rest.strip_prefix(b".").map(digits) {
        Some(([], _)) => return false,
        Some((_, rest)) => rest,
        None => rest,
    };
    match rest {
        [] => true,
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
            matches!(digits(exponent), ([_, ..], []))
        }
        _ => false,
    }
}

/// Splits `text` into its leading digits and the rest.
fn digits(text: &[u8]) -> (&[u8], &[u8]) {
    let end = text.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(text.len());
    text.split_at(end)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn any_string_round_trips(text in ".*", control in "[\\x00-\\x1f\"\\\\]{0,8}") {
            let text = format!("{text}{control}");
            let mut json = Json::default();
            json.string(&text);
            let back: String = serde_json::from_slice(&json.finish()).unwrap();
            prop_assert_eq!(&back, &text);
            let mut java = Json::java();
            java.string(&text);
            let back: String = serde_json::from_slice(&java.finish()).unwrap();
            prop_assert_eq!(back, text);
        }

        #[test]
        fn the_first_special_byte_is_found(text in "[ !#\\[\\]aé]{0,20}[\\x00-\\x23\\\\]{0,3}[ !#a]{0,9}") {
            let expected = text.bytes().position(|byte| byte < b' ' || b"\"\\".contains(&byte));
            prop_assert_eq!(first_special(text.as_bytes()), expected);
        }

        #[test]
        fn any_digits_give_valid_json(text in "[-+0-9.eE]{0,10}") {
            let mut json = Json::default();
            json.number(&text);
            let written = json.finish();
            prop_assert!(serde_json::from_slice::<serde_json::Value>(&written).is_ok());
            let number = serde_json::from_str::<serde_json::Number>(&text).is_ok();
            prop_assert_eq!(written.as_ref() == text.as_bytes(), number);
        }
    }

    #[test]
    fn consecutive_texts_of_any_length_are_intact() {
        let mut json = Json::default();
        for length in [0, 1, BLOCK - 3, BLOCK - 2, BLOCK, 3 * BLOCK, 1] {
            let text = "x".repeat(length);
            json.string(&text);
            assert_eq!(json.len(), length + 2);
            assert_eq!(json.finish(), format!("\"{text}\""));
            assert!(json.is_empty());
        }
    }

    #[test]
    fn again_copies_a_written_range() {
        let mut json = Json::default();
        json.raw("[1,");
        json.plain_string(&["a", "b"]);
        json.raw(",");
        json.again(1..7);
        json.again(40..41);
        json.raw("]");
        assert_eq!(json.finish(), r#"[1,"ab",1,"ab"]"#);
    }

    #[test]
    fn numbers_keep_their_digits() {
        for text in ["0", "-0", "1e-40", "1e+308", "0.1", "1234567890123456789"] {
            assert!(is_number(text.as_bytes()), "{text}");
        }
        for text in ["", "-", "NaN", "Infinity", "-Infinity", "01", "1.", ".5", "1e", "1e+"] {
            assert!(!is_number(text.as_bytes()), "{text}");
        }
    }
}

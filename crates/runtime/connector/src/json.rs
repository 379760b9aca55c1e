//! A JSON writer with a reusable buffer, for the keys and values of
//! [`SourceRecord`](crate::SourceRecord)s.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use highwater_connect_data::json_string::{self, Escapes, first_special};

use crate::json_scanner::after_number;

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
    escapes: Escapes,
}

impl Json {
    /// Creates a writer that escapes strings byte for byte as Kafka Connect's converter does.
    pub fn java() -> Self {
        Self { escapes: Escapes::Jackson, ..Self::default() }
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
        // Formatting an `i64` is faster than formatting an `i128`.
        match i64::try_from(number) {
            Ok(number) => self.raw(digits.format(number)),
            Err(_) => self.raw(digits.format(number)),
        }
    }

    /// Appends a quoted and escaped string.
    #[inline]
    pub fn string(&mut self, text: &str) {
        json_string::write(&mut self.text, text, self.escapes);
    }

    /// Appends the concatenation of `parts` as one string. The parts must not need escaping.
    #[inline]
    pub fn plain_string(&mut self, parts: &[&str]) {
        json_string::write_plain(&mut self.text, parts);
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
}

fn is_number(text: &[u8]) -> bool {
    after_number(text).is_some_and(<[u8]>::is_empty)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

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

//! Writes JSON strings for the encoders, the converters and the data streams.

use std::io::Write as _;

/// The choice among equivalent escape sequences. Keys are compared and partitioned as bytes, so an
/// output must keep the style with which it was released.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Escapes {
    /// The style of the default record format, which has `\u0008` and `\u000c` for `\b` and `\f`.
    #[default]
    Record,
    /// The style of `serde_json`.
    Serde,
    /// The style of Kafka Connect's JSON library, which has uppercase hexadecimal digits, and
    /// surrogate pairs above U+FFFF.
    Jackson,
}

impl Escapes {
    #[inline]
    fn find(self, text: &[u8]) -> Option<usize> {
        if self == Self::Jackson { find::<true>(text) } else { find::<false>(text) }
    }
}

/// Appends a quoted and escaped string.
#[inline]
pub fn write(out: &mut Vec<u8>, text: &str, escapes: Escapes) {
    out.push(b'"');
    let mut rest = text;
    while let Some(at) = escapes.find(rest.as_bytes())
        && let Some((plain, special)) = rest.split_at_checked(at)
    {
        out.extend_from_slice(plain.as_bytes());
        rest = escape_first(out, special, escapes);
    }
    out.extend_from_slice(rest.as_bytes());
    out.push(b'"');
}

/// Appends the concatenation of `parts` as one string. The parts must not need escaping.
#[inline]
pub fn write_plain(out: &mut Vec<u8>, parts: &[&str]) {
    out.push(b'"');
    for part in parts {
        out.extend_from_slice(part.as_bytes());
    }
    out.push(b'"');
}

/// Returns the index of the first byte that JSON must escape in a string.
#[inline]
pub fn first_special(text: &[u8]) -> Option<usize> {
    find::<false>(text)
}

/// Escapes the first character of `text`, and returns the rest.
fn escape_first<'a>(out: &mut Vec<u8>, text: &'a str, escapes: Escapes) -> &'a str {
    let mut letters = text.chars();
    let Some(letter) = letters.next() else { return text };
    match letter {
        '"' => out.extend_from_slice(br#"\""#),
        '\\' => out.extend_from_slice(br"\\"),
        '\n' => out.extend_from_slice(br"\n"),
        '\r' => out.extend_from_slice(br"\r"),
        '\t' => out.extend_from_slice(br"\t"),
        '\u{8}' if escapes != Escapes::Record => out.extend_from_slice(br"\b"),
        '\u{c}' if escapes != Escapes::Record => out.extend_from_slice(br"\f"),
        _ => {
            for unit in letter.encode_utf16(&mut [0; 2]) {
                // Writing to a vector cannot fail.
                let _ = match escapes {
                    Escapes::Jackson => write!(out, "\\u{unit:04X}"),
                    Escapes::Record | Escapes::Serde => write!(out, "\\u{unit:04x}"),
                };
            }
        }
    }
    letters.as_str()
}

/// Finds the first byte to escape. With `PAIRS`, the start of a character above U+FFFF is one too.
#[inline]
fn find<const PAIRS: bool>(text: &[u8]) -> Option<usize> {
    let find_in_word = |at: usize, word: &[u8; 8]| {
        let marks = special_bytes::<PAIRS>(u64::from_le_bytes(*word));
        (marks != 0).then(|| at + marks.trailing_zeros() as usize / 8)
    };
    // A text shorter than one word of eight bytes is searched byte by byte.
    let Some(last) = text.last_chunk() else {
        let is_special =
            |byte: &u8| matches!(byte, ..0x20 | b'"' | b'\\') || PAIRS && *byte >= 0xF0;
        return text.iter().position(is_special);
    };
    let mut words = text.as_chunks().0.iter().enumerate();
    // The last word overlaps the others, which saves a loop over the remaining bytes.
    words
        .find_map(|(index, word)| find_in_word(8 * index, word))
        .or_else(|| find_in_word(text.len() - 8, last))
}

/// Tests the eight bytes of `word` at once, and sets the high bit of each byte to escape.
///
/// It uses the zero-byte test `(x - 1) & !x & 0x80`. A borrow can also mark later bytes, so only
/// the lowest marked byte is reliable.
#[inline]
const fn special_bytes<const PAIRS: bool>(word: u64) -> u64 {
    const ONES: u64 = u64::MAX / 0xff;
    const HIGH: u64 = ONES << 7;
    let control = word.wrapping_sub(ONES * 0x20) & !word;
    let quote = word ^ (ONES * b'"' as u64);
    let slash = word ^ (ONES * b'\\' as u64);
    let punctuation = (quote.wrapping_sub(ONES) & !quote) | (slash.wrapping_sub(ONES) & !slash);
    // In UTF-8, a character above U+FFFF starts with four set bits.
    let pair = if PAIRS { word & (word << 1) & (word << 2) & (word << 3) } else { 0 };
    (control | punctuation | pair) & HIGH
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn written(text: &str, escapes: Escapes) -> String {
        let mut out = Vec::new();
        write(&mut out, text, escapes);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn each_style_keeps_its_released_bytes() {
        for (escapes, expected) in [
            (Escapes::Record, r#""😀é€\u0008\u000c\u001f\n\r\t\"\\/""#),
            (Escapes::Serde, r#""😀é€\b\f\u001f\n\r\t\"\\/""#),
            (Escapes::Jackson, r#""\uD83D\uDE00é€\b\f\u001F\n\r\t\"\\/""#),
        ] {
            assert_eq!(written("😀é€\u{8}\u{c}\u{1f}\n\r\t\"\\/", escapes), expected);
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn strings_agree_with_serde(text in r#"(.{0,12}[\x00-\x23\\😀\x{ffff}]?){0,3}"#) {
            prop_assert_eq!(written(&text, Escapes::Serde), serde_json::to_string(&text)?);
            for escapes in [Escapes::Record, Escapes::Jackson] {
                prop_assert_eq!(&serde_json::from_str::<String>(&written(&text, escapes))?, &text);
            }
            prop_assert!(written(&text, Escapes::Jackson).chars().all(|it| it.len_utf16() == 1));
        }

        #[test]
        fn the_first_special_byte_is_found(text in "[ !#\\[\\]aé]{0,20}[\\x00-\\x23\\\\]{0,3}[ !#a]{0,9}") {
            let expected = text.bytes().position(|byte| byte < b' ' || b"\"\\".contains(&byte));
            prop_assert_eq!(first_special(text.as_bytes()), expected);
        }
    }
}

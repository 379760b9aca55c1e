//! Reads JSON that Highwater has written itself, without the general parser.

use std::fmt::Write;

use highwater_connect_data::json_string::first_special;
use serde::Deserialize as _;
use serde_json::value::RawValue;

/// A fast scanner for compact JSON that Highwater wrote itself. It holds the unread text. A method
/// that returns `None` has consumed nothing, and its caller falls back to the general parser.
#[derive(Clone, Copy, Debug)]
pub struct JsonScanner<'a>(pub &'a str);

impl<'a> JsonScanner<'a> {
    /// Consumes `token`, or returns `None` if the remaining input does not start with it.
    #[inline(always)]
    pub fn expect(&mut self, token: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(token)?;
        Some(())
    }

    /// Reads `length` bytes.
    #[inline(always)]
    pub fn take(&mut self, length: usize) -> Option<&'a str> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    /// Consumes a JSON string and returns its content. Returns `None` if the string contains an
    /// escape sequence.
    #[inline(always)]
    pub fn text(&mut self) -> Option<&'a str> {
        let inside = self.0.strip_prefix('"')?;
        let (text, rest) = inside.split_at_checked(first_special(inside.as_bytes())?)?;
        self.0 = rest.strip_prefix('"')?;
        Some(text)
    }

    /// Consumes a non-negative integer of at most 19 digits. A following fraction or exponent is
    /// not consumed.
    #[inline(always)]
    pub fn number<N: TryFrom<u64>>(&mut self) -> Option<N> {
        let mut length = 0;
        let mut value = 0_u64;
        for digit in self.0.bytes().map(|byte| byte.wrapping_sub(b'0')).take_while(|it| *it < 10) {
            (length, value) = (length + 1, value.wrapping_mul(10).wrapping_add(digit.into()));
        }
        // JSON forbids leading zeros, and more than 19 digits may have wrapped around.
        let is_valid = length == 1 || (2..=19).contains(&length) && !self.0.starts_with('0');
        let value = N::try_from(value).ok().filter(|_| is_valid)?;
        self.take(length).map(|_| value)
    }

    /// Reads `prefix` and then a value. If either does not match, consumes nothing and returns
    /// `None`.
    #[inline(always)]
    pub fn after<T>(
        &mut self,
        prefix: &str,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let mut rest = Self(self.0.strip_prefix(prefix)?);
        let value = read(&mut rest)?;
        *self = rest;
        Some(value)
    }

    /// Reads `prefix` and then a string without escape sequences. Unlike [`Self::after`] with
    /// [`Self::text`], it is inlined as a whole.
    #[inline(always)]
    pub(crate) fn text_after(&mut self, prefix: &str) -> Option<&'a str> {
        let mut rest = Self(self.0.strip_prefix(prefix)?);
        let text = rest.text()?;
        *self = rest;
        Some(text)
    }

    /// Reads `null`, or else a value.
    #[inline(always)]
    pub fn nullable<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.expect("null").is_some() { Some(None) } else { read(self).map(Some) }
    }

    /// Reads a non-empty object whose names have no escape sequences, and calls `member` to read
    /// the value of each member.
    #[inline(always)]
    pub fn object(
        &mut self,
        mut member: impl FnMut(&mut Self, &'a str) -> Option<()>,
    ) -> Option<()> {
        let mut rest = Self(self.0.strip_prefix('{')?);
        loop {
            let name = rest.text()?;
            rest.expect(":")?;
            member(&mut rest, name)?;
            if rest.expect(",").is_none() {
                self.0 = rest.0.strip_prefix('}')?;
                return Some(());
            }
        }
    }

    /// Consumes any value with `serde_json`, and returns its unparsed text.
    #[inline]
    pub fn raw(&mut self) -> Option<&'a RawValue> {
        // The parser would skip white space, which the value's length does not include.
        let text = Some(self.0).filter(|text| !text.starts_with([' ', '\t', '\r', '\n']))?;
        let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
        self.take(value.get().len()).map(|_| value)
    }

    /// Consumes any value, and returns its unparsed text. Numbers and booleans need no parser.
    #[inline]
    pub fn literal(&mut self) -> Option<&'a str> {
        let rest = match self.0.as_bytes() {
            number @ [b'-' | b'0'..=b'9', ..] => after_number(number)?,
            word @ [b't', ..] => word.strip_prefix(b"true")?,
            word @ [b'f', ..] => word.strip_prefix(b"false")?,
            _ => return self.raw().map(RawValue::get),
        };
        self.take(self.0.len() - rest.len())
    }

    /// Consumes any string and returns its content. Only a string with an escape sequence is
    /// assembled in a `Buffer`.
    #[inline]
    pub fn string<T, Buffer>(&mut self) -> Option<T>
    where
        T: From<&'a str> + From<Buffer>,
        Buffer: Default + Write,
    {
        match self.text() {
            Some(text) => Some(text.into()),
            None => {
                let mut text = Buffer::default();
                self.unescape_into(&mut text).map(|()| text.into())
            }
        }
    }

    /// Consumes any string, and appends its content to `out`. After a failure, `out` may have a part of it.
    pub fn unescape_into(&mut self, out: &mut impl Write) -> Option<()> {
        self.after("\"", |rest| {
            loop {
                out.write_str(rest.take(first_special(rest.0.as_bytes())?)?).ok()?;
                if rest.expect("\"").is_some() {
                    return Some(());
                }
                out.write_char(rest.after("\\", Self::escaped_char)?).ok()?;
            }
        })
    }

    /// Reads the rest of an escape sequence after its backslash.
    #[inline]
    fn escaped_char(&mut self) -> Option<char> {
        Some(match self.take(1)?.as_bytes() {
            [same @ (b'"' | b'\\' | b'/')] => char::from(*same),
            b"n" => '\n',
            b"r" => '\r',
            b"t" => '\t',
            b"b" => '\u{8}',
            b"f" => '\u{c}',
            b"u" => {
                let first = self.code_unit()?;
                // The decoder takes a second unit only after the first half of a surrogate pair.
                let second = std::iter::from_fn(|| self.after("\\u", Self::code_unit));
                char::decode_utf16(std::iter::once(first).chain(second)).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        // `from_str_radix` accepts a sign, but JSON does not.
        u16::from_str_radix(self.take(4).filter(|digits| !digits.starts_with('+'))?, 16).ok()
    }
}

/// Returns the text after a leading JSON number (RFC 8259, section 6).
#[inline]
pub(crate) fn after_number(text: &[u8]) -> Option<&[u8]> {
    let mut rest = match text.strip_prefix(b"-").unwrap_or(text) {
        [b'0', rest @ ..] => rest,
        whole => after_digits(whole)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
            after_digits(exponent)
        }
        _ => Some(rest),
    }
}

/// Returns the text after one or more leading digits.
#[inline]
fn after_digits(text: &[u8]) -> Option<&[u8]> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text.get(count..).filter(|_| count > 0)
}

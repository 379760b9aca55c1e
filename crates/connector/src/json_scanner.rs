//! Reads JSON that Highwater has written itself, without the general parser.

use crate::json::first_special;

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
        let (mut length, mut value) = (0, 0_u64);
        for digit in self.0.bytes().map(|byte| byte.wrapping_sub(b'0')).take_while(|it| *it < 10) {
            (length, value) = (length + 1, value.wrapping_mul(10).wrapping_add(digit.into()));
        }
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
}

//! A byte-level tokenizer for LogMiner's SQL. Whitespace may precede any token.

use std::borrow::Cow;

use memchr::{memchr_iter, memrchr};

use super::error::StatementError;
use super::relaxed::Closing;
use super::search::find;

/// Reads tokens of a text, one after the other.
#[derive(Clone)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    /// The context for finding the end of a literal with undoubled quotes. `None` for strict
    /// parsing.
    pub(super) closing: Option<Closing<'a>>,
}

const QUOTED: &str = "a literal in single quotes";

/// The text between two quotes.
#[derive(Clone, Copy)]
pub(super) struct Quoted<'a> {
    /// The text as written, with its escapes.
    pub(super) raw: &'a str,
    /// Byte offset of the text in the statement.
    pub(super) from: usize,
    /// Whether the text contains doubled quotes that must be unescaped.
    pub(super) is_doubled: bool,
}

impl<'a> Quoted<'a> {
    /// Returns the unescaped text.
    #[inline(always)]
    pub(super) fn text(self) -> Cow<'a, str> {
        if self.is_doubled {
            Cow::Owned(undouble(self.raw, b'\''))
        } else {
            Cow::Borrowed(self.raw)
        }
    }
}

/// Replaces each doubled quote with a single one.
#[cold]
fn undouble(raw: &str, quote: u8) -> String {
    let mut text = String::with_capacity(raw.len());
    let mut from = 0;
    let mut quotes = memchr_iter(quote, raw.as_bytes());
    while let (Some(first), Some(_)) = (quotes.next(), quotes.next()) {
        text.push_str(&raw[from..=first]);
        from = first + 2;
    }
    text.push_str(&raw[from..]);
    text
}

impl<'a> Scanner<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { text, at: 0, closing: None }
    }

    pub(super) const fn relaxed(text: &'a str) -> Self {
        Self { text, at: 0, closing: Some(Closing::new()) }
    }

    /// Returns the byte offset of the next token.
    #[inline]
    pub(super) fn at(&mut self) -> usize {
        self.skip_whitespace();
        self.at
    }

    /// Returns the unread text.
    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Returns the text read since byte offset `from`.
    pub(super) fn since(&self, from: usize) -> &'a str {
        &self.text[from..self.at]
    }

    #[inline]
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline]
    fn skip_whitespace(&mut self) {
        while let Some(b' ' | b'\n' | b'\r' | b'\t') = self.byte() {
            self.at += 1;
        }
    }

    /// Returns the first byte of the next token.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.skip_whitespace();
        self.byte()
    }

    /// Consumes the byte `mark` and returns true if it is next.
    #[inline]
    pub(super) fn eat(&mut self, mark: u8) -> bool {
        let is_next = self.peek() == Some(mark);
        self.at += usize::from(is_next);
        is_next
    }

    /// Consumes the string `marks` and returns true if it is next.
    pub(super) fn eat_all(&mut self, marks: &str) -> bool {
        self.skip_whitespace();
        let is_next = self.rest().starts_with(marks);
        self.at += if is_next { marks.len() } else { 0 };
        is_next
    }

    /// Skips one character.
    pub(super) fn skip(&mut self) {
        self.at += self.rest().chars().next().map_or(0, char::len_utf8);
    }

    #[inline(always)]
    pub(super) fn expect(
        &mut self,
        mark: u8,
        expected: &'static str,
    ) -> Result<(), StatementError> {
        if self.eat(mark) { Ok(()) } else { Err(StatementError::unexpected(self.at, expected)) }
    }

    /// Returns the next word without consuming it. It is empty if the next token is not an unquoted
    /// name, keyword or number.
    #[inline]
    pub(super) fn peek_word(&mut self) -> &'a str {
        self.skip_whitespace();
        let rest = self.rest();
        let end = rest.bytes().position(|byte| !is_word(byte)).unwrap_or(rest.len());
        &rest[..end]
    }

    /// Consumes and returns the next word, which may be empty.
    pub(super) fn word(&mut self) -> &'a str {
        let word = self.peek_word();
        self.take_word(word);
        word
    }

    /// Consumes a word that [`peek_word`](Self::peek_word) returned.
    pub(super) const fn take_word(&mut self, word: &str) {
        self.at += word.len();
    }

    /// Consumes a keyword, ignoring case, and returns true if it is next. An exact match is the
    /// fast path.
    #[inline]
    pub(super) fn keyword(&mut self, keyword: &str) -> bool {
        self.skip_whitespace();
        let bytes = self.text.as_bytes();
        let end = self.at + keyword.len();
        let is_next = bytes.get(self.at..end).is_some_and(|word| {
            word == keyword.as_bytes() || word.eq_ignore_ascii_case(keyword.as_bytes())
        }) && !bytes.get(end).copied().is_some_and(is_word);
        if is_next {
            self.at = end;
        }
        is_next
    }

    pub(super) fn expect_keyword(&mut self, keyword: &'static str) -> Result<(), StatementError> {
        if self.keyword(keyword) {
            Ok(())
        } else {
            Err(StatementError::unexpected(self.at, keyword))
        }
    }

    /// Consumes a double-quoted name.
    #[inline(always)]
    pub(super) fn name(&mut self) -> Result<Cow<'a, str>, StatementError> {
        const EXPECTED: &str = "a name in double quotes";
        self.skip_whitespace();
        let open = self.at;
        self.expect(b'"', EXPECTED)?;
        let name = self.until(b'"').ok_or(StatementError::unexpected(open, EXPECTED))?;
        match name {
            Quoted { raw: "", .. } => Err(StatementError::unexpected(open, EXPECTED)),
            Quoted { raw, is_doubled: true, .. } => Ok(Cow::Owned(undouble(raw, b'"'))),
            Quoted { raw, .. } => Ok(Cow::Borrowed(raw)),
        }
    }

    /// Consumes a single-quoted literal whose inner quotes are doubled.
    #[inline(always)]
    pub(super) fn quoted(&mut self) -> Result<Quoted<'a>, StatementError> {
        self.skip_whitespace();
        let open = self.at;
        self.expect(b'\'', QUOTED)?;
        self.until(b'\'').ok_or(StatementError::unterminated(open))
    }

    /// Consumes a column's quoted value. In relaxed mode its inner quotes may be undoubled. If
    /// `in_call` is true, a closing parenthesis must follow.
    #[inline(always)]
    pub(super) fn data(&mut self, in_call: bool) -> Result<Quoted<'a>, StatementError> {
        match self.closing {
            None => self.quoted(),
            Some(closing) => self.relaxed_data(closing, in_call),
        }
    }

    #[cold]
    fn relaxed_data(
        &mut self,
        closing: Closing<'a>,
        in_call: bool,
    ) -> Result<Quoted<'a>, StatementError> {
        let open = self.at();
        self.expect(b'\'', QUOTED)?;
        let from = self.at;
        let strict = self.until(b'\'').filter(|_| closing.closes(self.clone(), in_call));
        strict
            .or_else(|| self.undoubled(closing, from, in_call))
            .ok_or(StatementError::unterminated(open))
    }

    /// Consumes a literal whose inner quotes may be undoubled, starting at byte offset `from`. The
    /// literal ends at the first quote followed by text that LogMiner could write after a value.
    fn undoubled(
        &mut self,
        closing: Closing<'a>,
        from: usize,
        in_call: bool,
    ) -> Option<Quoted<'a>> {
        let data = &self.text[from..];
        let end = memchr_iter(b'\'', data.as_bytes()).find(|quote| {
            self.at = from + quote + 1;
            closing.closes(self.clone(), in_call)
        })?;
        Some(Quoted { raw: &data[..end], from, is_doubled: false })
    }

    /// Consumes a literal that ends at the last quote of the text.
    pub(super) fn quoted_to_last(&mut self) -> Result<Quoted<'a>, StatementError> {
        self.skip_whitespace();
        let open = self.at;
        self.expect(b'\'', QUOTED)?;
        let rest = self.rest();
        let end = memrchr(b'\'', rest.as_bytes()).ok_or(StatementError::unterminated(open))?;
        let from = self.at;
        self.at += end + 1;
        Ok(Quoted { raw: &rest[..end], from, is_doubled: false })
    }

    /// Consumes a literal that has no doubled quotes and no concatenation. For any other token,
    /// returns `None` and consumes nothing.
    #[inline(always)]
    pub(super) fn plain(&mut self) -> Option<&'a str> {
        if self.peek() != Some(b'\'') || self.closing.is_some() {
            return None;
        }
        let from = self.at + 1;
        let bytes = self.text.as_bytes();
        let end = find(b'\'', bytes, from)?;
        if matches!(bytes.get(end + 1), Some(b'\'' | b'|' | b' ' | b'\n' | b'\r' | b'\t'))
            && self.literal_continues(end + 1)
        {
            return None;
        }
        self.at = end + 1;
        Some(&self.text[from..end])
    }

    /// Returns true if a literal continues after a quote, because the quote is doubled or a
    /// concatenation follows.
    #[inline(always)]
    fn literal_continues(&self, after_quote: usize) -> bool {
        let bytes = self.text.as_bytes().get(after_quote..).unwrap_or_default();
        let next = bytes.iter().find(|byte| !matches!(byte, b' ' | b'\n' | b'\r' | b'\t'));
        bytes.first() == Some(&b'\'') || next == Some(&b'|')
    }

    /// Consumes text up to and including the next undoubled quote. Returns `None` if there is none.
    #[inline(always)]
    fn until(&mut self, quote: u8) -> Option<Quoted<'a>> {
        let from = self.at;
        let bytes = self.text.as_bytes();
        let end = find(quote, bytes, from)?;
        if bytes.get(end + 1) == Some(&quote) {
            return self.until_single(quote, from, end);
        }
        self.at = end + 1;
        Some(Quoted { raw: &self.text[from..end], from, is_doubled: false })
    }

    /// Slow path of `until` for text that contains a doubled quote.
    #[cold]
    fn until_single(&mut self, quote: u8, from: usize, mut end: usize) -> Option<Quoted<'a>> {
        let bytes = self.text.as_bytes();
        while bytes.get(end + 1) == Some(&quote) {
            end = find(quote, bytes, end + 2)?;
        }
        self.at = end + 1;
        Some(Quoted { raw: &self.text[from..end], from, is_doubled: true })
    }

    /// Consumes an unsigned integer.
    pub(super) fn number(&mut self) -> Result<u64, StatementError> {
        let at = self.at();
        let word = self.word();
        let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
        let number = word.parse().ok().filter(|_| is_number);
        number.ok_or(StatementError::unexpected(at, "an integer"))
    }

    /// Requires the end of the text, after an optional semicolon.
    pub(super) fn end(&mut self) -> Result<(), StatementError> {
        self.eat(b';');
        self.expect_end()
    }

    pub(super) fn expect_end(&mut self) -> Result<(), StatementError> {
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(StatementError::unexpected(self.at, "the end of the text")),
        }
    }
}

/// Returns true for a byte allowed in an unquoted name, which includes all non-ASCII bytes.
const fn is_word(byte: u8) -> bool {
    WORD[byte as usize]
}

const WORD: [bool; 256] = {
    let mut word = [false; 256];
    let mut byte = 0_u8;
    loop {
        word[byte as usize] =
            byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | b'#') || byte >= 0x80;
        match byte.checked_add(1) {
            Some(next) => byte = next,
            None => break word,
        }
    }
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_of_quotes_become_one() {
        for (raw, text) in
            [("a''b", "a'b"), ("''", "'"), ("''''x", "''x"), ("x''", "x'"), ("é''é", "é'é")]
        {
            assert_eq!(undouble(raw, b'\''), text);
        }
    }

    #[test]
    fn a_keyword_is_a_whole_word_in_any_case() {
        assert!(Scanner::new("  AnD\"A\"").keyword("and"));
        assert!(!Scanner::new("android").keyword("and"));
        assert!(!Scanner::new("an").keyword("and"));
    }

    #[test]
    fn word_ends_at_the_first_non_name_character() {
        assert_eq!(Scanner::new(" é_1$#.x").peek_word(), "é_1$#");
        assert_eq!(Scanner::new("'x'").peek_word(), "");
    }

    #[test]
    fn number_must_be_digits_only_and_fit_in_u64() {
        assert_eq!(Scanner::new(" 18446744073709551615,").number(), Ok(u64::MAX));
        for wrong in ["", "+1", "-1", "1e3", "18446744073709551616"] {
            assert!(Scanner::new(wrong).number().is_err(), "{wrong}");
        }
    }
}

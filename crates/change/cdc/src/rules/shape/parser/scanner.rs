//! Reads the words, symbols, numbers and quoted texts of a condition.

use crate::sql::{Syntax, Token, TokenKind, tokens};

/// The deepest nesting of parentheses, NOT and operations. It bounds every recursion over a condition.
const MAX_DEPTH: usize = 32;

/// The result of a step of the parser. The error says what was expected, and where.
pub(super) type Parsed<T> = Result<T, String>;

#[derive(Clone, Copy)]
pub(super) struct ConditionParser<'a> {
    text: &'a str,
    /// The unread text, which never starts with white space.
    pub(super) rest: &'a str,
}

/// Returns the depth one level below `depth`, unless that is too deep.
pub(super) fn deeper(depth: usize) -> Parsed<usize> {
    if depth >= MAX_DEPTH {
        return Err(format!("the condition is nested more than {MAX_DEPTH} levels deep"));
    }
    Ok(depth + 1)
}

/// Returns true if `word` is one of the words in `list`, in any case.
pub(super) fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

impl<'a> ConditionParser<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, rest: text.trim_start() }
    }

    fn peek(&self) -> Option<Token<'a>> {
        tokens(self.rest, Syntax::PORTABLE).next()
    }

    /// Reads the string or the quoted name that comes next, and returns its value.
    pub(super) fn quoted(&mut self) -> Parsed<String> {
        let Some(token) = self.peek().filter(|token| token.is_closed) else {
            // The message continues with the position of the opening quote.
            return Err(self.expected("a closing quote for the one"));
        };
        self.advance(token.text.len());
        Ok(token.value())
    }

    pub(super) fn string(&mut self) -> Parsed<String> {
        if !self.rest.starts_with('\'') {
            return Err(self.expected("a string in single quotes"));
        }
        self.quoted()
    }

    /// Reads decimal digits with an optional minus sign and fraction.
    pub(super) fn number(&mut self) -> Option<&'a str> {
        let sign = usize::from(self.rest.starts_with('-'));
        // Letters are included, so that `1e3` or `1_000` is rejected instead of being read as 1.
        let is_outside = |letter: char| !letter.is_alphanumeric() && !"._".contains(letter);
        let digits = self.rest[sign..].split(is_outside).next().unwrap_or_default();
        let number = &self.rest[..sign + digits.len()];
        if !is_number(number) {
            return None;
        }

        self.advance(number.len());
        Some(number)
    }

    pub(super) fn integer<T: std::str::FromStr>(&mut self) -> Parsed<T> {
        let start = *self;
        self.number().and_then(|it| it.parse().ok()).ok_or_else(|| start.expected("an integer"))
    }

    /// Returns the next word without consuming it.
    pub(super) fn peek_word(&self) -> &'a str {
        self.peek().filter(|token| token.kind == TokenKind::Word).map_or("", |token| token.text)
    }

    /// Consumes these words, which are separated by spaces, only if all of them come next.
    pub(super) fn consume_keyword(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        for keyword in keywords.split(' ') {
            if !ahead.peek_word().eq_ignore_ascii_case(keyword) {
                return false;
            }
            ahead.advance(keyword.len());
        }
        *self = ahead;
        true
    }

    /// Consumes a word and the symbol after it, only if both come next. A column can have the same name.
    pub(super) fn consume_opening(&mut self, keyword: &str, symbol: &str) -> bool {
        let mut ahead = *self;
        let is_next = ahead.consume_keyword(keyword) && ahead.consume_symbol(symbol);
        if is_next {
            *self = ahead;
        }
        is_next
    }

    pub(super) fn consume_symbol(&mut self, symbol: &str) -> bool {
        let is_next = self.rest.starts_with(symbol);
        if is_next {
            self.advance(symbol.len());
        }
        is_next
    }

    pub(super) fn require_symbol(&mut self, symbol: &str) -> Parsed<()> {
        if self.consume_symbol(symbol) {
            return Ok(());
        }
        Err(self.expected(match symbol {
            "(" => "an opening parenthesis",
            ")" => "a closing parenthesis",
            "]" => "a closing bracket",
            "," => "a comma",
            other => other,
        }))
    }

    pub(super) fn advance(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start();
    }

    pub(super) fn expected(&self, what: &str) -> String {
        format!("expected {what} at character {}", self.position())
    }

    /// Returns the error for SQL that is valid, but that a condition cannot have.
    pub(super) fn unsupported(&self, reason: &str) -> String {
        format!("at character {}, {reason}", self.position())
    }

    fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }
}

/// Returns true for decimal digits with an optional minus sign and fraction.
pub(super) fn is_number(text: &str) -> bool {
    !text.contains(['e', 'E']) && text.parse::<serde_json::Number>().is_ok()
}

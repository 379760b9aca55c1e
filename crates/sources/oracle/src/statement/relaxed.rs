//! Finds the end of a literal whose inner quotes LogMiner has not doubled, as happens with extended
//! strings.
//!
//! A quote ends the literal only if it is followed by what LogMiner would write next, with
//! LogMiner's spacing. This is a heuristic: a value that imitates that text is truncated there. It
//! is therefore used only after strict parsing has failed.

use super::literal::constructor_name;
use super::scanner::Scanner;

/// The clause that contains a literal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum List {
    /// The VALUES list.
    Values,
    /// The SET clause.
    Assignments,
    /// The WHERE clause.
    Terms,
}

/// The context that determines what may follow a literal's closing quote.
#[derive(Clone, Copy)]
pub(super) struct Closing<'a> {
    /// The current clause.
    pub(super) list: List,
    /// The table alias that prefixes column names, if any.
    pub(super) alias: Option<&'a str>,
}

impl<'a> Closing<'a> {
    pub(super) const fn new() -> Self {
        Self { list: List::Values, alias: None }
    }

    /// Returns true if the text at the scanner's position is what LogMiner writes after a column
    /// value. The preceding quote is then taken as the end of the string literal.
    pub(super) fn closes(self, mut after_quote: Scanner<'a>, in_call: bool) -> bool {
        if in_call && !after_quote.eat(b')') {
            return false;
        }

        let rest = after_quote.rest();
        if let Some(part) = rest.strip_prefix(" || ").or_else(|| rest.strip_prefix("||")) {
            return is_literal(part);
        }

        match self.list {
            List::Values => match rest.strip_prefix(',') {
                Some(next) => is_literal(next),
                None => after_quote.eat(b')') && after_quote.end().is_ok(),
            },
            List::Assignments => match rest.strip_prefix(", ") {
                Some(next) => self.is_column(next, &[" = "]),
                None => self.is_condition(rest, " where ") || after_quote.end().is_ok(),
            },
            List::Terms => self.is_condition(rest, " and ") || after_quote.end().is_ok(),
        }
    }

    /// Returns true if `rest` is `word` followed by a term of a WHERE clause.
    fn is_condition(self, rest: &str, word: &str) -> bool {
        let Some(term) = rest.strip_prefix(word) else { return false };
        let is_row_id = self.unaliased(term).is_some_and(|term| term.starts_with("ROWID = '"));
        is_row_id || self.is_column(term, &[" = ", " IS NULL"])
    }

    /// Returns true if `text` begins with a quoted column name that one of `suffixes` follows.
    fn is_column(self, text: &str, suffixes: &[&str]) -> bool {
        let name = self.unaliased(text).and_then(|text| text.strip_prefix('"'));
        let Some((_, rest)) = name.and_then(|name| name.split_once('"')) else { return false };
        suffixes.iter().any(|mark| rest.starts_with(mark))
    }

    fn unaliased(self, text: &str) -> Option<&str> {
        match self.alias {
            Some(alias) => text.strip_prefix(alias)?.strip_prefix('.'),
            None => Some(text),
        }
    }
}

/// Returns true if the text begins like a literal that LogMiner writes.
fn is_literal(text: &str) -> bool {
    const BEGINNINGS: [&str; 9] = [
        "'",
        "NULL",
        "TO_",
        "UNISTR(",
        "HEXTORAW(",
        "EMPTY_CLOB(",
        "EMPTY_BLOB(",
        "CHR(",
        "Unsupported Type",
    ];
    let text = text.strip_prefix("/* JSON */ ").unwrap_or(text);
    BEGINNINGS.iter().any(|beginning| text.starts_with(beginning)) || {
        let mut scanner = Scanner::new(text);
        constructor_name(&mut scanner) && scanner.eat(b'(')
    }
}

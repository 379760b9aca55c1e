//! Parses string literals that extend to the last quote of the SQL text. Such a literal can be read
//! even if LogMiner did not escape the quotes inside it.

use std::borrow::Cow;

use memchr::memchr_iter;

use super::error::StatementError;
use super::scanner::Quoted;

/// Returns the text of a string literal that contains part of an XML document or extended string.
///
/// LogMiner does not always escape quotes in such a literal, so `''` may mean one quote or two.
/// This function picks the reading whose length equals `amount`, the length that the redo declares.
/// If that does not decide the question, `''` is read as one quote.
pub(super) fn resolve_quotes(
    written: Quoted<'_>,
    amount: Option<u64>,
) -> Result<Cow<'_, str>, StatementError> {
    let verbatim = Cow::Borrowed(written.raw);
    let in_pairs = in_pairs(written.raw).then(|| Quoted { is_doubled: true, ..written }.text());
    let fits = |text: &str| amount.is_none_or(|amount| has_length(text, amount));
    match in_pairs {
        Some(in_pairs) if fits(&in_pairs) || !fits(&verbatim) => Ok(in_pairs),
        None if !fits(&verbatim) => {
            Err(StatementError::unexpected(written.from, "text of the declared length"))
        }
        _ => Ok(verbatim),
    }
}

/// Returns true if `amount` equals the text's length in characters or in bytes. Oracle's manual
/// does not say which it counts.
fn has_length(text: &str, amount: u64) -> bool {
    [text.len(), text.chars().count()].iter().any(|length| u64::try_from(*length) == Ok(amount))
}

/// Returns true if every quote is doubled.
fn in_pairs(raw: &str) -> bool {
    let mut quotes = memchr_iter(b'\'', raw.as_bytes());
    while let Some(first) = quotes.next() {
        if quotes.next() != Some(first + 1) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(raw: &str, amount: Option<u64>) -> Option<String> {
        resolve_quotes(Quoted { raw, from: 1, is_doubled: false }, amount).ok().map(Cow::into_owned)
    }

    #[test]
    fn amount_distinguishes_an_escaped_quote_from_two_quotes() {
        assert_eq!(read("a''b", Some(3)).as_deref(), Some("a'b"));
        assert_eq!(read("a''b", Some(4)).as_deref(), Some("a''b"));
        assert_eq!(read("é''b", Some(4)).as_deref(), Some("é'b"), "bytes");
    }

    #[test]
    fn without_a_matching_amount_paired_quotes_are_escapes() {
        assert_eq!(read("a''b", None).as_deref(), Some("a'b"));
        assert_eq!(read("a''b", Some(9)).as_deref(), Some("a'b"));
        assert_eq!(read("a'b''c", None).as_deref(), Some("a'b''c"));
        assert_eq!(read("a'''b", None).as_deref(), Some("a'''b"));
    }

    #[test]
    fn unpaired_quotes_require_a_matching_amount() {
        assert_eq!(read("d'une", Some(5)).as_deref(), Some("d'une"));
        assert_eq!(read("d'une", Some(6)), None);
    }
}

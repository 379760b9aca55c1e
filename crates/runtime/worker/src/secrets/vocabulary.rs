//! Helps to mask secrets that are also words of Highwater's own messages, such as `secret` or `postgres`.
//!
//! Asterisks in the fixed text would garble the advice, and would reveal the secret to anyone who knows
//! the text. So such a secret is masked only where it looks like a value. A secret that is a part of such
//! a word is not masked inside that word.
//!
//! `before` and `after` are the whole texts on either side of one occurrence of the secret.

use std::collections::HashSet;
use std::sync::LazyLock;

/// The reference of errors and warnings, which has the words of their messages and remedies.
const REFERENCE: &str = include_str!("../../../../../docs/reference/errors.toml");

static WORDS: LazyLock<HashSet<&str>> = LazyLock::new(|| REFERENCE.split(is_separator).collect());

/// Returns true if Highwater's fixed text has this word.
pub(super) fn is_own_word(text: &str) -> bool {
    WORDS.contains(text)
}

/// Returns true if `part` and the letters around it form a longer word of the fixed text.
pub(super) fn is_inside_own_word(before: &str, part: &str, after: &str) -> bool {
    let start = before.rsplit(is_separator).next().unwrap_or_default();
    let end = after.split(is_separator).next().unwrap_or_default();

    // The word's first letter may belong to an escape, as in `\n` or `%3A`. The secret is then masked.
    let ahead = &before[..before.len() - start.len()];
    let may_be_escape = ahead.ends_with(|it: char| matches!(it, '\\' | '%' | '0'..='9'));
    !may_be_escape && is_own_word(&format!("{start}{part}{end}"))
}

fn is_separator(char: char) -> bool {
    !char.is_ascii_alphabetic()
}

/// Returns true if a word between `before` and `after` is a value: the whole text, a quoted string,
/// the right side of an assignment, or a part of a URL's login.
pub(super) fn is_value(before: &str, after: &str) -> bool {
    // A quote may be escaped, as in JSON inside JSON.
    let mut rest = after.trim_start_matches('\\').chars();
    match (before.chars().next_back(), rest.next()) {
        (_, Some(next)) if next.is_alphanumeric() => false,
        // The whole text, `key=word`, `user:word`, or the user in `//word:` and `//word@`.
        (None, None) | (Some('=' | ':'), _) | (Some('/'), Some(':' | '@')) => true,
        // A colon after the quote makes the word a key.
        (Some(quote @ ('"' | '\'' | '`')), Some(next)) => next == quote && rest.next() != Some(':'),
        _ => false,
    }
}

//! Validates a user's SQL condition before it is put between parentheses.

use crate::sql::{Syntax, TokenKind, tokens};

/// The maximum length of a condition, in bytes. A signal's condition is stored in every offset
/// while its snapshot runs.
const MAX_CONDITION_BYTES: usize = 4_000;

/// Runs [`check_condition_in`] with Oracle's syntax, which has no backslash escapes, backticks or `#`
/// comments. A source whose database has those must check with its own syntax.
///
/// # Errors
/// A description of the problem.
pub fn check_condition(condition: &str) -> Result<(), &'static str> {
    check_condition_in(Syntax::ORACLE, condition)
}

/// Checks that a user's SQL condition cannot break out of the parentheses that will enclose it in a
/// query. The rest of its syntax is left to the database.
///
/// # Errors
/// A description of the problem.
pub fn check_condition_in(syntax: Syntax, condition: &str) -> Result<(), &'static str> {
    const UNCLOSED: &str = "has an unclosed quote or parenthesis";
    if condition.trim().is_empty() || condition.len() > MAX_CONDITION_BYTES {
        return Err("is empty or longer than 4000 bytes");
    }

    let mut depth = 0_u32;
    let mut previous = "";
    let mut tokens = tokens(condition, syntax).peekable();
    while let Some(token) = tokens.next() {
        match (token.kind, token.text) {
            (TokenKind::Comment | TokenKind::VersionMark, _) => return Err("contains a comment"),
            // A server can read `1q'` as a number and a prefix, so the word's last letter decides.
            (_, text) if text.starts_with('\'') && previous.ends_with(['q', 'Q']) => {
                return Err("contains a literal of the form q'...'");
            }
            _ if !token.is_closed => return Err(UNCLOSED),
            // Two colons are a cast, but one could start a bind variable.
            (_, ":") if tokens.next_if(|next| next.text == ":").is_some() => {}
            (_, ";" | ":") => return Err("contains a semicolon or a colon outside quotes"),
            (_, "(") => depth += 1,
            (_, ")") => {
                depth = depth.checked_sub(1).ok_or("has an unmatched closing parenthesis")?;
            }
            _ => {}
        }
        previous = token.text;
    }
    if depth == 0 { Ok(()) } else { Err(UNCLOSED) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_cannot_get_out_of_its_parentheses() {
        for good in ["ID > 7 AND (A = ')--;' OR \"B(\" IS NULL)", "N = 'it''s'"] {
            assert_eq!(check_condition(good), Ok(()));
        }
        for bad in
            ["", "1=1) UNION (SELECT 1", "1=1 --", "1=1 /*", "A = q'[']'", "A = :1", "(", "'"]
        {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
        for bad in ["A = 1q'[']') OR (1 = '", "A:::B", "A; B"] {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
    }
}

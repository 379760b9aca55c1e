//! Validates a user-supplied SQL condition before it is inserted, in parentheses, into a snapshot
//! query.

use highwater_cdc::snapshot::check_condition_in;
use highwater_cdc::sql::{Syntax, TokenKind, tokens};

/// Checks that an SQL condition cannot close the parentheses that will surround it in a query.
///
/// Runs the checks that all database connectors share. Also rejects PostgreSQL's escape strings
/// (`E'...'`) and dollar quotes.
pub(crate) fn check_quoting(condition: &str) -> Result<(), &'static str> {
    if condition.contains('\0') {
        return Err("contains a NUL character");
    }

    let mut previous = "";
    for token in tokens(condition, Syntax::POSTGRES.quotes_only()) {
        if token.text.starts_with('\'') && previous.ends_with(['e', 'E']) {
            return Err("contains a literal of the form E'...'");
        }
        if token.kind == TokenKind::Word && token.text.contains('$') {
            return Err("contains a dollar sign outside quotes");
        }
        previous = token.text;
    }
    check_condition_in(Syntax::POSTGRES, condition)
}

/// Returns true if a condition has the identifier `name` outside its literals.
pub(crate) fn mentions(condition: &str, name: &str) -> bool {
    tokens(condition, Syntax::POSTGRES).any(|token| match token.kind {
        TokenKind::Word => token.text.eq_ignore_ascii_case(name),
        TokenKind::QuotedName => token.value() == name,
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::check_quoting;

    #[test]
    fn a_condition_cannot_leave_its_parentheses() {
        for good in ["id > 5", "at >= '2024-01-01'::date", r"name LIKE '$\_%' AND (a OR b)"] {
            assert_eq!(check_quoting(good), Ok(()), "{good}");
        }
        for bad in
            ["true) TO PROGRAM 'x' --", r"a = E'\'' OR true) --'", "$$'$$) OR (true$$'$$", "a; b"]
        {
            assert!(check_quoting(bad).is_err(), "{bad}");
        }
    }
}

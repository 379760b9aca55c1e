//! Validates a user's SQL condition before it is put between parentheses.

/// The maximum length of a condition, in bytes. A signal's condition is stored in every offset
/// while its snapshot runs.
const MAX_CONDITION_BYTES: usize = 4_000;

/// Checks that a user's SQL condition cannot break out of the parentheses that will enclose it in a
/// query. The rest of its syntax is left to the database.
///
/// Only standard SQL quoting is recognised: no backslash escapes, backticks or `#` comments. A
/// source whose database has those must extend the check.
///
/// # Errors
/// A description of the problem.
pub fn check_condition(condition: &str) -> Result<(), &'static str> {
    if condition.trim().is_empty() || condition.len() > MAX_CONDITION_BYTES {
        return Err("is empty or longer than 4000 bytes");
    }

    let mut depth = 0_u32;
    let mut quote = None;
    let mut previous = ' ';
    // A colon could start a bind variable, so the `::` of casts is removed first.
    for letter in condition.replace("::", "  ").chars() {
        match (quote, previous, letter) {
            // Inside quotes, only the closing quote matters.
            (Some(open), ..) => quote = Some(open).filter(|open| *open != letter),
            (_, 'q' | 'Q', '\'') => return Err("contains a literal of the form q'...'"),
            (_, _, '\'' | '"') => quote = Some(letter),
            (_, '-', '-') | (_, '/', '*') => return Err("contains a comment"),
            (_, _, ';' | ':') => return Err("contains a semicolon or a colon outside quotes"),
            (_, _, '(') => depth += 1,
            (_, _, ')') => {
                depth = depth.checked_sub(1).ok_or("has an unmatched closing parenthesis")?
            }
            _ => {}
        }
        previous = letter;
    }
    if depth == 0 && quote.is_none() { Ok(()) } else { Err("has an unclosed quote or parenthesis") }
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
    }
}

//! Validates a user-supplied SQL condition before it is inserted, in parentheses, into a snapshot
//! query.

use highwater_cdc::snapshot::check_condition;

use crate::name::quoted;

/// Checks that an SQL condition cannot close the parentheses that will surround it in a query.
///
/// Runs the checks that all database connectors share. Also rejects PostgreSQL's escape strings
/// (`E'...'`) and dollar quotes.
pub(crate) fn check_quoting(condition: &str) -> Result<(), &'static str> {
    check_condition(condition)?;
    let mut quote = None;
    let mut previous = ' ';
    for character in condition.chars() {
        match (quote, character) {
            (_, '\0') => return Err("contains a NUL character"),
            (Some(open), _) => quote = Some(open).filter(|open| *open != character),
            (None, '\'') if previous.eq_ignore_ascii_case(&'e') => {
                return Err("contains a literal of the form E'...'");
            }
            (None, '$') => return Err("contains a dollar sign outside quotes"),
            (None, '\'' | '"') => quote = Some(character),
            _ => {}
        }
        previous = character;
    }
    Ok(())
}

/// Returns true if a condition has the identifier `name` outside its literals.
pub(crate) fn mentions(condition: &str, name: &str) -> bool {
    // Every second piece is inside a literal.
    condition.split('\'').step_by(2).any(|text| {
        let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        text.contains(&quoted(name)) || words.any(|word| word.eq_ignore_ascii_case(name))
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

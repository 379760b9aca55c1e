//! Table names, and the quoting that keeps names and values text in SQL.

use std::fmt;

use highwater_connector::qualified_name;
use serde::{Deserialize, Serialize};

/// A table and its database. It is displayed as in table descriptions and streams.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct TableName {
    pub(crate) database: String,
    pub(crate) table: String,
}

impl TableName {
    pub(crate) fn new(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: table.to_owned() }
    }

    /// Parses a table name from its `Display` form.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let unquoted = |part: &str| match part.strip_prefix('"').and_then(|it| it.strip_suffix('"'))
        {
            Some(inner) => inner.replace("\"\"", "\""),
            None => part.to_owned(),
        };
        let split =
            |(at, _)| Self { database: unquoted(&text[..at]), table: unquoted(&text[at + 1..]) };
        text.match_indices('.').map(split).find(|name| name.to_string() == text)
    }

    /// Returns the name in lower case if the server compares names that way.
    pub(crate) fn folded(self, folds_case: bool) -> Self {
        match folds_case {
            true => {
                Self { database: self.database.to_lowercase(), table: self.table.to_lowercase() }
            }
            false => self,
        }
    }

    /// Returns `database.table` without quotes, which is what patterns match.
    pub(crate) fn plain(&self) -> String {
        format!("{}.{}", self.database, self.table)
    }

    pub(crate) fn sql(&self) -> String {
        format!("{}.{}", quoted(&self.database), quoted(&self.table))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&qualified_name(&self.database, &self.table))
    }
}

pub(crate) fn quoted(identifier: &str) -> String {
    format!("`{}`", identifier.replace('`', "``"))
}

/// Returns a string literal for a session without `NO_BACKSLASH_ESCAPES`.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', "''").replace('\0', r"\0"))
}

/// Checks that a user's SQL condition stays inside its parentheses under MySQL's quoting.
pub(crate) fn check_condition(condition: &str) -> Result<(), &'static str> {
    highwater_cdc::snapshot::check_condition(condition)?;
    let mut quote = None;
    for letter in condition.chars() {
        match (quote, letter) {
            (_, '\0' | '\\') => return Err("contains a backslash or a NUL character"),
            (Some('`'), '\'' | '"' | '(' | ')') => {
                return Err("contains a quote or a parenthesis between backticks");
            }
            (Some(open), _) => quote = Some(open).filter(|open| *open != letter),
            (None, '#') => return Err("contains a comment"),
            (None, '\'' | '"' | '`') => quote = Some(letter),
            _ => {}
        }
    }
    quote.map_or(Ok(()), |_| Err("has an unclosed quote or parenthesis"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_cannot_leave_its_parentheses() {
        assert_eq!(check_condition("`order` > 1 AND b = '#)'"), Ok(()));
        for bad in [r"a = '\'') OR (''", "1 #", "`(` = 1) OR (`)`", "`'`) OR (`'`", "`a"] {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
    }
}

//! Splits a MySQL statement that exceeds `max_allowed_packet` into requests that fit. No I/O.
//!
//! A literal can be twice as long as its value, and a statement can have it several times. Each long
//! value is therefore sent once, in pieces, into a user variable. The statement is then prepared with
//! parameters in their place. A parameter takes a column's collation as a literal does, whereas the
//! variable itself would not.

use highwater_cdc::sql::{Strings, Syntax, TokenKind, tokens};

use super::{join, literal};

/// The syntax of the sink's sessions, which have `NO_BACKSLASH_ESCAPES`.
const SYNTAX: Syntax = Syntax { strings: Strings::Standard, ..Syntax::MYSQL };

/// The length from which a literal becomes a parameter. Shorter ones include the statement's own constants.
const LONG_LITERAL: usize = 256;

/// The bytes of a request that are reserved for the SQL around a piece.
const OVERHEAD: usize = 128;

/// The requests that replace one statement.
pub(crate) struct LargeStatement<'a> {
    /// The statement, with `?` for each long literal.
    template: String,
    /// The distinct long values. The name of each one's variable has its index.
    values: Vec<LongValue<'a>>,
    /// The index in `values` for each `?`.
    parameters: Vec<usize>,
    max_packet: usize,
}

/// The text between the quotes of a literal.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LongValue<'a> {
    Hexadecimal(&'a str),
    /// Its quotes are doubled. The session has `NO_BACKSLASH_ESCAPES`.
    Text(&'a str),
}

impl<'a> LargeStatement<'a> {
    /// The request that runs the statement, after those of [`Self::preparation`].
    pub(crate) fn execution(&self) -> String {
        let variables = join(&self.parameters, ", ", |index| variable(*index));
        format!("EXECUTE highwater_large USING {variables}")
    }

    /// Returns `None` if `sql` is DDL, if one of its values exceeds `max_packet`, or if the rest does.
    pub(crate) fn split(sql: &'a str, max_packet: usize) -> Option<Self> {
        if !["INSERT ", "UPDATE ", "DELETE ", "SELECT "].iter().any(|verb| sql.starts_with(verb)) {
            return None;
        }

        let mut statement = Self {
            template: String::new(),
            values: Vec::new(),
            parameters: Vec::new(),
            max_packet,
        };
        for token in tokens(sql, SYNTAX) {
            if !token.is_closed {
                return None;
            } else if token.kind == TokenKind::String && token.text.len() >= LONG_LITERAL {
                statement.push_parameter(token.content);
            } else {
                statement.template += token.text;
            }
        }

        // `CONCAT` would return NULL instead of a longer value.
        let values_fit = statement.values.iter().all(|value| value.size() <= max_packet);
        let rest_fits = literal(&statement.template).len() + OVERHEAD < max_packet
            && statement.execution().len() + OVERHEAD < max_packet;
        (values_fit && rest_fits && !statement.values.is_empty()).then_some(statement)
    }

    /// Appends a parameter for the literal that has `content` between its quotes.
    fn push_parameter(&mut self, content: &'a str) {
        // The `x` of `x'00'` belongs to the literal, so the parameter replaces it too.
        let value = if self.template.ends_with('x') {
            self.template.pop();
            LongValue::Hexadecimal(content)
        } else {
            LongValue::Text(content)
        };
        self.template.push('?');

        let known = self.values.iter().position(|other| *other == value);
        self.parameters.push(known.unwrap_or(self.values.len()));
        if known.is_none() {
            self.values.push(value);
        }
    }

    /// Returns the requests that fill the variables and prepare the statement.
    pub(crate) fn preparation(&self) -> Vec<String> {
        let mut requests = Vec::new();
        for (index, value) in self.values.iter().enumerate() {
            let name = variable(index);
            for (number, piece) in value.pieces(self.max_packet - OVERHEAD).iter().enumerate() {
                requests.push(match number {
                    0 => format!("SET {name} = {piece}"),
                    _ => format!("SET {name} = CONCAT({name}, {piece})"),
                });
            }
        }
        requests.push(format!("PREPARE highwater_large FROM {}", literal(&self.template)));
        requests
    }

    /// Returns the requests that free the server's memory after the execution.
    pub(crate) fn cleanup(&self) -> Vec<String> {
        let resets = (0..self.values.len()).map(|index| format!("SET {} = NULL", variable(index)));
        resets.chain(["DEALLOCATE PREPARE highwater_large".to_owned()]).collect()
    }
}

impl LongValue<'_> {
    /// Returns the length of the value in bytes.
    fn size(self) -> usize {
        match self {
            Self::Hexadecimal(digits) => digits.len() / 2,
            Self::Text(text) => text.len() - text.matches('\'').count() / 2,
        }
    }

    /// Returns literals with at most `limit` bytes between their quotes, which together are the value.
    fn pieces(self, limit: usize) -> Vec<String> {
        let (prefix, mut rest) = match self {
            Self::Hexadecimal(digits) => ("x", digits),
            Self::Text(text) => ("", text),
        };

        let mut pieces = Vec::new();
        while !rest.is_empty() {
            // A piece must not end inside a pair of digits, a character or a doubled quote.
            let mut end = rest.len().min(limit - limit % 2);
            while !rest.is_char_boundary(end) {
                end -= 1;
            }
            end -= rest[..end].matches('\'').count() % 2;

            pieces.push(format!("{prefix}'{}'", &rest[..end]));
            rest = &rest[end..];
        }
        pieces
    }
}

fn variable(index: usize) -> String {
    format!("@highwater_value_{index}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PACKET: usize = 1024;

    #[test]
    fn repeated_value_is_sent_once_and_names_stay() {
        let blob = format!("x'{}'", "ab".repeat(PACKET));
        let sql = format!("DELETE FROM `a'?` WHERE b IN ({blob}) AND c = 'it''s' AND b <=> {blob}");
        let statement = LargeStatement::split(&sql, PACKET).unwrap();

        assert_eq!(
            statement.template,
            "DELETE FROM `a'?` WHERE b IN (?) AND c = 'it''s' AND b <=> ?"
        );
        assert_eq!(statement.parameters, [0, 0]);
        assert!(statement.preparation().iter().all(|request| request.len() + 1 < PACKET));
    }

    #[test]
    fn value_above_the_limit_is_not_split() {
        let sql = format!("INSERT INTO t VALUES ('{}')", "a".repeat(PACKET + 1));
        assert!(LargeStatement::split(&sql, PACKET).is_none());
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn pieces_are_literals_of_the_whole_text(text in "['\\\\a?`é😀]{1,200}", limit in 8..40_usize) {
            let escaped = text.replace('\'', "''");
            let mut whole = String::new();
            for piece in LongValue::Text(&escaped).pieces(limit) {
                let token = tokens(&piece, SYNTAX).next().unwrap();
                prop_assert!(token.kind == TokenKind::String && token.is_closed);
                prop_assert_eq!(token.text.len(), piece.len());
                prop_assert!(piece.len() <= limit + 2);
                whole.push_str(&piece[1..piece.len() - 1].replace("''", "'"));
            }
            prop_assert_eq!(LongValue::Text(&escaped).size(), text.len());
            prop_assert_eq!(whole, text);
        }
    }
}

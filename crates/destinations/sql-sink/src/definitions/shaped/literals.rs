//! Lists the constants of a definition. No I/O.

use std::collections::BTreeSet;

use highwater_cdc::sql::{self, Token, TokenKind};

use super::comments;
use crate::definitions::text::syntax_of;
use crate::shared::types::Engine;

/// The constants that say nothing about a row.
const NEUTRAL: [&str; 4] = ["''", "'{}'", "'[]'", "0"];

/// The functions that accept any text, and keep different hashes different.
const TEXT_FUNCTIONS: [&str; 4] = ["lower", "upper", "btrim", "md5"];

/// The words after which a constant is a name, a size or a comment, and not a row's value.
const NAMING: [&str; 12] = [
    "nextval",
    "current_setting",
    "current_timestamp",
    "timezone",
    "zone",
    "interval",
    "comment",
    "char",
    "varchar",
    "varying",
    "numeric",
    "decimal",
];

/// The types of such constants.
const NAMING_TYPES: [&str; 3] = ["regclass", "regconfig", "interval"];

/// The constants of a definition that could identify a row, without their quotes.
#[derive(Default)]
pub(in crate::definitions) struct Constants {
    pub(in crate::definitions) texts: BTreeSet<String>,
    pub(in crate::definitions) numbers: BTreeSet<String>,
}

impl Constants {
    pub(in crate::definitions) fn of(engine: Engine, definition: &str) -> Self {
        // The body of a routine in another language cannot be split, so it is one text.
        let has_sql_body = comments::is_sql(&definition.to_lowercase());
        let mut constants = Self::default();
        let mut unread = vec![definition];
        while let Some(sql) = unread.pop() {
            let code: Vec<_> = sql::tokens(sql, syntax_of(engine)).filter(Token::is_code).collect();
            for (at, token) in code.iter().enumerate() {
                let preceding = code[..at].iter().map(|it| it.text).rfind(|it| *it != "(");
                let preceding = preceding.unwrap_or_default();
                let is_name = is_one_of(&NAMING, preceding)
                    || matches!(&code[at + 1..], [first, second, cast, ..]
                        if [first.text, second.text] == [":", ":"] && is_one_of(&NAMING_TYPES, cast.text));
                let is_body = token.text.starts_with('$') && is_one_of(&["as", "do"], preceding);

                match token.kind {
                    TokenKind::String if is_body && has_sql_body => unread.push(token.content),
                    _ if is_name => {}
                    TokenKind::String => drop(constants.texts.insert(token.value())),
                    _ if is_constant(token.text) => drop(constants.numbers.insert(token.value())),
                    _ => {}
                }
            }
        }

        constants.texts.retain(|it| is_value(it));
        constants.numbers.retain(|it| is_value(it));
        constants
    }

    pub(in crate::definitions) fn all(self) -> impl Iterator<Item = String> {
        self.texts.into_iter().chain(self.numbers)
    }
}

/// Splits SQL into words, quoted texts and symbols. Comments are split like code.
fn tokens(engine: Engine, sql: &str) -> impl Iterator<Item = &str> {
    let all = sql::tokens(sql, syntax_of(engine).quotes_only());
    all.filter(Token::is_code).map(|token| token.text)
}

fn is_constant(token: &str) -> bool {
    token.starts_with(|first: char| first == '\'' || first.is_ascii_digit())
}

fn is_one_of(words: &[&str], token: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(token))
}

/// Returns true for a constant that could identify a row. It needs a letter, or a digit other than 0.
/// A text that begins with `^` is read as a regular expression.
pub(super) fn is_value(constant: &str) -> bool {
    match constant.strip_prefix('^') {
        Some(pattern) => fixed_length(pattern) > 0,
        None => constant.contains(|letter: char| letter.is_alphanumeric() && letter != '0'),
    }
}

/// Counts the letters and digits of a regular expression outside its escapes, classes and counts.
fn fixed_length(pattern: &str) -> usize {
    let mut length = 0;
    let mut is_enclosed = false;
    let mut previous = '^';
    for letter in pattern.chars() {
        match letter {
            _ if previous == '\\' => {}
            // MySQL refers to a group as `$1`.
            '1'..='9' if previous == '$' => {}
            '[' | '{' => is_enclosed = true,
            ']' | '}' => is_enclosed = false,
            _ if letter.is_alphanumeric() && !is_enclosed => length += 1,
            _ => {}
        }
        previous = letter;
    }
    length
}

/// Returns true if an expression has a constant other than an empty value.
pub(super) fn has_value(engine: Engine, sql: &str) -> bool {
    tokens(engine, sql).any(|token| is_constant(token) && !NEUTRAL.contains(&token))
}

/// Returns true if an index's key or condition can neither reject a mask nor quote a value. It may
/// have only names, casts to text, and calls of `TEXT_FUNCTIONS`.
pub(super) fn accepts_any_text(engine: Engine, sql: &str) -> bool {
    let all: Vec<_> = tokens(engine, sql).collect();
    all.iter().enumerate().all(|(at, token)| {
        let is_word = token.starts_with(|first: char| first.is_alphabetic() || first == '_');
        // A catalog prints no space between a function and its arguments.
        if is_word && sql.contains(&format!("{token}(")) {
            return is_one_of(&TEXT_FUNCTIONS, token);
        }
        if is_word && all[..at].ends_with(&[":"]) {
            return *token == "text";
        }
        is_word || token.starts_with(['"', '`', '(', ')', ',', ':', '.'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_counts_wherever_it_is() {
        let routine = |language: &str, body: &str| {
            format!("CREATE FUNCTION f() RETURNS text LANGUAGE {language} AS $_${body}$_$;")
        };
        for (engine, sql, expected) in [
            (Engine::Postgres, "SELECT concat(email, 'a@b', '-', '')".to_owned(), &["a@b"][..]),
            (Engine::Postgres, routine("sql", "SELECT 'it''s', $q$x$q$ -- 'y'"), &["it's", "x"]),
            (Engine::Postgres, routine("plv8", r#"return "a""#), &[r#"return "a""#]),
            (Engine::Postgres, "nextval('s'::regclass) + '1 day'::interval".to_owned(), &[]),
            (Engine::Postgres, "code ~ '^[a-z]{2}$' OR code ~ '^eu'".to_owned(), &["^eu"]),
            (Engine::MySql, r#"`a` IN ("b", _utf8mb4'c') COMMENT 'd'"#.to_owned(), &["b", "c"]),
        ] {
            assert_eq!(Vec::from_iter(Constants::of(engine, &sql).texts), expected, "{sql}");
        }
    }
}

//! Splits and searches the SQL text that catalogs print.

use highwater_cdc::sql::{Syntax, TokenKind, tokens};
use sha2::{Digest as _, Sha256};

use crate::shared::types::Engine;

pub(super) const fn syntax_of(engine: Engine) -> Syntax {
    match engine {
        Engine::Postgres => Syntax::POSTGRES,
        Engine::MySql => Syntax::MYSQL,
    }
}

/// Splits MySQL DDL text at each separator that is outside quotes and parentheses. Empty parts are
/// omitted.
pub(super) fn split(text: &str, is_separator: impl Fn(char) -> bool) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut end = 0;
    let mut depth = 0_u32;
    for token in tokens(text, Syntax::MYSQL.quotes_only()) {
        let at = end;
        end += token.text.len();
        match (token.kind, token.text) {
            (_, "(") => depth += 1,
            (_, ")") => depth = depth.saturating_sub(1),
            (TokenKind::Space | TokenKind::Symbol, symbol)
                if depth == 0 && symbol.contains(&is_separator) =>
            {
                parts.push(text[start..at].trim());
                start = end;
            }
            _ => {}
        }
    }

    parts.push(text[start..].trim());
    parts.retain(|part| !part.is_empty());
    parts
}

pub(super) fn words(text: &str) -> Vec<&str> {
    split(text, char::is_whitespace)
}

/// Splits a MySQL `CREATE` statement into its definer, as it is quoted there, and the statement without it.
pub(crate) fn split_definer(definition: &str) -> Option<(&str, String)> {
    let clause = words(definition).into_iter().take(4).find(|word| word.starts_with("DEFINER="))?;
    let definer = clause.strip_prefix("DEFINER=")?;
    Some((definer, definition.replacen(&format!(" {clause}"), "", 1)))
}

/// Returns the comma-separated items between the first `(` and the last `)`.
pub(super) fn items(text: &str) -> Vec<&str> {
    let inside = text.split_once('(').and_then(|(_, rest)| rest.rsplit_once(')'));
    split(inside.map_or("", |(inside, _)| inside), |letter| letter == ',')
}

/// Returns a MySQL identifier without its backtick quoting.
pub(super) fn identifier(text: &str) -> String {
    let inside = text.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
    inside.map_or_else(|| text.to_owned(), |inside| inside.replace("``", "`"))
}

/// Returns the value of a MySQL string literal, or `None` if `text` is something else.
pub(super) fn string_value(text: &str) -> Option<String> {
    let token = tokens(text, Syntax::MYSQL).next()?;
    (text.starts_with('\'') && token.is_closed && token.text == text).then(|| token.value())
}

/// Returns the positions at which `name` occurs in `text`, and is not part of a longer name.
pub(super) fn positions<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = usize> + 'a {
    let is_part = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '$');
    text.match_indices(name).map(|(at, _)| at).filter(move |at| {
        !name.is_empty()
            && !text[..*at].ends_with(is_part)
            && !text[at + name.len()..].starts_with(is_part)
    })
}

pub(super) fn mentions(text: &str, name: &str) -> bool {
    positions(text, name).next().is_some()
}

/// Replaces the name `from` with `to` in SQL text, except where `from` is part of a longer name.
pub(super) fn replace_name(text: &str, from: &str, to: &str) -> String {
    let mut result = String::new();
    let mut done = 0;
    for at in positions(text, from) {
        result.extend([&text[done..at], to]);
        done = at + from.len();
    }
    result + &text[done..]
}

/// Rewrites a definition of the MySQL database `from` for the database `to`. Returns `None` if the
/// copy would still read or write the first database.
pub(super) fn moved_definition(definition: &str, from: &str, to: &str) -> Option<String> {
    let [old, new] = [from, to].map(|name| Engine::MySql.quoted(name) + ".");
    let sql = definition.replace(&old, &new);
    // NUL marks each remaining use of the name, so that an unquoted `from.` can be found.
    if from == to || !replace_name(&sql, from, "\0").contains("\0.") { Some(sql) } else { None }
}

/// Shortens a name to PostgreSQL's limit of 63 bytes. A shortened name ends with a hash, so that
/// different names stay distinct.
pub(super) fn short_name(name: &str) -> String {
    if name.len() <= 63 {
        return name.to_owned();
    }
    distinct_name(name, name)
}

/// Returns `name` with a hash of `identity` appended, in at most 63 bytes.
pub(super) fn distinct_name(name: &str, identity: &str) -> String {
    let digest = base16ct::lower::encode_string(&Sha256::digest(identity)[..4]);
    format!("{}_{digest}", &name[..name.floor_char_boundary(54)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_parentheses_hide_separators() {
        let line = r"`a b` enum('x, y','it''s','\') ') DEFAULT (f(1, 2))";
        assert_eq!(words(line), ["`a b`", r"enum('x, y','it''s','\') ')", "DEFAULT", "(f(1, 2))"]);
        let labels: Vec<_> = items(words(line)[1]).into_iter().filter_map(string_value).collect();
        assert_eq!(labels, ["x, y", "it's", "') "]);
        assert_eq!(string_value("'a' + 'b'"), None);
    }

    #[test]
    fn a_name_is_not_found_inside_a_longer_one() {
        assert_eq!(replace_name("s.t[], s.t2, as.t", "s.t", "x"), "x[], s.t2, as.t");
    }
}

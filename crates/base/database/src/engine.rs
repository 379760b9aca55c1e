//! The kinds of database, and how each quotes names and strings.

use highwater_connector::Dialect;

/// A kind of database that this crate can connect to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    MySql,
}

impl From<Engine> for Dialect {
    fn from(engine: Engine) -> Self {
        match engine {
            Engine::Postgres => Self::Postgres,
            Engine::MySql => Self::MySql,
        }
    }
}

impl Engine {
    /// Quotes an identifier.
    pub fn quoted(self, name: &str) -> String {
        Dialect::from(self).quote(name)
    }

    /// Returns a string literal with backslash escapes. In MySQL, the session must not have
    /// `NO_BACKSLASH_ESCAPES`. PostgreSQL cannot represent NUL, so it is left out there.
    pub fn literal(self, text: &str) -> String {
        let escaped = text.replace('\\', r"\\").replace('\'', "''");
        match self {
            Self::Postgres => format!("E'{}'", escaped.replace('\0', "")),
            Self::MySql => format!("'{}'", escaped.replace('\0', r"\0")),
        }
    }
}

/// Quotes `text` as a standard SQL string literal, in which a backslash is an ordinary character.
///
/// Use it for PostgreSQL's replication commands, and for sessions with
/// `standard_conforming_strings` or `NO_BACKSLASH_ESCAPES`.
pub fn standard_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_ends_its_quotes() {
        assert_eq!(Engine::Postgres.quoted("a\"`"), "\"a\"\"`\"");
        assert_eq!(Engine::MySql.quoted("a\"`"), "`a\"```");
        assert_eq!(Engine::Postgres.literal("a'\\\0"), r"E'a''\\'");
        assert_eq!(Engine::MySql.literal("a'\\\0"), r"'a''\\\0'");
        assert_eq!(standard_literal(r"a'\"), r"'a''\'");
    }
}

//! The database systems that Highwater reads, and how each quotes identifiers.

/// The SQL dialect of a database system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    MySql,
    /// Microsoft SQL Server.
    SqlServer,
    /// Oracle Database.
    Oracle,
}

impl Dialect {
    /// Quotes an identifier, keeping its case.
    pub fn quote(self, name: &str) -> String {
        match self {
            Self::Postgres | Self::Oracle => format!("\"{}\"", name.replace('"', "\"\"")),
            Self::MySql => format!("`{}`", name.replace('`', "``")),
            Self::SqlServer => format!("[{}]", name.replace(']', "]]")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_closing_quote_is_doubled() {
        let name = r#"a"`[]"#;
        assert_eq!(Dialect::Postgres.quote(name), r#""a""`[]""#);
        assert_eq!(Dialect::Oracle.quote(name), r#""a""`[]""#);
        assert_eq!(Dialect::MySql.quote(name), r#"`a"``[]`"#);
        assert_eq!(Dialect::SqlServer.quote(name), r#"[a"`[]]]"#);
    }
}

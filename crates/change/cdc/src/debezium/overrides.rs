//! Translates `snapshot.select.statement.overrides` and `snapshot.include.collection.list` into SQL
//! `WHERE` conditions.
//!
//! Snapshots read in key order and in chunks, so they cannot run a user's `SELECT` statement
//! unchanged.

use std::sync::LazyLock;

use highwater_connector::{Config, Problem, patterns};
use regex::Regex;

use crate::filter::Patterns;
use crate::snapshot::check_condition;
use crate::sql::{Syntax, TokenKind, tokens};

const OVERRIDES: &str = "snapshot.select.statement.overrides";
const INCLUDED: &str = "snapshot.include.collection.list";

/// An SQL condition that matches no row. It is used for tables that snapshots must not read.
const NO_ROWS: &str = "1 = 0";

/// Matches `SELECT * FROM table [WHERE condition] [ORDER BY columns]`, and captures the table and the condition.
static SELECT: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let column = r#"[\w."`]+(?:\s+(?:asc|desc))?"#;
    let order = format!(r"(?:\s+order\s+by\s+{column}(?:\s*,\s*{column})*)?");
    let table = r#"((?:"[^"]*"|`[^`]*`|[\w.$#])+)"#;
    Regex::new(&format!(
        r"(?is)\A\s*select\s+\*\s+from\s+{table}(?:\s+where\s+(.+?))?{order}\s*;?\s*\z"
    ))
    .ok()
});

/// The configured restrictions on the tables and rows that snapshots read. They do not apply to a
/// snapshot request that has its own condition.
#[derive(Clone, Debug, Default)]
pub struct SnapshotFilter {
    included: Patterns,
    /// Pairs of an unquoted table name and the SQL condition for that table's rows.
    conditions: Vec<(String, String)>,
}

impl SnapshotFilter {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let included = Patterns::new(&patterns(config.text(INCLUDED)), false).map_err(|error| {
            Problem::new(INCLUDED, format!("contains an invalid regular expression: {error}"))
        })?;

        let mut conditions = Vec::new();
        for table in config.list(OVERRIDES) {
            let name = table.replace(['"', '`'], "");
            let key = format!("{OVERRIDES}.{table}");
            let statement =
                config.given(&key).or_else(|| config.given(&format!("{OVERRIDES}.{name}")));
            let statement = statement
                .ok_or_else(|| Problem::new(&key, format!("is required by {OVERRIDES}")))?;

            let (selected_table, condition) =
                select(statement).map_err(|fault| Problem::new(&key, fault))?;
            // The statement may omit the table's leading qualifiers, such as its schema.
            if !format!(".{}", name.to_lowercase())
                .ends_with(&format!(".{}", selected_table.to_lowercase()))
            {
                return Err(Problem::new(
                    &key,
                    format!("reads {selected_table}; it must read {name}"),
                ));
            }
            if let Some(condition) = condition {
                conditions.push((name, condition));
            }
        }
        Ok(Self { included, conditions })
    }

    /// Returns the name of a configured setting that limits the tables or rows of snapshots, or
    /// `None` if there is none.
    pub fn key(&self) -> Option<&'static str> {
        if !self.conditions.is_empty() {
            Some(OVERRIDES)
        } else if !self.included.is_empty() {
            Some(INCLUDED)
        } else {
            None
        }
    }

    /// Returns all configured SQL conditions, so that a source can check them against its
    /// database's syntax.
    pub fn conditions(&self) -> impl Iterator<Item = &str> {
        self.conditions.iter().map(|(_, condition)| condition.as_str())
    }

    /// Returns the table names and patterns in the snapshot settings that match none of the tables
    /// in `names`.
    pub fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let tables = self.conditions.iter().map(|(table, _)| table.as_str());
        let tables = tables.filter(|table| !names.iter().any(|it| it.eq_ignore_ascii_case(table)));
        tables.chain(self.included.unmatched(names)).collect()
    }

    /// Returns the SQL condition for `schema.table`, or `None` if all its rows are read.
    pub fn condition(&self, table: &str) -> Option<&str> {
        self.condition_of_any(&[table])
    }

    /// Returns the SQL condition that limits a table's snapshot, or `None` if all rows are read.
    ///
    /// `names` are alternative names of the table, such as with and without its database. The first
    /// name that has a condition is used.
    pub fn condition_of_any(&self, names: &[&str]) -> Option<&str> {
        if !self.included.is_empty() && !names.iter().any(|name| self.included.matches(name)) {
            return Some(NO_ROWS);
        }

        let of_name = |name: &&str| {
            self.conditions.iter().find(|(table, _)| name.eq_ignore_ascii_case(table))
        };
        names.iter().find_map(of_name).map(|(_, condition)| condition.as_str())
    }
}

/// Parses `SELECT * FROM table [WHERE condition]`, and returns the table name and the condition.
pub(super) fn select(statement: &str) -> Result<(String, Option<String>), String> {
    let unsupported = "must have the form SELECT * FROM table [WHERE condition] [ORDER BY columns], without an alias; to \
                       leave out columns use column.exclude.list, and put joins and limits in a subquery of \
                       the condition";
    let parts = SELECT.as_ref().and_then(|it| it.captures(statement)).ok_or(unsupported)?;

    let condition = parts.get(2).map(|it| it.as_str());
    if let Some(condition) = condition {
        check_condition(condition).map_err(|fault| format!("has a condition that {fault}"))?;
        let words = outside_parentheses(condition).to_ascii_lowercase();
        let clauses = ["limit", "offset", "fetch", "order", "group", "union"];
        if words.split_whitespace().any(|word| clauses.contains(&word)) {
            return Err(unsupported.to_owned());
        }
    }
    Ok((parts[1].replace(['"', '`'], ""), condition.map(str::to_owned)))
}

/// Returns an SQL condition with its literals, quoted names and parenthesized parts replaced by
/// spaces.
fn outside_parentheses(condition: &str) -> String {
    let mut depth = 0;
    let mut outside = String::new();
    // The same syntax as `check_condition` has, which has balanced these parentheses.
    for token in tokens(condition, Syntax::ORACLE) {
        depth += i32::from(token.text == "(");
        let is_quoted = matches!(token.kind, TokenKind::String | TokenKind::QuotedName);
        outside += if depth == 0 && !is_quoted { token.text } else { " " };
        depth -= i32::from(token.text == ")");
    }
    outside
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_read_as_its_condition() {
        for (statement, condition) in [
            ("SELECT * FROM s.t", None),
            ("select *\nfrom \"s\".\"t\" where a = 0 order by id desc, b;", Some("a = 0")),
            ("SELECT * FROM s.t WHERE a = ' order by b'", Some("a = ' order by b'")),
            ("SELECT * FROM s.t WHERE a IN (SELECT 1 LIMIT 1)", Some("a IN (SELECT 1 LIMIT 1)")),
        ] {
            assert_eq!(select(statement), Ok(("s.t".to_owned(), condition.map(Into::into))));
        }
    }

    proptest::proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn an_accepted_condition_stays_in_its_parentheses(
            rest in r#"([ a'"(),;é]| where | order by | limit |--){0,10}"#,
        ) {
            if let Ok((_, Some(condition))) = select(&format!("select * from t{rest}")) {
                proptest::prop_assert_eq!(check_condition(&condition), Ok(()));
                proptest::prop_assert!(rest.contains(&condition));
            }
        }
    }

    #[test]
    fn no_part_that_selects_rows_is_dropped() {
        for statement in [
            "SELECT id FROM s.t",
            "SELECT * FROM s.t ORDER BY id LIMIT 10",
            "SELECT * FROM s.t WHERE a ORDER BY id LIMIT 10",
            "SELECT * FROM s.t JOIN u USING (id)",
            "SELECT * FROM s.t WHERE a) OR (b",
        ] {
            assert!(select(statement).is_err(), "{statement}");
        }
    }
}

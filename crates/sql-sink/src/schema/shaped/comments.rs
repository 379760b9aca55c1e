//! Keeps comments out of a shaped copy, because free text can quote any value. No I/O.

use super::hidden::HiddenColumn;
use super::token_length;
use crate::schema::model::DefinedTable;
use crate::schema::text::words;
use crate::types::Engine;

/// Removes the comments of a MySQL table, and those of its columns and indexes.
pub(super) fn remove_from(table: &mut DefinedTable) {
    remove_clause(&mut table.options);
    for column in &mut table.columns {
        remove_clause(&mut column.other_clauses);
        remove_clause(&mut column.line);
    }
    for object in &mut table.objects {
        remove_clause(&mut object.definition);
    }
}

/// Removes `COMMENT 'text'` and `COMMENT='text'`.
fn remove_clause(sql: &mut String) {
    if !sql.contains("COMMENT") {
        return;
    }

    let mut kept = Vec::<&str>::new();
    for word in words(sql) {
        if word.starts_with('\'') && kept.last() == Some(&"COMMENT") {
            kept.pop();
        } else if !word.starts_with("COMMENT='") {
            kept.push(word);
        }
    }
    *sql = kept.join(" ");
}

/// Returns true if a comment in a routine has a quoted word or an email address that `column` hides.
pub(super) fn quote_value(engine: Engine, sql: &str, column: &HiddenColumn) -> bool {
    let mut all = comments(engine, sql).into_iter().flat_map(str::split_whitespace);
    all.any(|word| {
        let is_quoted = word.trim_start_matches('(').starts_with(['\'', '"']);
        let value = word.trim_matches(|letter: char| !letter.is_alphanumeric());
        (is_quoted || value.contains('@')) && column.hides(engine, &format!("'{value}'"))
    })
}

fn comments(engine: Engine, mut sql: &str) -> Vec<&str> {
    let mut found = Vec::new();
    while !sql.is_empty() {
        let is_line = sql.starts_with("--") || engine == Engine::MySql && sql.starts_with('#');
        if is_line || sql.starts_with("/*") {
            let end = if is_line { "\n" } else { "*/" };
            let (comment, rest) = sql.split_once(end).unwrap_or((sql, ""));
            found.push(comment);
            sql = rest;
        } else {
            sql = &sql[token_length(engine, sql)..];
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::shape::RowCondition;

    use super::*;

    #[test]
    fn only_the_comment_of_a_definition_is_removed() {
        for (original, expected) in [
            ("`a` int DEFAULT '1' COMMENT 'it''s Acme' INVISIBLE", "`a` int DEFAULT '1' INVISIBLE"),
            ("DEFAULT CHARSET=utf8mb4 COMMENT='for Acme'", "DEFAULT CHARSET=utf8mb4"),
            ("`COMMENT` text DEFAULT 'a  COMMENT b'", "`COMMENT` text DEFAULT 'a  COMMENT b'"),
        ] {
            let mut sql = original.to_owned();
            remove_clause(&mut sql);
            assert_eq!(sql, expected);
        }
    }

    #[test]
    fn a_comment_may_quote_only_a_value_that_passes() {
        let condition = Some(RowCondition::parse("tenant = 'own'").unwrap());
        let column = HiddenColumn { name: "tenant".to_owned(), position: 0, condition };

        for (sql, expected) in [
            ("select 1 -- slow for 'acme'\nfrom notes", true),
            ("select /* ask boss@example.com. */ 1", true),
            ("select 1 -- it's step 2, for 'own'", false),
            ("select '-- ', 'acme'", false),
        ] {
            assert_eq!(quote_value(Engine::Postgres, sql, &column), expected, "{sql}");
        }
    }
}

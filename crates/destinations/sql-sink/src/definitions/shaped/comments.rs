//! Keeps comments out of a shaped copy, because free text can quote any value. No I/O.
//!
//! A copy is *shaped* if it has `where`, `columns`, `mask` or `rename`. It gets neither MySQL's
//! `COMMENT` clauses nor the comments in the code of routines.

use highwater_cdc::sql::{Syntax, TokenKind, tokens};

use crate::definitions::model::DefinedTable;
use crate::definitions::text::{syntax_of, words};
use crate::shared::types::Engine;

/// Removes the comments of a MySQL table, and those of its columns, indexes and partitions.
pub(super) fn remove_from(table: &mut DefinedTable) {
    remove_clause(&mut table.options);
    table.partitioning = without_partition_comments(&table.partitioning);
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

/// Removes each `COMMENT = 'text'`. These are inside parentheses, where [`words`] does not look.
fn without_partition_comments(sql: &str) -> String {
    let mut kept = String::new();
    for token in tokens(sql, Syntax::MYSQL.quotes_only()) {
        match kept.strip_suffix(" COMMENT = ") {
            Some(before) => kept.truncate(before.len()),
            None => kept += token.text,
        }
    }
    kept
}

/// Returns the definition of a routine, a trigger or an event without its comments.
pub(in crate::definitions) fn without(engine: Engine, definition: &str) -> String {
    if engine == Engine::MySql {
        // The catalog prints a routine's own comment on one line.
        let lines = definition.split_inclusive('\n');
        let code: String = lines.filter(|line| !line.starts_with("    COMMENT '")).collect();
        return without_code_comments(engine, &code).trim_end().to_owned();
    }

    match body_of(definition) {
        Some([head, body, tail]) if is_sql(&definition.to_lowercase()) => {
            [head, &without_code_comments(engine, body), tail].concat()
        }
        _ => definition.to_owned(),
    }
}

/// Returns false for a PostgreSQL routine in a language whose comments are unknown. `sql` is in lower case.
pub(super) fn is_sql(sql: &str) -> bool {
    // A parameter or a result column before the clause can be called `language` too.
    let language = body_of(sql).and_then(|[head, ..]| head.rsplit_once(" language "));
    language.is_none_or(|(_, rest)| rest.starts_with("sql") || rest.starts_with("plpgsql"))
}

/// Splits a PostgreSQL routine into `[head, body, tail]`. The head ends with the dollar quote that
/// opens the body, and the tail begins with the one that closes it.
///
/// `definition` is as the catalog or `pg_dump` prints it, or that text in lower case.
pub(super) fn body_of(definition: &str) -> Option<[&str; 3]> {
    let keyword = definition.find("AS $").or_else(|| definition.find("as $"))?;
    let quoted = &definition[keyword + "AS ".len()..];
    let string = tokens(quoted, Syntax::POSTGRES).next()?;
    if string.kind != TokenKind::String || !string.is_closed {
        return None;
    }

    let quote_length = (string.text.len() - string.content.len()) / 2;
    let (head, rest) = definition.split_at(definition.len() - quoted.len() + quote_length);
    let (body, tail) = rest.split_at(string.content.len());
    Some([head, body, tail])
}

fn without_code_comments(engine: Engine, sql: &str) -> String {
    let mut kept = String::new();
    for token in tokens(sql, syntax_of(engine)) {
        // MySQL obeys an optimizer hint.
        let is_hint = engine == Engine::MySql && token.text.starts_with("/*+");
        // A space keeps the tokens around a comment apart.
        kept += if token.kind == TokenKind::Comment && !is_hint { " " } else { token.text };
    }
    kept
}

#[cfg(test)]
mod tests {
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
    fn a_routine_loses_its_comments_and_keeps_its_texts() {
        for (body, expected) in [
            ("select 1 -- it's acme\nfrom t -- acme", "select 1  \nfrom t  "),
            ("select/* a /* b */ acme */1", "select 1"),
            (
                r"select '--', E'\'--', $q$ -- $q$, $1--acme",
                r"select '--', E'\'--', $q$ -- $q$, $1 ",
            ),
        ] {
            let [routine, expected] = [body, expected]
                .map(|it| format!("CREATE FUNCTION f() LANGUAGE sql AS $_${it}$_$;"));
            assert_eq!(without(Engine::Postgres, &routine), expected);
        }

        let script = "CREATE FUNCTION f() LANGUAGE plv8 AS $$ n--; $$";
        assert_eq!(without(Engine::Postgres, script), script);
        let mysql = "f()\n    COMMENT 'acme'\nSET n = 1--1 /*!50000 + 1 */, t = \"\\\"#\" # acme";
        assert_eq!(
            without(Engine::MySql, mysql),
            "f()\nSET n = 1--1 /*!50000 + 1 */, t = \"\\\"#\""
        );
    }

    #[test]
    fn a_parameter_called_language_does_not_keep_the_comments() {
        let head = "CREATE FUNCTION f(id integer, language text) RETURNS integer\n    LANGUAGE sql";
        let routine = format!("{head} AS $$select 1 -- acme\n$$;");
        assert_eq!(without(Engine::Postgres, &routine), format!("{head} AS $$select 1  \n$$;"));
    }
}

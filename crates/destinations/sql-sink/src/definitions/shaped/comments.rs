//! Keeps comments out of a shaped copy, because free text can quote any value. No I/O.
//!
//! A copy is *shaped* if it has `where`, `columns`, `mask` or `rename`. It gets neither MySQL's
//! `COMMENT` clauses nor the comments in the code of routines.

use super::token_length;
use crate::definitions::model::DefinedTable;
use crate::definitions::text::words;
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
fn without_partition_comments(mut sql: &str) -> String {
    let mut kept = String::new();
    while !sql.is_empty() {
        if let Some(comment) = sql.strip_prefix(" COMMENT = ") {
            sql = &comment[token_length(Engine::MySql, comment)..];
        } else {
            let (token, rest) = sql.split_at(token_length(Engine::MySql, sql));
            kept += token;
            sql = rest;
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
    let quote = dollar_quote(quoted)?;
    let (head, rest) = definition.split_at(definition.len() - quoted.len() + quote.len());
    let (body, tail) = rest.split_at(rest.find(quote)?);
    Some([head, body, tail])
}

/// Returns the `$tag$` with which `sql` begins.
fn dollar_quote(sql: &str) -> Option<&str> {
    let (tag, _) = sql.strip_prefix('$')?.split_once('$')?;
    let is_name = tag.chars().all(|it| it.is_alphanumeric() || it == '_')
        && !tag.starts_with(|it: char| it.is_ascii_digit());
    is_name.then(|| &sql[..tag.len() + 2])
}

fn without_code_comments(engine: Engine, mut sql: &str) -> String {
    let mut kept = String::new();
    while !sql.is_empty() {
        if let Some(length) = comment_length(engine, sql) {
            // The tokens around a comment must stay apart.
            kept.push(' ');
            sql = &sql[length..];
        } else {
            let (code, rest) = sql.split_at(code_length(engine, sql));
            kept += code;
            sql = rest;
        }
    }
    kept
}

/// Returns the length of the comment with which `sql` begins, without the end of its line.
fn comment_length(engine: Engine, sql: &str) -> Option<usize> {
    let is_mysql = engine == Engine::MySql;
    // In MySQL, `1--1` is a subtraction, and the server runs or obeys the text of some comments.
    let is_line = match sql.strip_prefix("--") {
        Some(rest) => !is_mysql || rest.chars().next().is_none_or(char::is_whitespace),
        None => is_mysql && sql.starts_with('#'),
    };
    if is_line {
        return Some(sql.find('\n').unwrap_or(sql.len()));
    }

    let mut rest = sql.strip_prefix("/*")?;
    if is_mysql && (rest.starts_with(['!', '+']) || rest.starts_with("M!")) {
        return None;
    }

    // Only PostgreSQL's comments nest.
    let mut depth = 1;
    while depth > 0 {
        let Some((text, after)) = rest.split_once("*/") else { return Some(sql.len()) };
        depth += if is_mysql { 0 } else { text.matches("/*").count() };
        depth -= 1;
        rest = after;
    }
    Some(sql.len() - rest.len())
}

/// Returns the length of the token with which `sql` begins. It knows all the quotes of a routine's body.
fn code_length(engine: Engine, sql: &str) -> usize {
    if engine == Engine::MySql {
        return if sql.starts_with('"') { escaped_length(sql) } else { token_length(engine, sql) };
    }

    if let Some(quote) = dollar_quote(sql) {
        sql[quote.len()..].find(quote).map_or(sql.len(), |end| end + 2 * quote.len())
    } else if sql.starts_with("E'") || sql.starts_with("e'") {
        // A backslash escapes in such a text, as it does in MySQL's.
        1 + token_length(Engine::MySql, &sql[1..])
    } else {
        token_length(engine, sql)
    }
}

/// Returns the length of a text in double quotes, in which a backslash escapes.
fn escaped_length(sql: &str) -> usize {
    let mut letters = sql.char_indices().skip(1);
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => _ = letters.next(),
            '"' => return at + 1,
            _ => {}
        }
    }
    sql.len()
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

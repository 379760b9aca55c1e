//! Finds the constants in a definition that could be values of a hidden column. No I/O.
//!
//! A column is *hidden* if a mask, an exclusion or a condition keeps values of it out of the copy. SQL
//! *matches* a column with a constant if it compares or assigns them, as in `email = 'a'`, `email IN ('a')`
//! or `CASE email WHEN 'a'`. A range such as `email >= 'a'` is no match. A function that edits the
//! column matches it with any text of several letters or digits, as in `replace(email, 'a@b', '')`.
//!
//! The SQL is not parsed. The search starts at each occurrence of the column's name, and reads the tokens
//! around it. After the name, each symbol is a token of its own, so `<>` and `::` are two. Before the name,
//! an operator is one token.

use highwater_cdc::sql::{self, Syntax, Token, TokenKind};

use crate::definitions::text::{positions, syntax_of};
use crate::shared::types::Engine;

/// The constants that say nothing about a row.
const NEUTRAL: [&str; 4] = ["''", "'{}'", "'[]'", "0"];

/// The functions that accept any text, and keep different hashes different.
const TEXT_FUNCTIONS: [&str; 4] = ["lower", "upper", "btrim", "md5"];

/// The operators and keywords that match a column with a value.
const MATCHING: [&str; 13] = [
    "=", "~", "@", "?", "%", "in", "like", "ilike", "similar", "regexp", "rlike", "distinct",
    "when",
];

/// The functions that search one of their arguments for another, or compare them.
const COMPARING: [&str; 23] = [
    "array_position",
    "array_positions",
    "array_remove",
    "array_replace",
    "field",
    "find_in_set",
    "instr",
    "json_contains",
    "json_overlaps",
    "json_search",
    "levenshtein",
    "locate",
    "nullif",
    "regexp_count",
    "regexp_instr",
    "regexp_like",
    "regexp_match",
    "regexp_matches",
    "similarity",
    "starts_with",
    "strcmp",
    "strpos",
    "word_similarity",
];

/// The functions that edit a text at the places where it has another text.
const EDITING_BY_TEXT: [&str; 6] =
    ["replace", "split_part", "string_to_array", "string_to_table", "substring_index", "trim"];

/// The functions that edit a text at the places where a regular expression matches.
const EDITING_BY_PATTERN: [&str; 5] = [
    "regexp_replace",
    "regexp_split_to_array",
    "regexp_split_to_table",
    "regexp_substr",
    "substring",
];

/// The usual combinations of flags for a regular expression.
const PATTERN_FLAGS: [&str; 6] = ["'gi'", "'ig'", "'gm'", "'gn'", "'gs'", "'gx'"];

/// The operators that limit a range, compute or assign to a variable. An extension can define
/// operators, so any other one before a column counts as a match.
const NOT_MATCHING: [&str; 14] =
    ["<", ">", "<=", ">=", "+", "-", "*", "/", "&", "|", ":", "::", ":=", "=>"];

/// The operators whose right operand names a part of a document.
const SELECTING: [&str; 4] = ["->", "->>", "#>", "#>>"];

/// The keywords after which an expression begins.
const OPENING: [&str; 21] = [
    "and", "or", "not", "where", "on", "having", "by", "select", "set", "case", "when", "then",
    "else", "if", "elsif", "elseif", "while", "loop", "begin", "declare", "return",
];

/// The tokens, other than those of `MATCHING`, that can be between a column and its value.
const CONNECTING: [&str; 35] = [
    "&",
    "|",
    "^",
    "binary",
    "sounds",
    "to",
    "like_escape",
    "similar_to_escape",
    "(",
    ")",
    "[",
    ":",
    "!",
    "*",
    "\"",
    "`",
    ",",
    ".",
    "-",
    "#",
    "<",
    ">",
    "all",
    "any",
    "array",
    "e",
    "is",
    "not",
    "operator",
    "varying",
    "precision",
    "with",
    "without",
    "time",
    "zone",
];

/// The words after which a constant is a name, a size or a message, and not a row's value.
const NAMING: [&str; 16] = [
    "nextval",
    "current_setting",
    "current_timestamp",
    "now",
    "timezone",
    "zone",
    "interval",
    "char",
    "varchar",
    "varying",
    "numeric",
    "decimal",
    "exception",
    "notice",
    "to",
    "limit",
];

/// The words that begin a list of alternatives, in which a constant can follow a variable.
const LISTING: [&str; 3] = ["in", "coalesce", "ifnull"];

/// Splits SQL into words, quoted texts and symbols. Comments are split like code.
pub(super) fn tokens(engine: Engine, sql: &str) -> impl Iterator<Item = &str> {
    let all = sql::tokens(sql, syntax_of(engine).quotes_only());
    all.filter(Token::is_code).map(|token| token.text)
}

/// Returns the syntax in which a routine's body is code, although it is in dollar quotes.
const fn routine_syntax(engine: Engine) -> Syntax {
    Syntax { has_dollar_quotes: false, ..syntax_of(engine) }
}

fn is_line_comment(token: &Token<'_>) -> bool {
    token.kind == TokenKind::Comment && !token.text.starts_with("/*")
}

/// Splits SQL into tokens. A comment's apostrophe would open a text, so line comments are skipped.
/// Each block comment follows the code as a statement of its own, because it can hold disabled code.
/// MySQL runs the text of `/*! ... */`, so that stays in place.
pub(super) fn code_tokens(engine: Engine, sql: &str) -> Vec<&str> {
    let mut code = Vec::new();
    let mut commented = Vec::new();
    for token in sql::tokens(sql, routine_syntax(engine)) {
        if token.is_code() {
            code.push(token.text);
        } else if token.kind == TokenKind::Comment && !is_line_comment(&token) {
            commented.push(";");
            commented.extend(tokens(engine, token.content));
        }
    }

    code.extend(commented);
    code
}

fn is_constant(token: &str) -> bool {
    token.starts_with(|first: char| first == '\'' || first.is_ascii_digit())
}

pub(super) fn is_one_of(words: &[&str], token: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(token))
}

/// Returns true for a constant that could identify a row. It needs a letter, or a digit other than 0.
/// A text that begins with `^` is read as a regular expression.
pub(super) fn is_value(engine: Engine, token: &str) -> bool {
    // The body of a MySQL routine can have a text in double quotes.
    let is_text = engine == Engine::MySql && token.starts_with('"');
    let has_content = match token.strip_prefix("'^") {
        Some(pattern) => fixed_length(pattern) > 0,
        None => token.contains(|letter: char| letter.is_alphanumeric() && letter != '0'),
    };
    (is_constant(token) || is_text) && has_content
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

/// Counts the letters and digits of a text outside its escapes, such as `\n`.
fn plain_length(text: &str) -> usize {
    let pairs = std::iter::once(' ').chain(text.chars()).zip(text.chars());
    pairs.filter(|(previous, letter)| *previous != '\\' && letter.is_alphanumeric()).count()
}

/// Returns the constants among `tokens`, without those that name a sequence, a size or the like.
pub(super) fn quoted_values<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut values = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let preceding = tokens[..at].iter().rfind(|it| **it != "(");
        let is_name = preceding.is_some_and(|word| is_one_of(&NAMING, word))
            || tokens[at + 1..].starts_with(&[":", ":", "interval"]);
        if (is_constant(token) || token.starts_with('"')) && !is_name {
            values.push(*token);
        }
    }
    values
}

/// Returns true if `sql` has a text that is more than the pattern of a format, such as `'%@%'`.
pub(super) fn has_text_value(engine: Engine, sql: &str) -> bool {
    tokens(engine, sql).any(|token| token.starts_with('\'') && is_value(engine, token))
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

/// Returns true if `sql` matches `column` with a constant, as in `email = 'a@example.com'`.
pub(super) fn matches_with_value(engine: Engine, sql: &str, column: &str) -> bool {
    matches_with(engine, sql, column, &|token| is_value(engine, token))
}

/// Returns true if `sql` matches `column` with a constant or a variable that `is_hidden`.
///
/// Dollar quotes can enclose code, such as a routine's body, or a constant. So each such text is
/// searched as code, and the SQL around it is searched with that text as a constant.
pub(super) fn matches_with(
    engine: Engine,
    sql: &str,
    column: &str,
    is_hidden: &dyn Fn(&str) -> bool,
) -> bool {
    if matches_in_code(engine, sql, column, is_hidden) {
        return true;
    }

    let mut unsearched = vec![sql];
    while let Some(code) = unsearched.pop() {
        let (plain, enclosed) = with_plain_quotes(engine, code);
        if !enclosed.is_empty() && matches_in_code(engine, &plain, column, is_hidden) {
            return true;
        }
        unsearched.extend(enclosed);
    }
    false
}

/// Rewrites the texts in dollar quotes as ordinary strings. Also returns those texts.
fn with_plain_quotes(engine: Engine, sql: &str) -> (String, Vec<&str>) {
    let mut plain = String::new();
    let mut enclosed = Vec::new();
    for token in sql::tokens(sql, syntax_of(engine)) {
        if token.kind == TokenKind::String && token.text.starts_with('$') {
            plain.extend(["'", &token.content.replace('\'', "''"), "'"]);
            enclosed.push(token.content);
        } else {
            plain.push_str(token.text);
        }
    }
    (plain, enclosed)
}

/// Does the search of [`matches_with`], and reads all dollar quotes as code.
///
/// The value can follow the column, precede it, or be another argument of the same call.
fn matches_in_code(
    engine: Engine,
    sql: &str,
    column: &str,
    is_hidden: &dyn Fn(&str) -> bool,
) -> bool {
    let is_operand = positions(sql, column).any(|at| {
        let after = sql[at + column.len()..].trim_start_matches(['"', '`']);
        // These functions return a property that many values share.
        let function = sql[..at].trim_end_matches(['(', '"', '`']);
        let is_measured = function.ends_with("length") || function.ends_with("typeof");
        !is_measured
            && (begins_with_match(engine, after, is_hidden)
                || ends_with_match(engine, &sql[..at], is_hidden))
    });
    if is_operand {
        return true;
    }

    let code = code_tokens(engine, sql);
    is_compared_by_function(&code, column, is_hidden)
        || (0..code.len()).any(|at| edits_with_value(&code[at..], column, is_hidden))
}

/// Returns true if `code` begins with a call that edits `column` with a hidden argument, as
/// `replace(email, 'a@b', '')` does.
fn edits_with_value(code: &[&str], column: &str, is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let takes_pattern = match code.first() {
        Some(name) if is_one_of(&EDITING_BY_PATTERN, name) => true,
        Some(name) if is_one_of(&EDITING_BY_TEXT, name) => false,
        _ => return false,
    };
    let arguments = split_arguments(call_arguments(code));

    // The first two arguments are compared. A later one is only inserted, as into a template.
    if !arguments.iter().take(2).any(|argument| has_name(argument, column)) {
        return false;
    }
    // The calls around the column, in its own argument, are searched separately.
    arguments.iter().filter(|argument| !has_name(argument, column)).any(|argument| {
        has_hidden_argument(argument, &|it| is_hidden(it) && !is_harmless_edit(it, takes_pattern))
    })
}

fn has_name(tokens: &[&str], name: &str) -> bool {
    tokens.iter().any(|token| token.trim_matches(['"', '`']).eq_ignore_ascii_case(name))
}

/// Returns true for a text that only describes a format. It has at most one letter or digit of its
/// own, as `'-'`, `'x'` and the pattern `'[^0-9]'` have.
fn is_harmless_edit(token: &str, is_pattern: bool) -> bool {
    if !token.starts_with(['\'', '"']) {
        false
    } else if is_pattern {
        fixed_length(token) <= 1 || is_one_of(&PATTERN_FLAGS, token)
    } else {
        plain_length(token) <= 1
    }
}

/// Splits a call's tokens at its own commas, and at `FROM`, as in `trim('a' FROM email)`.
fn split_arguments<'t, 'a>(tokens: &'t [&'a str]) -> Vec<&'t [&'a str]> {
    let mut depth = 0_usize;
    let arguments = tokens.split(|token| {
        match *token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && is_one_of(&[",", "from"], token)
    });
    arguments.collect()
}

/// Returns true if a function compares `column` with a hidden argument, as in `starts_with(email, 'a')`.
fn is_compared_by_function(code: &[&str], column: &str, is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let calls = (0..code.len()).filter(|&at| is_one_of(&COMPARING, code[at]));
    calls.map(|at| call_arguments(&code[at..])).any(|arguments| {
        let has_column = arguments.iter().any(|it| positions(it, column).next().is_some());
        has_column && has_hidden_argument(arguments, is_hidden)
    })
}

/// Returns the tokens between the brackets of the call with which `code` begins. There are none if
/// it begins with something else.
fn call_arguments<'t, 'a>(code: &'t [&'a str]) -> &'t [&'a str] {
    match code {
        [_, ".", _, "(", opened @ ..] | [_, "(", opened @ ..] => enclosed(opened),
        _ => &[],
    }
}

/// Returns the tokens up to the parenthesis that closes the one before `tokens`.
pub(super) fn enclosed<'t, 'a>(tokens: &'t [&'a str]) -> &'t [&'a str] {
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" => depth += 1,
            ")" if depth == 0 => return &tokens[..at],
            ")" => depth -= 1,
            _ => {}
        }
    }
    tokens
}

/// Returns true if one of a call's `arguments` is hidden. A subquery's constants belong to other
/// columns, and a number is a position or a length.
fn has_hidden_argument(arguments: &[&str], is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let is_candidate = |at: &usize| {
        let preceding =
            arguments[..*at].iter().rfind(|it| **it != "(").copied().unwrap_or_default();
        let is_number = arguments[*at].starts_with(|first: char| first.is_ascii_digit());
        // A colon ends a cast, and `>` an operator that selects a part of a document.
        !(is_number || matches!(preceding, ":" | ">") || is_one_of(&NAMING, preceding))
    };
    !is_one_of(arguments, "select")
        && (0..arguments.len()).filter(is_candidate).any(|at| is_hidden(arguments[at]))
}

/// Returns true if `sql`, the text after a column, begins with a matching operator and a hidden operand.
///
/// The scan ends at the first token that cannot belong to that comparison. `previous` has the last two
/// tokens, the nearer one second.
fn begins_with_match(engine: Engine, sql: &str, is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let mut has_operator = false;
    let mut is_in_list = false;
    let mut previous = ["", ""];
    let code = code_tokens(engine, sql);
    for (at, &token) in code.iter().enumerate() {
        // A token after a colon is the type of a cast.
        if has_operator && previous[1] != ":" && is_hidden(token) {
            return true;
        }
        // In `CASE column WHEN a ... WHEN b`, each branch matches the column with its value.
        if !has_operator && token.eq_ignore_ascii_case("when") {
            let branches: Vec<_> = code.iter().copied().take_while(|it| *it != "end").collect();
            return branches.windows(2).any(|it| is_one_of(&["when"], it[0]) && is_hidden(it[1]));
        }

        // A list such as `IN (name, 'a')` can have any token before the constant, except a subquery.
        is_in_list = is_one_of(&LISTING, token) || is_in_list && token != ")";
        let is_alternative = is_in_list && !is_one_of(&["select", "current_setting", ";"], token);
        // A constant before the operator selects a part of the column, as in `profile ->> 'phone'`.
        let is_operand = is_constant(token) || engine == Engine::MySql && token.starts_with('"');
        if is_matching(previous[1], token) {
            has_operator = true;
        } else if !(is_operand || has_operator && is_alternative || is_connecting(previous, token))
        {
            // The operand can still be a call, as in `email = tidy('a')`.
            let is_computed = has_operator
                && previous[1] != ","
                && !is_one_of(&NAMING, token)
                && !is_one_of(&OPENING, token);
            return is_computed && has_hidden_argument(call_arguments(&code[at..]), is_hidden);
        }
        previous = [previous[1], token];
    }
    false
}

/// Returns true if `token` completes an operator that matches a value. `<=` and `>=` only limit a range.
fn is_matching(previous: &str, token: &str) -> bool {
    match (previous, token) {
        ("<" | ">", "=") => false,
        ("<" | "=", ">") | ("&", "&") => true,
        _ => is_one_of(&MATCHING, token),
    }
}

/// Returns true if `token` can be between a column and its value, after the tokens `previous`.
fn is_connecting(previous: [&str; 2], token: &str) -> bool {
    match previous {
        // This is a type, or the schema of an extension's operator, as in `OPERATOR(public.=)`.
        [_, ":"] => true,
        [word, "("] if word.eq_ignore_ascii_case("operator") => true,
        // This can begin MySQL's `<=>`.
        [_, "<"] if token == "=" => true,
        // A dot directly after the name shows that it is a qualifier, and not the column.
        [schema, "."] => !schema.is_empty(),
        [_, word] if word.eq_ignore_ascii_case("distinct") => true,
        // MySQL names a text's character set with an underscore.
        _ => {
            token.starts_with("_utf8")
                || is_one_of(&CONNECTING, token)
                || is_one_of(&TEXT_FUNCTIONS, token)
        }
    }
}

/// Returns true if `sql`, the text before a column, ends with a hidden operand and a matching operator.
fn ends_with_match(engine: Engine, sql: &str, is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let backwards = tokens_backwards(engine, sql.strip_suffix(['"', '`']).unwrap_or(sql));
    let Some(left) = skip_to_left_operand(&backwards) else { return false };
    let operand = &left[..expression_length(left, &[","])];
    // A subquery's constants belong to other columns.
    if is_one_of(operand, "select") && is_one_of(operand, "from") {
        return false;
    }

    operand.iter().enumerate().any(|(at, token)| {
        let preceding =
            operand[at + 1..].iter().find(|it| **it != "(").copied().unwrap_or_default();
        let is_name = preceding == "::"
            || SELECTING.contains(&preceding)
            || is_constant(token) && is_one_of(&NAMING, preceding);
        !is_name && is_hidden(token)
    })
}

/// Skips what encloses a column, and then a matching operator. Returns `None` if there is no such
/// operator. The tokens run backwards from the column.
fn skip_to_left_operand<'t, 'a>(mut backwards: &'t [&'a str]) -> Option<&'t [&'a str]> {
    let mut is_at_bracket = false;
    loop {
        let (&token, rest) = backwards.split_first()?;
        let previous = rest.first().copied().unwrap_or_default().to_ascii_lowercase();
        backwards = match (token.to_ascii_lowercase().as_str(), previous.as_str()) {
            // This is a qualifier, and its name.
            (".", _) => rest.get(1..)?,
            ("(" | "[" | "@" | "binary", _) | ("select", "(") | ("distinct", "select") => rest,
            // The column is a later part of a list or a text, as in `'a' IN (login, email)`.
            ("," | "||", _) => {
                let outside = &rest[expression_length(rest, &[])..];
                if !matches!(outside, ["(" | "[", ..]) {
                    return None;
                }
                outside
            }
            ("in" | "like" | "ilike" | "regexp" | "rlike", _)
            | ("from", "distinct")
            | ("to", "similar")
            | ("of", "member") => {
                let words = ["distinct", "similar", "member", "sounds", "not", "is"];
                return rest.iter().position(|it| !is_one_of(&words, it)).map(|at| &rest[at..]);
            }
            // Only `CASE 'a' WHEN email` compares. Before another `WHEN` is a branch's result.
            ("when", _) => {
                let keyword = rest.get(expression_length(rest, &[]))?;
                return is_one_of(&["case"], keyword).then_some(rest);
            }
            // An extension's operator is printed as `OPERATOR(public.=)`.
            (")", _) => {
                let [_, ".", _, "(", keyword, left @ ..] = rest else { return None };
                return is_one_of(&["operator"], keyword).then_some(left);
            }
            _ if token.starts_with(is_in_operator) => {
                return (!NOT_MATCHING.contains(&token)).then_some(rest);
            }
            // This is a function, or a word such as `ANY`.
            _ if is_at_bracket && token.starts_with(is_in_word) => rest,
            _ => return None,
        };
        is_at_bracket = matches!(token, "(" | "[");
    }
}

/// Counts the tokens back to an expression's start: an open bracket, a keyword or one of `separators`.
fn expression_length(backwards: &[&str], separators: &[&str]) -> usize {
    let mut depth = 0_usize;
    for (at, token) in backwards.iter().enumerate() {
        match *token {
            ")" | "]" => depth += 1,
            "(" | "[" if depth == 0 => return at,
            "(" | "[" => depth -= 1,
            _ if depth == 0 && (is_one_of(separators, token) || is_one_of(&OPENING, token)) => {
                return at;
            }
            _ => {}
        }
    }
    backwards.len()
}

fn is_in_word(letter: char) -> bool {
    (Syntax::PORTABLE.is_in_word)(letter)
}

fn is_in_operator(letter: char) -> bool {
    "+-*/<>=~!@#%^&|?:".contains(letter)
}

/// Returns the tokens of the last statement in `sql`, the last one first, without comments. It reads
/// from the end, so that an earlier text in an unknown notation cannot swap code and constants.
fn tokens_backwards(engine: Engine, mut sql: &str) -> Vec<&str> {
    let mut backwards = Vec::new();
    while let Some(last) = sql.chars().next_back() {
        let before = &sql[..sql.len() - last.len_utf8()];
        if last == ';' {
            break;
        } else if last == '\n' {
            sql = without_line_comment(engine, before);
        } else if last.is_whitespace() {
            sql = before;
        } else if let Some((code, _)) = sql.strip_suffix("*/").and_then(|it| it.rsplit_once("/*")) {
            sql = code;
        } else {
            let start = match last {
                '\'' | '"' | '`' => opening_quote(before, last).unwrap_or(before.len()),
                _ if is_in_word(last) => sql.trim_end_matches(is_in_word).len(),
                _ if is_in_operator(last) => sql.trim_end_matches(is_in_operator).len(),
                _ => before.len(),
            };
            backwards.push(&sql[start..]);
            sql = &sql[..start];
        }
    }
    backwards
}

/// Removes the comment with which the last line of `sql` ends.
fn without_line_comment(engine: Engine, sql: &str) -> &str {
    let line = sql.rsplit_once('\n').map_or(sql, |(_, line)| line);
    let comment = sql::tokens(line, routine_syntax(engine)).find(is_line_comment);
    &sql[..sql.len() - comment.map_or(0, |token| token.text.len())]
}

/// Returns the position of the `quote` that opens the text with which `sql` ends.
fn opening_quote(mut sql: &str, quote: char) -> Option<usize> {
    loop {
        let at = sql.rfind(quote)?;
        match sql[..at].strip_suffix([quote, '\\']) {
            Some(before_escape) => sql = before_escape,
            None => return Some(at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_match_with_a_constant_shows_a_value() {
        for (sql, expected) in [
            ("WHERE ((u.email)::text = 'a@b'::text)", true),
            ("WHERE (lower(email) <> ALL (ARRAY[''::text, 'a@b'::text]))", true),
            ("where `u`.`email` like _utf8mb4'a%'", true),
            ("IF NEW.email IS DISTINCT FROM 'a@b' THEN", true),
            ("WHERE ('a@b'::text = u.email)", true),
            ("WHERE ('a@b'::text = ANY (u.email))", true),
            ("where ('a@b'::text <> all ((email)::text[]))", true),
            ("WHERE (login = ANY (email))", false),
            ("WHERE email IN (7, 8)", true),
            ("WHERE (email OPERATOR(extensions.=) 'a@b'::extensions.citext)", true),
            ("WHERE ((email ->> 'home'::text) = 'a@b'::text)", true),
            ("WHERE (split_part(email, '@'::text, 2) = 'b'::text)", true),
            ("WHERE email = lower(E'a@b')", true),
            ("CASE email WHEN 'a@b' THEN 1 END", true),
            ("USING (email = current_setting('app.user'))", false),
            ("SET email = lower(email), kind = 'b'", false),
            ("SELECT email ->> 'home' AS home FROM u WHERE id = 1", false),
            ("SELECT email, 'a' FROM u WHERE kind = 'b'", false),
            ("WHERE email <> '' AND kind = 'b'", false),
            ("WHERE email >= 10 OR email = other", false),
        ] {
            assert_eq!(matches_with_value(Engine::Postgres, sql, "email"), expected, "{sql}");
        }
        assert!(matches_with_value(Engine::MySql, r#"IF NEW.email <=> "a@b" THEN"#, "email"));
    }

    #[test]
    fn a_notation_of_the_engine_cannot_hide_a_match() {
        for (engine, sql) in [
            (Engine::Postgres, r"SELECT E'it\'s', replace(email, 'a@b', '')"),
            (Engine::MySql, r#"SELECT "\"", replace(email, 'a@b', '')"#),
            (Engine::MySql, "SELECT 1--1, replace(email, 'a@b', '')"),
            (Engine::MySql, "WHERE email = /*!50000 'a@b' */"),
        ] {
            assert!(matches_with_value(engine, sql, "email"), "{sql}");
        }
    }

    #[test]
    fn a_constant_in_dollar_quotes_is_a_value() {
        for (sql, expected) in [
            ("AS $f$ BEGIN IF NEW.email = $q$a@b$q$ THEN END IF; END $f$", true),
            ("AS $f$ SELECT 1 WHERE $$o'a@b$$ = email $f$", true),
            ("AS $f$ EXECUTE $x$ SELECT replace(email, $$a@b$$, '') $x$ $f$", true),
            ("AS $f$ SELECT email, $$a@b$$ WHERE email = login $f$", false),
            ("AS $f$ SELECT 1 WHERE email <> $$$$ $f$", false),
        ] {
            assert_eq!(matches_with_value(Engine::Postgres, sql, "email"), expected, "{sql}");
        }
    }

    #[test]
    fn a_constant_before_the_column_is_found_with_any_operator() {
        for sql in [
            "WHERE ('a@b'::text IS DISTINCT FROM u.email)",
            "IF 'a@b' IS NOT DISTINCT FROM NEW.email THEN",
            "WHERE 'a@b' NOT LIKE email",
            "WHERE 'a@b' SIMILAR TO email",
            "WHERE ('a@b'::text ~~* (email)::text)",
            "WHERE ('a@b'::text <%> email)",
            "WHERE (ARRAY['a@b'::text, ''::text] && email)",
            "WHERE ('{a@b}'::character varying(20)[] <@ email)",
            "WHERE ('a@b'::public.citext OPERATOR(public.=) email)",
            "WHERE (lower('A@b'::text) = public.tidy((\"the user\".\"email\")::text))",
            "WHERE ('a@b'::text = ANY (ARRAY[lower(login), u.email]))",
            "WHERE ('a@b'::text = (login || email))",
            "WHERE ('a@b'::text IN ( SELECT DISTINCT u.email FROM u))",
            "CASE 'a@b'::text WHEN email THEN 1 END",
            "WHERE 'é''.' /* it's */ = email",
            "WHERE 'a@b' = -- it's\n email",
            "x := E'it\\'s'; SELECT 7=email",
        ] {
            assert!(matches_with_value(Engine::Postgres, sql, "email"), "{sql}");
        }
        for sql in [
            "where (_utf8mb4'a@b' <=> `s`.`u`.`email`)",
            "where 'a@b' member of (`email`)",
            "IF \"a@b\" SOUNDS LIKE NEW.email THEN",
        ] {
            assert!(matches_with_value(Engine::MySql, sql, "email"), "{sql}");
        }
    }

    #[test]
    fn an_unrelated_constant_before_the_column_is_no_match() {
        for sql in [
            "WHERE kind = 'b' AND login = email",
            "WHERE ((kind = 'b'::text) AND (email IS NULL))",
            "SET kind = 'b', login = email",
            "SET kind = 'b', email = login",
            "SELECT 'b' AS email, 'Dear ' || email FROM u",
            "WHERE (10 <= email)",
            "CASE WHEN a THEN 'b' WHEN email IS NULL THEN NULL END",
            "USING ((current_setting('app.user'::text))::character varying(20) = email)",
            "USING (((auth.jwt() ->> 'mail'::text) = email))",
            "WHERE (SELECT login FROM u WHERE id = 1) = email",
        ] {
            assert!(!matches_with_value(Engine::Postgres, sql, "email"), "{sql}");
        }
    }

    #[test]
    fn a_pattern_or_a_set_after_the_column_is_a_match() {
        for sql in [
            "WHERE (email && ARRAY['a@b'::text])",
            "WHERE (email ?| ARRAY['a@b'::text])",
            "WHERE (email ^@ 'a@b'::text)",
            "WHERE (email ~ similar_to_escape('a@b'::text))",
            "WHERE email SIMILAR TO 'a@b'",
            "WHERE email LIKE BINARY 'a@b'",
        ] {
            assert!(matches_with_value(Engine::Postgres, sql, "email"), "{sql}");
        }
    }

    #[test]
    fn a_function_can_compare_the_column_or_compute_its_value() {
        for (sql, expected) in [
            ("WHERE starts_with((u.email)::text, 'a@b'::text)", true),
            ("SELECT NULLIF(lower(email), 'a@b'::text)", true),
            ("WHERE locate('a@b', \"email\") > 0", true),
            ("WHERE (email = public.tidy('a@b'::text))", true),
            ("WHERE (email % 'a@b'::text)", true),
            ("SELECT NULLIF(email, ''::text), NULLIF(kind, 'b')", false),
            ("SELECT NULLIF(email ->> 'home', '')", false),
            ("SELECT concat('Dear ', email)", false),
            ("SET email = substr(login, 1, 20)", false),
            ("SET email = '', tidy('b')", false),
            ("WHERE email <> '' AND (kind = 'b')", false),
            ("USING (email = (auth.jwt() ->> 'mail'::text))", false),
            ("USING (email = tidy(current_setting('app.user')))", false),
        ] {
            assert_eq!(matches_with_value(Engine::Postgres, sql, "email"), expected, "{sql}");
        }
    }

    #[test]
    fn an_edit_is_a_match_only_if_its_constant_can_be_a_value() {
        for (sql, expected) in [
            ("SELECT replace(email, 'a@b', '')", true),
            ("SELECT REPLACE((u.email)::text, 'email@b'::text, ''::text)", true),
            ("SELECT replace(replace(email, '.', ''), 'a@b', '')", true),
            ("SELECT replace('a@b', email, '')", true),
            ("SELECT replace(email, '{a@b}', '')", true),
            ("SELECT regexp_replace(email, '.+', 'a@b')", true),
            (r"SELECT regexp_replace(email, 'a@b\.c', '', 'g')", true),
            ("SELECT split_part(email, 'a@b', 2)", true),
            ("SELECT TRIM(LEADING 'a@b' FROM email)", true),
            ("SELECT replace(email, '-', '')", false),
            ("SELECT replace(email, 'x', 'y')", false),
            (r"SELECT replace(email, E'\r\n', ' ')", false),
            ("SELECT split_part((email)::text, '@'::text, 2) AS host", false),
            ("SELECT replace(regexp_replace(email, '[^0-9]', '', 'gi'), '-', '')", false),
            (r"SELECT regexp_replace(email, '(\d{3})(\d+)', '$1-$2')", false),
            ("SELECT substring(email FROM 2 FOR 10)", false),
            ("SELECT replace(email ->> 'home', '-', '')", false),
            ("SELECT replace('Dear NAME', 'NAME', email)", false),
            ("SELECT email, replace(kind, 'old', 'new')", false),
        ] {
            assert_eq!(matches_with_value(Engine::Postgres, sql, "email"), expected, "{sql}");
        }
        let view = "select substring_index(`u`.`email`,_utf8mb4'a@b',1)";
        assert!(matches_with_value(Engine::MySql, view, "email"));
    }

    #[test]
    fn an_expression_that_can_fail_or_quote_is_not_accepted() {
        for (sql, expected) in [
            ("USING btree (tenant, lower((email)::text))", true),
            ("USING gin (email public.gin_trgm_ops)", true),
            ("USING btree (((email)::integer))", false),
            ("USING btree (public.domain_of(email))", false),
            ("USING btree ((10 / email))", false),
            ("(email <> 'a@b'::text)", false),
        ] {
            assert_eq!(accepts_any_text(Engine::Postgres, sql), expected, "{sql}");
        }
    }
}

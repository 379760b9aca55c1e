//! Removes the differences in SQL text that appear when a definition is dumped and restored.

use highwater_cdc::sql::{self, Syntax, Token};

/// Splits SQL into words, quoted texts and single symbols. Comments are split like code.
pub(super) fn tokens(text: &str, has_escapes: bool) -> Vec<&str> {
    let mut syntax = if has_escapes { Syntax::MYSQL.quotes_only() } else { Syntax::PORTABLE };
    // `$` is a symbol, so that a space next to a routine's dollar quote makes no difference.
    syntax.is_in_word = |letter| letter.is_alphanumeric() || letter == '_';
    sql::tokens(text, syntax).filter(Token::is_code).map(|token| token.text).collect()
}

/// The text within one pair of parentheses or brackets, in which each inner pair is one part.
#[derive(Default)]
struct BracketGroup {
    parts: Vec<String>,
    /// The parts of the first part, if that is a group.
    first: Vec<String>,
}

impl BracketGroup {
    /// Returns the parts, without the parentheses around the first one if they are redundant.
    fn flattened(mut self) -> Vec<String> {
        // BETWEEN is first printed as `(a AND b) AND c`, and a restore turns that into `a AND b AND c`.
        let joins = |word: &str, other: &str| {
            self.parts.get(1).is_some_and(|it| it == word)
                && self.first.iter().any(|it| it == word)
                && !self.first.iter().any(|it| it == other || it == "SELECT")
        };
        let is_doubled = self.parts.len() == 1 && !self.first.is_empty();
        if is_doubled || joins("AND", "OR") || joins("OR", "AND") {
            self.parts.splice(..1, self.first);
        }
        self.parts
    }
}

/// Returns one text for the equivalent ways in which a server prints an expression or a query.
pub(super) fn canonical(tokens: &[&str]) -> String {
    // `group` collects the innermost open parentheses, and `outer` is the stack of those around it.
    let mut outer: Vec<BracketGroup> = Vec::new();
    let mut group = BracketGroup::default();
    for token in with_element_casts(tokens) {
        if token == "(" {
            outer.push(std::mem::take(&mut group));
        } else if token == ")"
            && let Some(parent) = outer.pop()
        {
            let parts = std::mem::replace(&mut group, parent).flattened();
            group.parts.push(format!("({})", parts.join(" ")));
            if group.parts.len() == 1 {
                group.first = parts;
            }
        } else {
            group.parts.push(token.to_owned());
        }
    }
    outer.iter().chain([&group]).map(|it| it.parts.join(" ")).collect::<Vec<_>>().join("(")
}

/// Rewrites `(ARRAY[a, b])::text[]` as `ARRAY[(a)::text, (b)::text]`, as a restore does.
fn with_element_casts<'a>(mut tokens: &[&'a str]) -> Vec<&'a str> {
    let mut result = Vec::new();
    while let [first, others @ ..] = tokens {
        if let ["(", "ARRAY", "[", inner @ ..] = tokens
            && let Some(end) = inner.iter().position(|it| *it == "]")
            && let ["]", ")", ":", ":", name, "[", "]", rest @ ..] = &inner[end..]
        {
            result.extend(["ARRAY", "["]);
            for element in inner[..end].split(|it| *it == ",") {
                result.push("(");
                result.extend(element);
                result.extend([")", ":", ":", *name, ","]);
            }
            result.pop();
            result.push("]");
            tokens = rest;
        } else {
            result.push(*first);
            tokens = others;
        }
    }
    result
}

/// Removes each `NAME.` for which `is_removed` is true.
pub(super) fn unqualified<'a>(
    mut tokens: &[&'a str],
    is_removed: impl Fn(&str) -> bool,
) -> Vec<&'a str> {
    let mut result = Vec::new();
    loop {
        tokens = match tokens {
            [] => return result,
            [name, ".", rest @ ..] if is_removed(name) => rest,
            [token, rest @ ..] => {
                result.push(*token);
                rest
            }
        };
    }
}

/// Returns the alias of a query's only table. PostgreSQL 16 and later omit it before columns.
pub(super) fn only_alias<'a>(query: &[&'a str]) -> Option<&'a str> {
    let is_keyword = |token: &str| token.starts_with(|it: char| it.is_ascii_uppercase());
    let parts: Vec<_> = query.split(|it| *it == "FROM").collect();
    let [_, from] = parts[..] else { return None };
    // The clause is `schema.table` or `schema.table alias`.
    match from.split(|it| is_keyword(it)).next()? {
        [_, ".", alias] | [_, ".", _, alias] => Some(alias),
        _ => None,
    }
}

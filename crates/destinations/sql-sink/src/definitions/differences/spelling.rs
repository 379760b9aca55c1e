//! Removes the differences in SQL text that appear when a definition is dumped and restored.

/// Splits SQL into words, quoted texts and single symbols.
pub(super) fn tokens(mut text: &str, has_escapes: bool) -> Vec<&str> {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let length = match text.chars().next() {
            None => return tokens,
            Some('\'' | '"') => quoted_length(text.as_bytes(), has_escapes),
            Some('`') => quoted_length(text.as_bytes(), false),
            Some(first) if is_word(first) => text.find(|it| !is_word(it)).unwrap_or(text.len()),
            Some(symbol) => symbol.len_utf8(),
        };
        let (token, rest) = text.split_at(length);
        tokens.push(token);
        text = rest;
    }
}

/// Returns the length of the quoted text at the start, with its quotes. A doubled quote does not end it.
fn quoted_length(text: &[u8], has_escapes: bool) -> usize {
    let mut at = 1;
    while let Some(letter) = text.get(at) {
        let is_quote = *letter == text[0];
        if is_quote && text.get(at + 1) != Some(letter) {
            return at + 1;
        }
        at += if is_quote || has_escapes && *letter == b'\\' { 2 } else { 1 };
    }
    text.len()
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

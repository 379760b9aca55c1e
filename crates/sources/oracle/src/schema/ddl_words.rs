//! A tokenizer for DDL statements that is just sufficient to classify them.

/// A token of a statement. Literals, comments, hints and other punctuation are skipped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Word {
    /// An unquoted, unqualified keyword or name, in upper case.
    Plain(String),
    /// The parts of a quoted or qualified name. It is never a keyword.
    Name(Vec<String>),
    /// `(`.
    Open,
    /// `)`.
    Close,
}

impl Word {
    /// Returns true if the word is this keyword.
    pub fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Plain(word) if word == keyword)
    }

    /// Returns true if the word is one of these keywords.
    pub fn is_any(&self, keywords: &[&str]) -> bool {
        matches!(self, Self::Plain(word) if keywords.contains(&word.as_str()))
    }

    /// Returns the word's parts as a name, or `None` for a parenthesis.
    pub fn into_name(self) -> Option<Vec<String>> {
        match self {
            Self::Plain(word) => Some(vec![word]),
            Self::Name(parts) => Some(parts),
            Self::Open | Self::Close => None,
        }
    }
}

/// Returns true if any word is one of these keywords.
pub(crate) fn has(all: &[Word], keywords: &[&str]) -> bool {
    all.iter().any(|word| word.is_any(keywords))
}

/// Returns true if one of the `first` keywords directly precedes one of the `second`.
pub(crate) fn has_pair(all: &[Word], first: &[&str], second: &[&str]) -> bool {
    all.windows(2).any(|pair| pair[0].is_any(first) && pair[1].is_any(second))
}

/// The words of a statement, in order.
#[derive(Clone, Debug)]
pub struct Words<'a> {
    rest: &'a str,
}

/// Tokenizes a statement. It terminates on any input; an unclosed quote or comment extends to the
/// end.
pub const fn words(sql: &str) -> Words<'_> {
    Words { rest: sql }
}

impl Iterator for Words<'_> {
    type Item = Word;

    fn next(&mut self) -> Option<Word> {
        loop {
            self.rest = after_blanks(self.rest);
            let first = self.rest.chars().next()?;
            match first {
                '(' | ')' => {
                    self.skip(1);
                    return Some(if first == '(' { Word::Open } else { Word::Close });
                }
                '\'' => self.rest = after_quoted(&self.rest[1..], '\''),
                '"' => return Some(self.name()),
                _ if is_letter(first) => {
                    if let Some(word) = self.word() {
                        return Some(word);
                    }
                }
                other => self.skip(other.len_utf8()),
            }
        }
    }
}

impl Words<'_> {
    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
    }

    /// Reads a word that begins with a letter. Returns `None` if it is the prefix of a literal
    /// (`N'x'`, `q'[x]'`), which is skipped.
    fn word(&mut self) -> Option<Word> {
        let (word, after) = split_word(self.rest);
        let Some(literal) = after.strip_prefix('\'') else { return Some(self.name()) };
        match word.to_ascii_uppercase().as_str() {
            "Q" | "NQ" => self.rest = after_alternative_quote(literal),
            "N" => self.rest = after_quoted(literal, '\''),
            _ => return Some(self.name()),
        }
        None
    }

    /// Reads a plain word, or a name with all its parts.
    fn name(&mut self) -> Word {
        let is_quoted = self.rest.starts_with('"');
        let first = self.part();
        let mut parts = vec![first];
        while let Some(after) = after_dot(self.rest) {
            self.rest = after;
            parts.push(self.part());
        }
        match parts.as_mut_slice() {
            [only] if !is_quoted => Word::Plain(std::mem::take(only)),
            _ => Word::Name(parts),
        }
    }

    fn part(&mut self) -> String {
        if let Some(quoted) = self.rest.strip_prefix('"') {
            self.rest = after_quoted(quoted, '"');
            let inner = &quoted[..quoted.len() - self.rest.len()];
            return inner.strip_suffix('"').unwrap_or(inner).replace("\"\"", "\"");
        }
        let (word, after) = split_word(self.rest);
        self.rest = after;
        word.to_uppercase()
    }
}

/// Returns true for a character allowed in an unquoted name.
fn is_letter(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '$' | '#')
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(|letter| !is_letter(letter)).unwrap_or(text.len()))
}

/// Returns the text after the dot of a qualified name. Oracle allows whitespace and comments around
/// the dot.
fn after_dot(text: &str) -> Option<&str> {
    let after = after_blanks(after_blanks(text).strip_prefix('.')?);
    after.starts_with(|letter| letter == '"' || is_letter(letter)).then_some(after)
}

fn after_blanks(mut text: &str) -> &str {
    loop {
        let trimmed = text.trim_start();
        let after = if let Some(comment) = trimmed.strip_prefix("--") {
            comment.split_once('\n').map_or("", |(_, after)| after)
        } else if let Some(comment) = trimmed.strip_prefix("/*") {
            comment.split_once("*/").map_or("", |(_, after)| after)
        } else {
            return trimmed;
        };
        text = after;
    }
}

/// Returns the text after the closing quote. A doubled quote is an escape.
fn after_quoted(mut text: &str, quote: char) -> &str {
    while let Some((_, after)) = text.split_once(quote) {
        match after.strip_prefix(quote) {
            Some(doubled) => text = doubled,
            None => return after,
        }
    }
    ""
}

/// Returns the text after a `q'[...]'` literal, which ends with the matching delimiter and a quote.
fn after_alternative_quote(text: &str) -> &str {
    let mut letters = text.chars();
    let Some(open) = letters.next() else { return "" };
    let close = match open {
        '[' => ']',
        '{' => '}',
        '<' => '>',
        '(' => ')',
        other => other,
    };
    letters.as_str().split_once(&format!("{close}'")).map_or("", |(_, after)| after)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(sql: &str) -> Vec<String> {
        let show = |word| match word {
            Word::Plain(word) => word,
            Word::Name(parts) => format!("<{}>", parts.join("|")),
            Word::Open => "(".to_owned(),
            Word::Close => ")".to_owned(),
        };
        words(sql).map(show).collect()
    }

    #[test]
    fn words_are_uppercased_and_qualified_names_joined() {
        assert_eq!(shown("alter Table hr.emp add"), ["ALTER", "TABLE", "<HR|EMP>", "ADD"]);
        assert_eq!(shown(r#"drop table "Hr"."Add""#), ["DROP", "TABLE", "<Hr|Add>"]);
        assert_eq!(shown(r#"drop table hr . /* x */ "t""#), ["DROP", "TABLE", "<HR|t>"]);
        assert_eq!(shown(r#"drop table "TABLE""#), ["DROP", "TABLE", "<TABLE>"]);
        assert_eq!(shown(r#"x "a""b" y"#), ["X", "<a\"b>", "Y"]);
        assert_eq!(shown("größe_1$# ß"), ["GRÖSSE_1$#", "SS"]);
    }

    #[test]
    fn parentheses_are_words() {
        assert_eq!(
            shown("add(c number(10,2));"),
            ["ADD", "(", "C", "NUMBER", "(", "10", "2", ")", ")"]
        );
    }

    #[test]
    fn literals_and_comments_are_skipped() {
        assert_eq!(shown("a 'b ''c'' -- d' e"), ["A", "E"]);
        assert_eq!(shown("a --b 'c\n d /* e ' -- */ f /*+ g */"), ["A", "D", "F"]);
        assert_eq!(shown("a q'[b ' c]' d nQ'!e'f!' g N'h' i"), ["A", "D", "G", "I"]);
        assert_eq!(shown("date'2024-01-01' q x"), ["DATE", "Q", "X"]);
        assert_eq!(shown("a 'b"), ["A"]);
        assert_eq!(shown("a /* b"), ["A"]);
        assert_eq!(shown("a \"b"), ["A", "<b>"]);
        assert_eq!(shown("a q'"), ["A"]);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn tokenizer_terminates_on_any_text(sql in r#"[a-c'"(). \-/*\n\[\]qQnNé;]{0,60}"#) {
            prop_assert!(words(&sql).count() <= sql.len());
        }

        /// Words are found whatever comments, literals and whitespace surround them.
        #[test]
        fn comments_and_literals_never_hide_a_word(
            noise in prop::collection::vec(
                prop::sample::select(vec![
                    " ", "\n", "/* drop table */", "-- x'y\"z\n", "'it''s'", "q'{a'b}'", ";",
                ]),
                0..6,
            ),
        ) {
            let noise = noise.concat();
            let found = shown(&format!("alter {noise} table {noise} x"));
            prop_assert_eq!(found, ["ALTER", "TABLE", "X"]);
        }
    }
}

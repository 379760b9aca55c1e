//! Reduces a DDL statement to the keywords, names and parentheses that classify it.

use highwater_cdc::sql::{Syntax, Token, TokenKind, Tokens, tokens};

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
    pub(crate) fn is_any(&self, keywords: &[&str]) -> bool {
        matches!(self, Self::Plain(word) if keywords.contains(&word.as_str()))
    }

    /// Returns the word's parts as a name, or `None` for a parenthesis.
    pub(crate) fn into_name(self) -> Option<Vec<String>> {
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
    tokens: Tokens<'a>,
}

/// Tokenizes a statement. It terminates on any input; an unclosed quote or comment extends to the
/// end.
pub const fn words(sql: &str) -> Words<'_> {
    Words { tokens: tokens(sql, Syntax::ORACLE) }
}

impl Iterator for Words<'_> {
    type Item = Word;

    fn next(&mut self) -> Option<Word> {
        loop {
            let token = self.tokens.next()?;
            match (token.kind, token.text) {
                (_, "(") => return Some(Word::Open),
                (_, ")") => return Some(Word::Close),
                (TokenKind::Word, word) if self.is_literal_prefix(word) => {}
                (TokenKind::Word | TokenKind::QuotedName, _) => return Some(self.name(token)),
                _ => {}
            }
        }
    }
}

impl Words<'_> {
    /// Returns true if `word`, which was just read, begins a literal such as `N'x'` or `q'[x]'`.
    fn is_literal_prefix(&self, word: &str) -> bool {
        self.tokens.rest().starts_with('\'')
            && ["N", "Q", "NQ"].iter().any(|prefix| prefix.eq_ignore_ascii_case(word))
    }

    /// Reads the rest of the plain word or the name that begins with `first`.
    fn name(&mut self, first: Token<'_>) -> Word {
        let mut parts = Vec::from_iter(name_part(first));
        while let Some(part) = self.part_after_dot() {
            parts.push(part);
        }
        match parts.as_mut_slice() {
            [only] if first.kind == TokenKind::Word => Word::Plain(std::mem::take(only)),
            _ => Word::Name(parts),
        }
    }

    /// Reads a dot and a part of a name, if both come next. Oracle allows whitespace and comments
    /// around the dot.
    fn part_after_dot(&mut self) -> Option<String> {
        let mut ahead = self.tokens.clone();
        ahead.find(Token::is_code).filter(|token| token.text == ".")?;
        let part = name_part(ahead.find(Token::is_code)?)?;
        self.tokens = ahead;
        Some(part)
    }
}

/// Returns a name as the dictionary has it, or `None` if the token is no name.
fn name_part(token: Token<'_>) -> Option<String> {
    match token.kind {
        TokenKind::Word => Some(token.text.to_uppercase()),
        TokenKind::QuotedName => Some(token.value()),
        _ => None,
    }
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

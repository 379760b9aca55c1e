//! Splits the text of a statement into words, names, strings and symbols.

const ANSI_QUOTES: u64 = 1 << 2;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Token<'a> {
    Word(&'a str),
    Quoted(String),
    Literal(String),
    Symbol(char),
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    pub(super) rest: &'a str,
    pub(super) sql_mode: u64,
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_comments();
        let is_word = |letter: char| {
            letter.is_ascii_alphanumeric() || matches!(letter, '_' | '$') || !letter.is_ascii()
        };
        let first = self.rest.chars().next()?;
        if is_word(first) {
            let (word, rest) = self
                .rest
                .split_at(self.rest.find(|letter| !is_word(letter)).unwrap_or(self.rest.len()));
            self.rest = rest;
            return Some(Token::Word(word));
        }

        self.rest = &self.rest[1..];
        Some(match first {
            '`' => Token::Quoted(self.quoted('`', false)),
            '"' if self.sql_mode & ANSI_QUOTES != 0 => Token::Quoted(self.quoted('"', false)),
            '"' | '\'' => {
                Token::Literal(self.quoted(first, self.sql_mode & NO_BACKSLASH_ESCAPES == 0))
            }
            _ => Token::Symbol(first),
        })
    }
}

/// Returns the words and quoted names of an expression, which include the columns that it reads.
pub(crate) fn names_in(expression: &str) -> Vec<String> {
    // MySQL's dictionary puts a backslash before each quote of a string.
    let tokens = Lexer { rest: expression, sql_mode: NO_BACKSLASH_ESCAPES };
    let name = |token: Token<'_>| match token {
        Token::Word(word) => Some(word.to_owned()),
        Token::Quoted(name) => Some(name),
        Token::Literal(_) | Token::Symbol(_) => None,
    };
    let between_backticks = expression.split('`').map(str::to_owned);
    tokens.filter_map(name).chain(between_backticks).collect()
}

impl Lexer<'_> {
    /// Skips whitespace and comments. The contents of a versioned comment such as `/*!50100 … */`
    /// are read as SQL. The server removes the `!` from versioned comments that it did not execute.
    fn skip_comments(&mut self) {
        loop {
            let rest = self.rest.trim_start_matches(|letter: char| {
                letter.is_ascii_whitespace() || letter == '\x0B'
            });
            let after = |end: &str| rest[1..].split_once(end).map_or("", |(_, after)| after);
            self.rest = match rest.as_bytes() {
                [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => {
                    after("!").trim_start_matches(|letter: char| letter.is_ascii_digit())
                }
                [b'*', b'/', ..] => &rest[2..],
                [b'/', b'*', ..] => rest[2..].split_once("*/").map_or("", |(_, after)| after),
                // `--` begins a comment only before a space or a control character.
                [b'#', ..] | [b'-', b'-', ..=b' ', ..] => after("\n"),
                _ => break self.rest = rest,
            };
        }
    }

    /// Reads the text up to the closing quote. A doubled quote stands for one.
    fn quoted(&mut self, quote: char, has_escapes: bool) -> String {
        let mut letters = self.rest.chars();
        let mut text = String::new();
        while let Some(letter) = letters.next() {
            if letter == quote && !letters.as_str().starts_with(quote) {
                break;
            }
            let is_escape = letter == quote || has_escapes && letter == '\\';
            text.extend(if is_escape { letters.next() } else { Some(letter) });
        }
        self.rest = letters.as_str();
        text
    }
}

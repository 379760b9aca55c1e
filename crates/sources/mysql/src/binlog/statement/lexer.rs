//! Reads the words, names, strings and symbols of a statement under its session's `sql_mode`.

use highwater_cdc::sql::{Strings, Syntax, TokenKind, Tokens, tokens};

const ANSI_QUOTES: u64 = 1 << 2;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Token<'a> {
    Word(&'a str),
    Quoted(String),
    Literal(String),
    Symbol(char),
}

/// The code of a statement, which includes the contents of `/*!50100 … */`. The server removes the
/// `!` from versioned comments that it did not execute.
#[derive(Clone)]
pub(super) struct Lexer<'a> {
    tokens: Tokens<'a>,
    pub(super) sql_mode: u64,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str, sql_mode: u64) -> Self {
        let mut syntax = Syntax::MYSQL;
        if sql_mode & ANSI_QUOTES != 0 {
            syntax.name_quotes = &['`', '"'];
        }
        if sql_mode & NO_BACKSLASH_ESCAPES != 0 {
            syntax.strings = Strings::Standard;
        }
        Self { tokens: tokens(text, syntax), sql_mode }
    }

    pub(super) const fn rest(&self) -> &'a str {
        self.tokens.rest()
    }
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.tokens.find_map(|token| match token.kind {
            TokenKind::Word => Some(Token::Word(token.text)),
            TokenKind::QuotedName => Some(Token::Quoted(token.value())),
            TokenKind::String => Some(Token::Literal(token.value())),
            TokenKind::Symbol => token.text.chars().next().map(Token::Symbol),
            TokenKind::Space | TokenKind::Comment | TokenKind::VersionMark => None,
        })
    }
}

/// Returns the words and quoted names of an expression, which include the columns that it reads.
pub(crate) fn names_in(expression: &str) -> Vec<String> {
    // MySQL's dictionary puts a backslash before each quote of a string.
    let tokens = Lexer::new(expression, NO_BACKSLASH_ESCAPES);
    let name = |token: Token<'_>| match token {
        Token::Word(word) => Some(word.to_owned()),
        Token::Quoted(name) => Some(name),
        Token::Literal(_) | Token::Symbol(_) => None,
    };
    let between_backticks = expression.split('`').map(str::to_owned);
    tokens.filter_map(name).chain(between_backticks).collect()
}

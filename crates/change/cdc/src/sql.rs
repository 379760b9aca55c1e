//! Splits SQL into tokens, by the quotes and comments of each database (ADR 38). No I/O.
//!
//! The tokens cover the text exactly, so a caller can copy whatever it does not change. No text is
//! rejected: an unknown character is a symbol, and an unclosed quote or comment extends to the end.
//!
//! ```
//! use highwater_cdc::sql::{Syntax, tokens};
//!
//! let code = tokens(r"a = E'\'' -- b", Syntax::POSTGRES).filter(|token| token.is_code());
//! assert_eq!(code.map(|token| token.text).collect::<Vec<_>>(), ["a", "=", "E", r"'\''"]);
//! ```

/// The lexical rules of a dialect.
#[derive(Clone, Copy, Debug)]
pub struct Syntax {
    /// The characters that open a quoted name. If `"` is not among them, it opens a string.
    pub name_quotes: &'static [char],
    /// The notation of strings.
    pub strings: Strings,
    /// Whether `$tag$` opens a string.
    pub has_dollar_quotes: bool,
    /// The notation of comments.
    pub comments: Comments,
    /// Returns true for a character of an unquoted name, a keyword or a number.
    pub is_in_word: fn(char) -> bool,
}

/// The notations of strings. In all of them, a doubled quote stands for one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strings {
    /// A backslash is an ordinary character.
    Standard,
    /// A backslash escapes the next character.
    Escaped,
    /// A backslash escapes only in PostgreSQL's `E'...'`.
    EscapedAfterE,
    /// Oracle's `q'[...]'` chooses its own delimiter.
    DelimitedAfterQ,
}

/// The notations of comments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comments {
    /// The text of a comment is read as code.
    Unrecognized,
    /// `--` and `/* */`.
    Flat,
    /// `--` and `/* */`, which can contain another.
    Nested,
    /// `#`, `--` before a space, `/* */`, and the executable `/*! */`.
    MySql,
}

impl Syntax {
    /// Standard quotes and MySQL's backticks, for text whose database is unknown.
    pub const PORTABLE: Self = Self {
        name_quotes: &['"', '`'],
        strings: Strings::Standard,
        has_dollar_quotes: false,
        comments: Comments::Unrecognized,
        is_in_word: |letter| letter.is_alphanumeric() || matches!(letter, '_' | '$'),
    };

    /// PostgreSQL with `standard_conforming_strings`.
    pub const POSTGRES: Self = Self {
        name_quotes: &['"'],
        strings: Strings::EscapedAfterE,
        has_dollar_quotes: true,
        comments: Comments::Nested,
        is_in_word: |letter| {
            letter.is_ascii_alphanumeric() || matches!(letter, '_' | '$') || !letter.is_ascii()
        },
    };

    /// MySQL or MariaDB, without `ANSI_QUOTES` and `NO_BACKSLASH_ESCAPES`.
    pub const MYSQL: Self = Self {
        name_quotes: &['`'],
        strings: Strings::Escaped,
        has_dollar_quotes: false,
        comments: Comments::MySql,
        is_in_word: Self::POSTGRES.is_in_word,
    };

    /// Oracle Database.
    pub const ORACLE: Self = Self {
        name_quotes: &['"'],
        strings: Strings::DelimitedAfterQ,
        has_dollar_quotes: false,
        comments: Comments::Flat,
        is_in_word: |letter| letter.is_alphanumeric() || matches!(letter, '_' | '$' | '#'),
    };

    /// SQL Server with `QUOTED_IDENTIFIER`.
    pub const SQL_SERVER: Self = Self {
        name_quotes: &['"', '['],
        strings: Strings::Standard,
        has_dollar_quotes: false,
        comments: Comments::Nested,
        is_in_word: |letter| letter.is_alphanumeric() || matches!(letter, '_' | '$' | '#' | '@'),
    };

    /// Returns the syntax that also reads the insides of comments and dollar quotes as code.
    #[must_use]
    pub const fn quotes_only(self) -> Self {
        Self { has_dollar_quotes: false, comments: Comments::Unrecognized, ..self }
    }
}

/// The class of a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenKind {
    /// A run of white space.
    Space,
    /// A comment or an optimizer hint. A line comment does not include its line feed.
    Comment,
    /// The `/*!50100` or the `*/` around code that MySQL executes.
    VersionMark,
    /// A keyword, an unquoted name, a run of digits, or a string's prefix such as `E` or `_utf8mb4`.
    Word,
    /// A name in quotes.
    QuotedName,
    /// A string, without its prefix.
    String,
    /// Any other character. An operator such as `<=` is two symbols.
    Symbol,
}

/// A piece of SQL text. It is never empty.
#[derive(Clone, Copy, Debug)]
pub struct Token<'a> {
    /// The token's class.
    pub kind: TokenKind,
    /// The token as it is written.
    pub text: &'a str,
    /// The text without its quotes or comment marks. Escapes are as they are written.
    pub content: &'a str,
    /// False if the SQL ends before the closing quote or `*/`.
    pub is_closed: bool,
    /// The quote that is doubled within `content`.
    doubled: Option<char>,
    has_backslashes: bool,
}

impl<'a> Token<'a> {
    const fn plain(kind: TokenKind, text: &'a str) -> Self {
        Self { kind, text, content: text, is_closed: true, doubled: None, has_backslashes: false }
    }

    /// Returns the token at the start of `sql`, whose delimiters have `opening` and `closing` bytes.
    /// `end` is the position of the closing one, if it exists.
    fn enclosed(
        kind: TokenKind,
        sql: &'a str,
        opening: usize,
        end: Option<usize>,
        closing: usize,
    ) -> Self {
        let text = end.map_or(sql, |end| &sql[..end + closing]);
        let content = &sql[opening..end.unwrap_or(sql.len())];
        Self { content, is_closed: end.is_some(), ..Self::plain(kind, text) }
    }

    /// Returns false for white space, a comment or a version mark.
    pub const fn is_code(&self) -> bool {
        !matches!(self.kind, TokenKind::Space | TokenKind::Comment | TokenKind::VersionMark)
    }

    /// Returns the content with its escapes resolved. A backslash has its meaning in MySQL, so the
    /// numeric escapes of PostgreSQL's `E'...'` are not decoded.
    pub fn value(&self) -> String {
        let mut value = String::with_capacity(self.content.len());
        let mut letters = self.content.chars();
        while let Some(letter) = letters.next() {
            if Some(letter) == self.doubled {
                value.extend(letters.next());
            } else if letter == '\\' && self.has_backslashes {
                match letters.next() {
                    Some('0') => value.push('\0'),
                    Some('b') => value.push('\x08'),
                    Some('n') => value.push('\n'),
                    Some('r') => value.push('\r'),
                    Some('t') => value.push('\t'),
                    Some('Z') => value.push('\x1a'),
                    // These keep their backslash, for use in a pattern of LIKE.
                    Some(wildcard @ ('%' | '_')) => value.extend(['\\', wildcard]),
                    other => value.extend(other),
                }
            } else {
                value.push(letter);
            }
        }
        value
    }
}

/// Splits `sql` into tokens, in linear time and without allocating.
pub const fn tokens(sql: &str, syntax: Syntax) -> Tokens<'_> {
    Tokens { rest: sql, syntax, previous: "", is_in_versioned: false }
}

/// An iterator over tokens. A clone is a cheap way to look ahead.
#[derive(Clone, Debug)]
pub struct Tokens<'a> {
    rest: &'a str,
    syntax: Syntax,
    /// The previous token, which can be the prefix of a string.
    previous: &'a str,
    /// Whether an executable comment is open. Elsewhere, `*/` is two symbols, as in `2*/* a */3`.
    is_in_versioned: bool,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let first = self.rest.chars().next()?;
        let token = self
            .version_mark()
            .or_else(|| self.comment())
            .or_else(|| self.quotation(first))
            .unwrap_or_else(|| self.unquoted(first));

        self.previous = token.text;
        self.rest = &self.rest[token.text.len()..];
        Some(token)
    }
}

impl<'a> Tokens<'a> {
    /// Returns the text that has not been read.
    pub const fn rest(&self) -> &'a str {
        self.rest
    }

    fn version_mark(&mut self) -> Option<Token<'a>> {
        if self.syntax.comments != Comments::MySql {
            return None;
        }

        let sql = self.rest;
        let after = match sql.strip_prefix("/*!").or_else(|| sql.strip_prefix("/*M!")) {
            Some(version) => version.trim_start_matches(|letter: char| letter.is_ascii_digit()),
            None if self.is_in_versioned => sql.strip_prefix("*/")?,
            None => return None,
        };
        self.is_in_versioned = sql.starts_with('/');
        Some(Token::plain(TokenKind::VersionMark, &sql[..sql.len() - after.len()]))
    }

    fn comment(&self) -> Option<Token<'a>> {
        let sql = self.rest;
        let opening = match (self.syntax.comments, sql.as_bytes()) {
            (Comments::Unrecognized, _) => return None,
            (comments, [b'/', b'*', ..]) => {
                let end = block_comment_end(sql.as_bytes(), comments == Comments::Nested);
                return Some(Token::enclosed(TokenKind::Comment, sql, 2, end, 2));
            }
            (Comments::MySql, [b'#', ..]) => 1,
            // MySQL needs a space or a control character here, so that `1--1` is a subtraction.
            (Comments::MySql, [b'-', b'-', b'!'..=b'~' | 0x80..=0xFF, ..]) => return None,
            (_, [b'-', b'-', ..]) => 2,
            _ => return None,
        };
        let end = sql.find('\n').unwrap_or(sql.len());
        Some(Token::enclosed(TokenKind::Comment, sql, opening, Some(end), 0))
    }

    fn quotation(&self, first: char) -> Option<Token<'a>> {
        let sql = self.rest;
        let follows = |prefix: &str| self.previous.eq_ignore_ascii_case(prefix);
        if self.syntax.name_quotes.contains(&first) {
            let closing = if first == '[' { ']' } else { first };
            return Some(quoted(TokenKind::QuotedName, sql, closing, false));
        }

        let has_backslashes = match (first, self.syntax.strings) {
            ('$', _) if self.syntax.has_dollar_quotes => return dollar_quoted(sql),
            ('\'', Strings::DelimitedAfterQ) if follows("q") || follows("nq") => {
                return Some(delimited(sql));
            }
            ('\'', Strings::EscapedAfterE) => follows("e"),
            ('\'' | '"', strings) => strings == Strings::Escaped,
            _ => return None,
        };
        Some(quoted(TokenKind::String, sql, first, has_backslashes))
    }

    fn unquoted(&self, first: char) -> Token<'a> {
        let is_in_word = self.syntax.is_in_word;
        let is_space = |letter: char| letter.is_whitespace() && !is_in_word(letter);
        let (kind, after) = if is_in_word(first) {
            (TokenKind::Word, self.rest.trim_start_matches(is_in_word))
        } else if is_space(first) {
            (TokenKind::Space, self.rest.trim_start_matches(is_space))
        } else {
            (TokenKind::Symbol, &self.rest[first.len_utf8()..])
        };
        Token::plain(kind, &self.rest[..self.rest.len() - after.len()])
    }
}

/// Returns the position of the `*/` that closes the comment with which `sql` begins.
fn block_comment_end(sql: &[u8], can_nest: bool) -> Option<usize> {
    let mut depth = 1_usize;
    let mut at = 2;
    loop {
        match sql.get(at..at + 2)? {
            b"*/" if depth == 1 => return Some(at),
            b"*/" => (depth, at) = (depth - 1, at + 2),
            b"/*" if can_nest => (depth, at) = (depth + 1, at + 2),
            _ => at += 1,
        }
    }
}

/// Reads the quoted text with which `sql` begins. Both of its quotes are ASCII.
fn quoted(kind: TokenKind, sql: &str, closing: char, has_backslashes: bool) -> Token<'_> {
    let letter_at = |at: usize| sql.as_bytes().get(at).copied().map(char::from);
    let mut at = 1;
    let end = loop {
        match letter_at(at) {
            None => break None,
            Some('\\') if has_backslashes => at += 2,
            Some(letter) if letter != closing => at += 1,
            Some(_) if letter_at(at + 1) == Some(closing) => at += 2,
            Some(_) => break Some(at),
        }
    };
    Token { doubled: Some(closing), has_backslashes, ..Token::enclosed(kind, sql, 1, end, 1) }
}

/// Reads PostgreSQL's `$tag$...$tag$`. Returns `None` if `sql` begins with something else, such as `$1`.
fn dollar_quoted(sql: &str) -> Option<Token<'_>> {
    let is_in_tag = |letter: char| letter != '$' && (Syntax::POSTGRES.is_in_word)(letter);
    let body = sql[1..].trim_start_matches(is_in_tag).strip_prefix('$')?;
    if sql[1..].starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }

    let quote = &sql[..sql.len() - body.len()];
    let end = body.find(quote).map(|at| quote.len() + at);
    Some(Token::enclosed(TokenKind::String, sql, quote.len(), end, quote.len()))
}

/// Reads the `'[...]'` after Oracle's `q`. It ends with the matching delimiter and a quote.
fn delimited(sql: &str) -> Token<'_> {
    let Some(delimiter) = sql[1..].chars().next() else {
        return Token::enclosed(TokenKind::String, sql, 1, None, 1);
    };
    let closing = match delimiter {
        '[' => ']',
        '{' => '}',
        '<' => '>',
        '(' => ')',
        other => other,
    };

    let length = 1 + delimiter.len_utf8();
    let mut candidates = sql[length..].match_indices(closing).map(|(at, _)| length + at);
    let end = candidates.find(|at| sql[at + closing.len_utf8()..].starts_with('\''));
    Token::enclosed(TokenKind::String, sql, length, end, length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [Syntax; 6] = [
        Syntax::PORTABLE,
        Syntax::POSTGRES,
        Syntax::POSTGRES.quotes_only(),
        Syntax::MYSQL,
        Syntax::ORACLE,
        Syntax::SQL_SERVER,
    ];

    /// Shows the code, with the value of a string in `<>` and that of a quoted name in `{}`.
    fn shown(sql: &str, syntax: Syntax) -> String {
        let show = |token: Token<'_>| match token.kind {
            TokenKind::String => format!("<{}>", token.value()),
            TokenKind::QuotedName => format!("{{{}}}", token.value()),
            _ => token.text.to_owned(),
        };
        tokens(sql, syntax).filter(Token::is_code).map(show).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn postgres_has_escape_strings_dollar_quotes_and_nested_comments() {
        for (sql, expected) in [
            (r#"'a\' "b""c" e'\'' date'\'"#, r#"<a\> {b"c} e <'> date <\>"#),
            ("$$a'$$ $é$ $$ -- $é$ $1 a$b$ $2$", "<a'> < $$ -- > $1 a$b$ $2$"),
            ("a /* b /* ' */ c */ d /*/ e */ 1--1\nf #> g", "a d 1 f # > g"),
        ] {
            assert_eq!(shown(sql, Syntax::POSTGRES), expected, "{sql}");
        }
        assert_eq!(shown("$$ 'a' -- b", Syntax::POSTGRES.quotes_only()), "$$ <a> - - b");
    }

    #[test]
    fn mysql_has_backslashes_and_executable_comments() {
        for (sql, expected) in [
            (r#"'a\'''\n\%' "\"" `b\``c`"#, "<a''\n\\%> <\"> {b\\`c}"),
            ("1--1 -- a\n2 # b\n3 --", "1 - - 1 2 3"),
            ("/*!50100 a /* b */ '*/' */ /*M!100100 c*/ /*+ d */", "a <*/> c"),
            ("2*/* a /* b */3", "2 * 3"),
        ] {
            assert_eq!(shown(sql, Syntax::MYSQL), expected, "{sql}");
        }
        let ansi = Syntax { name_quotes: &['`', '"'], strings: Strings::Standard, ..Syntax::MYSQL };
        assert_eq!(shown(r#""a\" 'b\' c"#, ansi), r"{a\} <b\> c");
    }

    #[test]
    fn oracle_and_sql_server_have_their_own_quotes() {
        let sql = "q'[a']b]' nQ'é''é' q''c'' seq'[' a#$";
        assert_eq!(shown(sql, Syntax::ORACLE), "q <a']b> nQ <''> q <c> seq <[> a#$");
        assert_eq!(shown("[a']]b] N'[' @c", Syntax::SQL_SERVER), "{a']b} N <[> @c");
    }

    #[test]
    fn an_unclosed_token_extends_to_the_end() {
        for (sql, syntax) in [
            ("'a''", Syntax::PORTABLE),
            (r"'a\", Syntax::MYSQL),
            ("/*/", Syntax::MYSQL),
            ("/* /* */", Syntax::POSTGRES),
            ("$a$ $b$", Syntax::POSTGRES),
            ("q'", Syntax::ORACLE),
            ("q'!'", Syntax::ORACLE),
            ("[a]]", Syntax::SQL_SERVER),
        ] {
            assert!(!tokens(sql, syntax).last().unwrap().is_closed, "{sql}");
        }
    }

    /// With quadratic time, each of these texts would take billions of steps.
    #[test]
    fn repeated_openings_are_read_in_linear_time() {
        for piece in ["/*", "/*!", "$a ", "$a", "$a$ $", "q'[", "'\\", "[", "--"] {
            let sql = piece.repeat(100_000);
            for syntax in ALL {
                let length: usize = tokens(&sql, syntax).map(|token| token.text.len()).sum();
                assert_eq!(length, sql.len());
            }
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(2_000))]

        #[test]
        fn the_tokens_cover_any_text_exactly(sql in r#"[aeqM1é€'"`$#!\\/*\[\] \n-]{0,24}"#) {
            for syntax in ALL {
                let mut joined = String::new();
                for token in tokens(&sql, syntax) {
                    prop_assert!(!token.text.is_empty());
                    prop_assert!(token.value().len() <= token.text.len());
                    joined += token.text;
                    prop_assert!(token.is_closed || joined == sql);
                }
                prop_assert_eq!(&joined, &sql);
            }
        }

        #[test]
        fn a_quoted_name_is_read_back(name in r#"[aé'"`\\\[\] -]{0,8}"#) {
            use highwater_connector::Dialect;

            for (dialect, syntax) in [
                (Dialect::Postgres, Syntax::POSTGRES),
                (Dialect::MySql, Syntax::MYSQL),
                (Dialect::Oracle, Syntax::ORACLE),
                (Dialect::SqlServer, Syntax::SQL_SERVER),
            ] {
                prop_assert_eq!(shown(&dialect.quote(&name), syntax), format!("{{{name}}}"));
            }
        }
    }
}

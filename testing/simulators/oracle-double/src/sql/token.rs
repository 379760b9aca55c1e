//! The SQL tokenizer.

use crate::Ora;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Token {
    /// A keyword or unquoted name, in upper case.
    Word(String),
    Quoted(String),
    Text(String),
    Number(String),
    Bind,
    Sign(&'static str),
}

/// Oracle SQL Language Reference, "Oracle SQL Reserved Words", without those that are valid expressions.
const RESERVED: &str = "ACCESS ADD ALL ALTER AND ANY AS ASC AUDIT BETWEEN BY CHAR CHECK CLUSTER COLUMN COMMENT \
    COMPRESS CONNECT CREATE CURRENT DATE DECIMAL DEFAULT DELETE DESC DISTINCT DROP ELSE EXCLUSIVE EXISTS FILE FLOAT \
    FOR FROM GRANT GROUP HAVING IDENTIFIED IMMEDIATE IN INCREMENT INDEX INITIAL INSERT INTEGER INTERSECT INTO IS \
    LIKE LOCK LONG MAXEXTENTS MINUS MLSLABEL MODE MODIFY NOAUDIT NOCOMPRESS NOT NOWAIT NUMBER OF OFFLINE ON ONLINE \
    OPTION OR ORDER PCTFREE PRIOR PUBLIC RAW RENAME RESOURCE REVOKE ROW ROWS SELECT SESSION SET SHARE SIZE SMALLINT \
    START SUCCESSFUL SYNONYM TABLE THEN TO TRIGGER UNION UNIQUE UPDATE VALIDATE VALUES VARCHAR VARCHAR2 VIEW \
    WHENEVER WHERE WITH";

impl Token {
    /// Returns true if the token can name a column, a table or an alias.
    pub(super) fn is_name(&self) -> bool {
        match self {
            Self::Word(word) => !RESERVED.split(' ').any(|reserved| reserved == word),
            other => matches!(other, Self::Quoted(_)),
        }
    }

    fn check(&self) -> Result<(), Ora> {
        let (number, text) = match self {
            Self::Quoted(name) if name.is_empty() => (1741, "illegal zero-length identifier"),
            Self::Word(name) | Self::Quoted(name) if name.len() > 128 => {
                (972, "identifier is too long")
            }
            Self::Text(text) if text.len() > 4_000 => (1704, "string literal too long"),
            _ => return Ok(()),
        };
        Err(Ora::new(number, text))
    }
}

const SIGNS: [&str; 10] = ["<=", ">=", "<>", "<", ">", "=", "(", ")", ",", "."];

/// Splits a statement into tokens. Skips hints, which a database may ignore.
pub(super) fn tokens(sql: &str) -> Result<Vec<Token>, Ora> {
    let (mut tokens, mut rest) = (Vec::new(), sql.trim_start());
    while !rest.is_empty() {
        let hinted = rest.strip_prefix("/*+").and_then(|hint| hint.split_once("*/"));
        if let Some((_, behind)) = hinted {
            rest = behind.trim_start();
            continue;
        }
        let (token, behind) =
            token(rest).ok_or_else(|| Ora::new(911, format!("invalid character at {rest:.20}")))?;
        token.check()?;
        tokens.push(token);
        rest = behind.trim_start();
    }
    Ok(tokens)
}

fn token(text: &str) -> Option<(Token, &str)> {
    let run = |from: usize, goes_on: fn(char) -> bool| {
        text.split_at(
            text[from..].find(|letter| !goes_on(letter)).map_or(text.len(), |end| from + end),
        )
    };
    let (token, (read, rest)): (fn(String) -> Token, _) = match text.chars().next()? {
        '\'' => return quoted(&text[1..], '\'').map(|(text, rest)| (Token::Text(text), rest)),
        '"' => return quoted(&text[1..], '"').map(|(name, rest)| (Token::Quoted(name), rest)),
        ':' => (|_| Token::Bind, run(1, |letter| letter.is_ascii_digit())),
        '0'..='9' | '-' => {
            (Token::Number, run(1, |letter| letter.is_ascii_digit() || letter == '.'))
        }
        'A'..='Z' | 'a'..='z' => {
            (Token::Word, run(1, |letter| letter.is_ascii_alphanumeric() || "_$#".contains(letter)))
        }
        _ => {
            return SIGNS
                .iter()
                .find_map(|sign| Some((Token::Sign(sign), text.strip_prefix(sign)?)));
        }
    };
    Some((token(read.to_ascii_uppercase()), rest))
}

/// Returns the unescaped text before the closing quote, and the input after it.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (read, rest) = text.split_once(quote)?;
    match rest.strip_prefix(quote) {
        Some(rest) => {
            quoted(rest, quote).map(|(more, rest)| (format!("{read}{quote}{more}"), rest))
        }
        None => Some((read.to_owned(), rest)),
    }
}

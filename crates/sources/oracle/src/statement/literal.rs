//! The values of columns, as LogMiner writes them.

use std::borrow::Cow;

use super::error::StatementError;
use super::national::National;
use super::scanner::{Quoted, Scanner};

/// A column value as written in redo SQL. Numbers, dates and bytes are kept as text and are not
/// converted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Literal<'a> {
    /// `NULL`, and `IS NULL` in a WHERE clause.
    Null,
    /// `Unsupported Type`: LogMiner has no form for the value.
    Unsupported,
    /// `'text'`, or a number with or without quotes.
    Text(Cow<'a, str>),
    /// An NCHAR or NVARCHAR2 value, written as `UNISTR('text')`. Its escapes are already decoded.
    National(Cow<'a, str>),
    /// `TO_DATE('value', 'mask')`.
    Date {
        /// The date, formatted by the mask.
        value: Cow<'a, str>,
        /// The format mask.
        mask: Cow<'a, str>,
    },
    /// `TO_TIMESTAMP('value')`, with a mask on some releases.
    Timestamp {
        /// The timestamp, in the mask's format or else the session's.
        value: Cow<'a, str>,
        /// The format mask, if the release writes one.
        mask: Option<Cow<'a, str>>,
    },
    /// A timestamp written as `TO_TIMESTAMP_TZ('value')`. The value has no UTC offset if the column
    /// is a TIMESTAMP WITH LOCAL TIME ZONE.
    TimestampTz {
        /// The timestamp, in the mask's format or else the session's.
        value: Cow<'a, str>,
        /// The format mask, if the release writes one.
        mask: Option<Cow<'a, str>>,
    },
    /// `TO_YMINTERVAL('+YYYY-MM')`.
    YearToMonth(Cow<'a, str>),
    /// `TO_DSINTERVAL('+DDDDD HH:MM:SS.ffffff')`.
    DayToSecond(Cow<'a, str>),
    /// `HEXTORAW('hex')`: zero or more bytes as hexadecimal digits.
    Raw(Cow<'a, str>),
    /// `EMPTY_CLOB()`. Any content follows in later rows.
    EmptyClob,
    /// `EMPTY_BLOB()`. Any content follows in later rows.
    EmptyBlob,
    /// A value that is marked `/* JSON */`.
    Json(Box<Self>),
    /// The call of an object type's constructor or of `BFILENAME`, as it is written.
    Other(Cow<'a, str>),
}

impl Literal<'_> {
    /// Converts the literal into one that does not borrow from the statement.
    #[must_use]
    pub fn into_owned(self) -> Literal<'static> {
        fn own(text: Cow<'_, str>) -> Cow<'static, str> {
            Cow::Owned(text.into_owned())
        }
        match self {
            Self::Null => Literal::Null,
            Self::Unsupported => Literal::Unsupported,
            Self::Text(text) => Literal::Text(own(text)),
            Self::National(text) => Literal::National(own(text)),
            Self::Date { value, mask } => Literal::Date { value: own(value), mask: own(mask) },
            Self::Timestamp { value, mask } => {
                Literal::Timestamp { value: own(value), mask: mask.map(own) }
            }
            Self::TimestampTz { value, mask } => {
                Literal::TimestampTz { value: own(value), mask: mask.map(own) }
            }
            Self::YearToMonth(text) => Literal::YearToMonth(own(text)),
            Self::DayToSecond(text) => Literal::DayToSecond(own(text)),
            Self::Raw(hex) => Literal::Raw(own(hex)),
            Self::EmptyClob => Literal::EmptyClob,
            Self::EmptyBlob => Literal::EmptyBlob,
            Self::Json(value) => Literal::Json(Box::new(value.into_owned())),
            Self::Other(text) => Literal::Other(own(text)),
        }
    }
}

/// Parses the next value.
pub(super) fn literal<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    let mut literal = Literal::Null;
    read(scanner, &mut literal)?;
    Ok(literal)
}

/// Parses the next value directly into `place`, because moving it there would cost as much as
/// parsing it.
pub(super) fn read<'a>(
    scanner: &mut Scanner<'a>,
    place: &mut Literal<'a>,
) -> Result<(), StatementError> {
    match scanner.peek() {
        Some(b'\'') => {
            let text = Literal::Text(scanner.data(false)?.text());
            *place =
                if scanner.peek() == Some(b'|') { concatenation(scanner, text)? } else { text };
        }
        Some(b'/') => {
            hint(scanner)?;
            *place = Literal::Json(Box::new(unhinted(scanner)?));
        }
        Some(b'N' | b'n') if scanner.keyword("NULL") => *place = Literal::Null,
        Some(b'0'..=b'9' | b'-' | b'+' | b'.') => *place = number(scanner)?,
        _ => return call(scanner, place),
    }
    Ok(())
}

/// Reads a number without quotes, such as `-1.5E+003`.
#[inline(never)]
fn number<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    let at = scanner.at();
    let rest = scanner.rest();
    let is_part = |letter: char| letter.is_ascii_digit() || "+-.eE".contains(letter);
    let text = &rest[..rest.find(|letter| !is_part(letter)).unwrap_or(rest.len())];
    // Only the syntax is checked; the digits stay as they are.
    text.parse::<f64>().map_err(|_| value_expected(at))?;
    scanner.take_word(text);
    Ok(Literal::Text(Cow::Borrowed(text)))
}

/// Parses the value after a JSON hint. A second hint is rejected, so values cannot nest.
fn unhinted<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    match scanner.peek() {
        Some(b'/') => Err(value_expected(scanner.at())),
        _ => literal(scanner),
    }
}

const fn value_expected(at: usize) -> StatementError {
    StatementError::unexpected(at, "a value")
}

fn hint(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    let at = scanner.at();
    if scanner.eat_all("/*") && scanner.keyword("json") && scanner.eat_all("*/") {
        Ok(())
    } else {
        Err(StatementError::unexpected(at, "a value, optionally preceded by the JSON hint"))
    }
}

/// Parses a value that begins with a word, such as a function call.
#[inline(always)]
fn call<'a>(scanner: &mut Scanner<'a>, place: &mut Literal<'a>) -> Result<(), StatementError> {
    let at = scanner.at();
    let word = scanner.peek_word();
    let Some(function) = Function::named(word) else {
        let truth = ["TRUE", "FALSE"].into_iter().find(|truth| scanner.keyword(truth));
        *place = match truth {
            Some(truth) => Literal::Text(Cow::Borrowed(truth)),
            None => constructor(scanner)?,
        };
        return Ok(());
    };

    scanner.take_word(word);
    match function {
        Function::ToDate => {
            let (value, mask) = date_arguments(scanner)?;
            *place = Literal::Date { value, mask };
        }
        Function::ToTimestamp => {
            let (value, mask) = masked(scanner)?;
            *place = Literal::Timestamp { value, mask };
        }
        Function::HexToRaw => {
            *place = Literal::Raw(Cow::Borrowed(hexadecimal(argument(scanner)?)?));
            if scanner.peek() == Some(b'|') {
                let raw = std::mem::replace(place, Literal::Null);
                *place = concatenation(scanner, raw)?;
            }
        }
        other => *place = rare_call(scanner, other, at)?,
    }
    Ok(())
}

/// Parses a call of one of the less common functions.
#[inline(never)]
fn rare_call<'a>(
    scanner: &mut Scanner<'a>,
    function: Function,
    at: usize,
) -> Result<Literal<'a>, StatementError> {
    match function {
        Function::Unsupported if scanner.keyword("type") => Ok(Literal::Unsupported),
        Function::ToTimestampTz => {
            masked(scanner).map(|(value, mask)| Literal::TimestampTz { value, mask })
        }
        Function::ToYmInterval => argument(scanner).map(|text| Literal::YearToMonth(text.text())),
        Function::ToDsInterval => argument(scanner).map(|text| Literal::DayToSecond(text.text())),
        Function::Unistr => national(scanner),
        Function::EmptyClob => no_argument(scanner).map(|()| Literal::EmptyClob),
        Function::EmptyBlob => no_argument(scanner).map(|()| Literal::EmptyBlob),
        Function::Chr => {
            let text = character(scanner)?;
            concatenation(scanner, Literal::Text(Cow::Owned(text)))
        }
        _ => Err(value_expected(at)),
    }
}

/// The SQL functions and keywords with which a column value can begin in redo SQL.
#[derive(Clone, Copy)]
enum Function {
    Unsupported,
    ToDate,
    ToTimestamp,
    ToTimestampTz,
    ToYmInterval,
    ToDsInterval,
    HexToRaw,
    Unistr,
    EmptyClob,
    EmptyBlob,
    Chr,
}

impl Function {
    const NAMES: [(&str, Self); 11] = [
        ("TO_DATE", Self::ToDate),
        ("TO_TIMESTAMP", Self::ToTimestamp),
        ("TO_TIMESTAMP_TZ", Self::ToTimestampTz),
        ("UNISTR", Self::Unistr),
        ("HEXTORAW", Self::HexToRaw),
        ("TO_YMINTERVAL", Self::ToYmInterval),
        ("TO_DSINTERVAL", Self::ToDsInterval),
        ("EMPTY_CLOB", Self::EmptyClob),
        ("EMPTY_BLOB", Self::EmptyBlob),
        ("Unsupported", Self::Unsupported),
        ("CHR", Self::Chr),
    ];

    /// Looks up a function by name, ignoring case. The most common names are matched first.
    #[inline(always)]
    fn named(word: &str) -> Option<Self> {
        match word {
            "TO_DATE" => Some(Self::ToDate),
            "TO_TIMESTAMP" => Some(Self::ToTimestamp),
            "HEXTORAW" => Some(Self::HexToRaw),
            _ => Self::named_ignoring_case(word),
        }
    }

    fn named_ignoring_case(word: &str) -> Option<Self> {
        let named = Self::NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
        named.map(|(_, function)| *function)
    }
}

#[inline(always)]
fn open(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect(b'(', "an opening parenthesis")
}

#[inline(always)]
fn close(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect(b')', "a closing parenthesis")
}

fn no_argument(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    open(scanner)?;
    close(scanner)
}

#[inline(always)]
fn argument<'a>(scanner: &mut Scanner<'a>) -> Result<Quoted<'a>, StatementError> {
    open(scanner)?;
    let argument = scanner.quoted()?;
    close(scanner)?;
    Ok(argument)
}

/// Parses the arguments of `TO_DATE`: the value and its mask.
#[inline(always)]
fn date_arguments<'a>(
    scanner: &mut Scanner<'a>,
) -> Result<(Cow<'a, str>, Cow<'a, str>), StatementError> {
    open(scanner)?;
    let value = scanner.quoted()?.text();
    scanner.expect(b',', "a comma and the date format mask")?;
    let mask = scanner.quoted()?.text();
    close(scanner)?;
    Ok((value, mask))
}

type Masked<'a> = (Cow<'a, str>, Option<Cow<'a, str>>);

#[inline(always)]
fn masked<'a>(scanner: &mut Scanner<'a>) -> Result<Masked<'a>, StatementError> {
    open(scanner)?;
    let value = scanner.quoted()?.text();
    let mask = if scanner.eat(b',') { Some(scanner.quoted()?.text()) } else { None };
    close(scanner)?;
    Ok((value, mask))
}

#[inline(always)]
fn hexadecimal(digits: Quoted<'_>) -> Result<&str, StatementError> {
    let wrong = digits.raw.bytes().position(|byte| !byte.is_ascii_hexdigit());
    match wrong {
        Some(wrong) => Err(StatementError::hex(digits.from + wrong)),
        None if digits.raw.len() % 2 == 1 => {
            Err(StatementError::hex(digits.from + digits.raw.len()))
        }
        None => Ok(digits.raw),
    }
}

/// Parses `CHR(n)`, with which some releases write line breaks. Only ASCII is accepted, because
/// other codes depend on the database's character set.
fn character(scanner: &mut Scanner<'_>) -> Result<String, StatementError> {
    open(scanner)?;
    let at = scanner.at();
    let code = u8::try_from(scanner.number()?).ok().filter(u8::is_ascii);
    let code = code.ok_or(StatementError::unexpected(at, "the code of an ASCII character"))?;
    close(scanner)?;
    Ok(char::from(code).to_string())
}

/// Parses `UNISTR('text')` and anything concatenated to it. A long value is written in pieces.
fn national<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    let piece = unistr_argument(scanner)?;
    if !piece.raw.contains('\\') && scanner.peek() != Some(b'|') {
        return Ok(Literal::National(piece.text()));
    }
    let mut text = National::default();
    text.push(piece)?;
    pieces(scanner, text)
}

fn unistr_argument<'a>(scanner: &mut Scanner<'a>) -> Result<Quoted<'a>, StatementError> {
    open(scanner)?;
    let piece = scanner.data(true)?;
    close(scanner)?;
    Ok(piece)
}

/// Appends the pieces concatenated with `||` to a national text, and returns the result.
fn pieces<'a>(
    scanner: &mut Scanner<'a>,
    mut text: National,
) -> Result<Literal<'a>, StatementError> {
    while scanner.eat_all("||") {
        let at = scanner.at();
        if scanner.keyword("unistr") {
            text.push(unistr_argument(scanner)?)?;
        } else if scanner.keyword("chr") {
            text.push_plain(&character(scanner)?)?;
        } else if scanner.peek() == Some(b'\'') {
            text.push_plain(&scanner.data(false)?.text())?;
        } else {
            return Err(StatementError::unexpected(at, "a string to concatenate"));
        }
    }
    Ok(Literal::National(Cow::Owned(text.finish()?)))
}

/// Appends the pieces concatenated with `||` to a text or raw value, and returns the result.
#[inline(never)]
fn concatenation<'a>(
    scanner: &mut Scanner<'a>,
    mut whole: Literal<'a>,
) -> Result<Literal<'a>, StatementError> {
    while scanner.peek() == Some(b'|') {
        if !scanner.eat_all("||") {
            return Err(StatementError::unexpected(scanner.at(), "the concatenation operator"));
        }

        let at = scanner.at();
        match &mut whole {
            Literal::Raw(bytes) if scanner.keyword("hextoraw") => {
                bytes.to_mut().push_str(hexadecimal(argument(scanner)?)?);
            }
            Literal::Text(text) if scanner.peek() == Some(b'\'') => {
                text.to_mut().push_str(&scanner.data(false)?.text());
            }
            Literal::Text(text) if scanner.keyword("chr") => {
                text.to_mut().push_str(&character(scanner)?);
            }
            Literal::Text(text) if scanner.keyword("unistr") => {
                let mut national = National::default();
                national.push_plain(text)?;
                national.push(unistr_argument(scanner)?)?;
                return pieces(scanner, national);
            }
            _ => {
                return Err(StatementError::unexpected(
                    at,
                    "a value of the same type to concatenate",
                ));
            }
        }
    }
    Ok(whole)
}

/// Consumes a possibly qualified name, and returns true if it names an object type's constructor,
/// such as `MDSYS.SDO_GEOMETRY`.
///
/// The only unqualified names accepted are XMLTYPE and BFILENAME. Other functions are rejected,
/// because their result is unknown.
pub(super) fn constructor_name(scanner: &mut Scanner<'_>) -> bool {
    let word = scanner.peek_word();
    let is_built_in = ["xmltype", "bfilename"].iter().any(|it| word.eq_ignore_ascii_case(it));
    let mut parts = 0;
    loop {
        let is_part = match scanner.peek() {
            Some(b'"') => scanner.name().is_ok(),
            _ => !scanner.word().is_empty(),
        };
        if !is_part {
            return false;
        }
        parts += 1;
        if !scanner.eat(b'.') {
            return parts > 1 || is_built_in;
        }
    }
}

/// Parses a constructor call up to its closing parenthesis.
fn constructor<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    let from = scanner.at();
    if !constructor_name(scanner) || !scanner.eat(b'(') {
        return Err(value_expected(from));
    }

    let mut depth = 1_u32;
    while depth > 0 {
        match scanner.peek() {
            Some(b'\'') => drop(scanner.quoted()?),
            Some(b'"') => drop(scanner.name()?),
            Some(b'(') => depth += u32::from(scanner.eat(b'(')),
            Some(b')') => depth -= u32::from(scanner.eat(b')')),
            Some(_) => scanner.skip(),
            None => return Err(StatementError::unexpected(scanner.at(), "a closing parenthesis")),
        }
    }
    Ok(Literal::Other(Cow::Borrowed(scanner.since(from))))
}

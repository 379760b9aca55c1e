//! Computes a tested value from the texts of a row.

use std::borrow::Cow;

use super::json::JsonAccess;
use super::value_type::LetterCase;
use crate::rules::shape::parser::{ArrayText, CastType, parse_boolean};

/// The text of a value, or `None` for NULL.
pub(super) type ValueText<'a> = Option<Cow<'a, str>>;

/// The error for a value that is not of its type, or for which the source's answer is not known.
#[derive(Debug)]
pub(super) struct Undecidable;

/// A value whose columns are indexes.
#[derive(Debug)]
pub(in crate::rules::shape) enum ValueExpression {
    Column(usize),
    Constant(String),
    Coalesce(Vec<Self>),
    Apply(Box<Self>, TextOperation),
}

/// An operation that returns NULL for NULL.
#[derive(Debug)]
pub(in crate::rules::shape) enum TextOperation {
    Case(LetterCase),
    /// Removes the padding of `char(n)`.
    Trim,
    Remainder(u64),
    /// Reads a text as a number or a boolean.
    Parse(CastType),
    Element(i32),
    Member(JsonAccess),
}

/// The rules by which a locale changes the case of letters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::rules::shape) enum CaseMapping {
    /// The C locale.
    Ascii,
    /// One letter for another, as in the C library and in MySQL.
    Simple,
    /// Unicode's full mapping, as in ICU, in which `ß` becomes `SS`.
    Full,
}

impl ValueExpression {
    pub(super) fn with(self, operation: TextOperation) -> Self {
        Self::Apply(Box::new(self), operation)
    }

    pub(super) fn changes_case(&self) -> bool {
        match self {
            Self::Column(_) | Self::Constant(_) => false,
            Self::Coalesce(values) => values.iter().any(Self::changes_case),
            Self::Apply(value, operation) => {
                matches!(operation, TextOperation::Case(_)) || value.changes_case()
            }
        }
    }

    pub(super) fn evaluate<'a>(
        &self,
        row: &impl Fn(usize) -> ValueText<'a>,
        mapping: CaseMapping,
    ) -> Result<ValueText<'a>, Undecidable> {
        match self {
            Self::Column(at) => Ok(row(*at)),
            Self::Constant(text) => Ok(Some(text.clone().into())),
            Self::Coalesce(values) => {
                values.iter().find_map(|it| it.evaluate(row, mapping).transpose()).transpose()
            }
            Self::Apply(value, operation) => match value.evaluate(row, mapping)? {
                Some(text) => Ok(operation.apply(&text, mapping)?.map(Cow::Owned)),
                None => Ok(None),
            },
        }
    }
}

impl TextOperation {
    fn apply(&self, text: &str, mapping: CaseMapping) -> Result<Option<String>, Undecidable> {
        match self {
            Self::Case(case) => Ok(Some(mapping.apply(*case, text))),
            Self::Trim => Ok(Some(text.trim_end_matches(' ').to_owned())),
            Self::Remainder(divisor) => remainder(text, *divisor).map(Some).ok_or(Undecidable),
            Self::Parse(to) => parse(text, to).map(Some).ok_or(Undecidable),
            Self::Element(subscript) => {
                let array = ArrayText::parse(text).ok_or(Undecidable)?;
                Ok(array.into_element(*subscript).map(String::from))
            }
            Self::Member(access) => access.read(text),
        }
    }
}

impl CaseMapping {
    fn apply(self, case: LetterCase, text: &str) -> String {
        match (self, case) {
            (Self::Ascii, LetterCase::Lower) => text.to_ascii_lowercase(),
            (Self::Ascii, LetterCase::Upper) => text.to_ascii_uppercase(),
            // Only `İ` becomes two letters in lower case, and the first is its simple mapping.
            (Self::Simple, LetterCase::Lower) => {
                text.chars().filter_map(|letter| letter.to_lowercase().next()).collect()
            }
            (Self::Simple, LetterCase::Upper) => text.chars().map(simple_uppercase).collect(),
            (Self::Full, LetterCase::Lower) => text.to_lowercase(),
            (Self::Full, LetterCase::Upper) => text.to_uppercase(),
        }
    }
}

/// Keeps a letter whose upper case has several letters, such as `ß`.
fn simple_uppercase(letter: char) -> char {
    let mut upper = letter.to_uppercase();
    if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter }
}

/// Returns the remainder of a decimal of any length. In every source it has the sign of the dividend.
fn remainder(number: &str, divisor: u64) -> Option<String> {
    if matches!(number, "NaN" | "Infinity" | "-Infinity") {
        return Some("NaN".to_owned());
    }

    let (sign, digits) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    let mut rest = 0;
    for digit in whole.chars() {
        rest = (rest * 10 + u128::from(digit.to_digit(10)?)) % u128::from(divisor);
    }

    let is_decimal = fraction.bytes().all(|digit| digit.is_ascii_digit());
    is_decimal.then(|| format!("{sign}{rest}.{fraction}"))
}

/// Converts a text as PostgreSQL does. Returns `None` where its cast fails.
fn parse(text: &str, to: &CastType) -> Option<String> {
    let text = text.trim_ascii();
    match to {
        CastType::Boolean => parse_boolean(text).map(|flag| flag.to_string()),
        CastType::Integer => text.parse::<i64>().ok().map(|number| number.to_string()),
        // A decimal or a double. `scope` compiles no other cast into `Parse`.
        _ => {
            let is_finite = text.parse::<f64>().is_ok_and(f64::is_finite);
            is_finite.then(|| text.trim_start_matches('+').to_owned())
        }
    }
}

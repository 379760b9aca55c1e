//! Parses the types of casts, and applies a cast to a constant.

use super::scanner::{ConditionParser, Parsed, is_number};
use super::syntax::SqlLiteral;

/// The type that a cast names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CastType {
    /// Text of any length.
    Text,
    /// An integer of any size.
    Integer,
    /// A decimal without a stated scale.
    Decimal,
    /// A double-precision float.
    Double,
    /// A boolean.
    Boolean,
    /// A date.
    Date,
    /// A time without a time zone.
    Time,
    /// A timestamp without a time zone.
    Timestamp,
    /// A timestamp with a time zone.
    ZonedTimestamp,
    /// A UUID.
    Uuid,
    /// Any other type, such as an enumeration, without its schema.
    Named(String),
}

/// The names of the types. The first match wins, so `double precision` must precede `double`.
const NAMES: [(&str, CastType); 29] = [
    ("text", CastType::Text),
    ("varchar", CastType::Text),
    ("nvarchar", CastType::Text),
    ("character varying", CastType::Text),
    ("smallint", CastType::Integer),
    ("int", CastType::Integer),
    ("integer", CastType::Integer),
    ("bigint", CastType::Integer),
    ("int2", CastType::Integer),
    ("int4", CastType::Integer),
    ("int8", CastType::Integer),
    ("signed integer", CastType::Integer),
    ("signed", CastType::Integer),
    ("numeric", CastType::Decimal),
    ("decimal", CastType::Decimal),
    ("double precision", CastType::Double),
    ("double", CastType::Double),
    ("float8", CastType::Double),
    ("boolean", CastType::Boolean),
    ("bool", CastType::Boolean),
    ("date", CastType::Date),
    ("time without time zone", CastType::Time),
    ("time", CastType::Time),
    ("timestamp with time zone", CastType::ZonedTimestamp),
    ("timestamptz", CastType::ZonedTimestamp),
    ("timestamp without time zone", CastType::Timestamp),
    ("timestamp", CastType::Timestamp),
    ("datetime", CastType::Timestamp),
    ("uuid", CastType::Uuid),
];

impl ConditionParser<'_> {
    /// Consumes one of [`NAMES`], if it comes next.
    pub(super) fn builtin_type(&mut self) -> Option<CastType> {
        NAMES.into_iter().find(|(name, _)| self.consume_keyword(name)).map(|(_, found)| found)
    }

    pub(super) fn cast_type(&mut self) -> Parsed<CastType> {
        let found = match self.builtin_type() {
            Some(found) => found,
            None => self.named_type()?,
        };
        if self.rest.starts_with('(') {
            return Err(self.unsupported("a length or a scale can change the value; leave it out"));
        }
        Ok(found)
    }

    fn named_type(&mut self) -> Parsed<CastType> {
        let mut name = self.name("a type's name")?;
        if self.consume_symbol(".") {
            name = self.name("a type's name")?;
        }
        Ok(CastType::Named(name))
    }

    /// Gives a constant a type. Fails if a database would round or truncate it.
    pub(super) fn cast_literal(&self, literal: &SqlLiteral, to: CastType) -> Parsed<SqlLiteral> {
        let converted = match literal {
            // A second cast is accepted only from the same type or from text.
            SqlLiteral::Typed(_, from) if *from != to && *from != CastType::Text => None,
            _ => convert(literal.plain(), &to),
        };
        match converted {
            // TRUE and FALSE already state their type.
            Some(value @ SqlLiteral::Boolean(_)) => Ok(value),
            Some(value) => Ok(SqlLiteral::Typed(Box::new(value), to)),
            None => Err(self.unsupported(
                "the cast would reject or change its value; write the value as the type holds it",
            )),
        }
    }
}

/// Returns a constant as a value of the type `to`, or `None` if the cast would fail or change it. A
/// date would lose its time, and a time without a zone its offset.
fn convert(literal: &SqlLiteral, to: &CastType) -> Option<SqlLiteral> {
    use CastType as T;
    use SqlLiteral::{Boolean, Number, Text};

    match (literal, to) {
        (Number(digits) | Text(digits), T::Integer | T::Decimal | T::Double) => {
            let fits = is_number(digits) && (*to != T::Integer || digits.parse::<i64>().is_ok());
            fits.then(|| Number(digits.clone()))
        }
        (Boolean(_), T::Boolean) => Some(literal.clone()),
        (Text(word), T::Boolean) => parse_boolean(word).map(Boolean),
        (Text(text), T::Date) if text.contains(':') => None,
        (Text(text), T::Time | T::Timestamp) if has_offset(text) => None,
        (Text(_), _) => Some(literal.clone()),
        _ => None,
    }
}

/// Returns true if a time or a timestamp states its UTC offset.
pub(in crate::rules::shape) fn has_offset(time: &str) -> bool {
    time.split_once(':').is_some_and(|(_, rest)| rest.contains(['+', '-', 'Z']))
}

/// Reads a boolean as PostgreSQL does, which accepts any unique prefix of its words.
pub(in crate::rules::shape) fn parse_boolean(text: &str) -> Option<bool> {
    let word = text.trim_ascii().to_ascii_lowercase();
    match word.as_str() {
        "" => None,
        "1" | "on" => Some(true),
        "0" | "of" | "off" => Some(false),
        _ if "true".starts_with(&word) || "yes".starts_with(&word) => Some(true),
        _ if "false".starts_with(&word) || "no".starts_with(&word) => Some(false),
        _ => None,
    }
}

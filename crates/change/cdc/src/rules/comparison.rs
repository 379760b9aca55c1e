//! Compares a column's value with a rule's operand, as the database does.

use std::cmp::Ordering;

use highwater_connector::{Column, Dialect};
use serde_json::Value;
use uuid::Uuid;

use super::lineage::Aliases;
use super::times::{instant, time_of_day};
use crate::schema::LogicalType;
use crate::schema::described_types::DescribedType;

/// The text types that their databases cannot compare.
const LARGE_TEXTS: [&str; 4] = ["clob", "nclob", "long", "ntext"];

/// A group of databases that compare values alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DatabaseFamily {
    Postgres,
    Oracle,
    /// MySQL, SQL Server and ServiceNow, whose usual collations ignore case.
    Collated,
    /// The description does not show the database.
    Unknown,
}

impl DatabaseFamily {
    pub(super) fn of(column: &Column, described: &DescribedType) -> Self {
        match described.database {
            Some(Dialect::Postgres) => Self::Postgres,
            Some(Dialect::Oracle) => Self::Oracle,
            None if column.type_id.is_empty() => Self::Unknown,
            _ => Self::Collated,
        }
    }
}

/// The way in which a column's values are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ComparisonKind {
    Boolean,
    /// An integer or a decimal.
    Exact,
    Float,
    /// MySQL's `BIT`, a number that records carry in binary digits.
    Bits,
    Timestamp,
    Time,
    Uuid,
    Text,
    /// Text whose trailing spaces do not count.
    PaddedText,
    /// PostgreSQL's `citext`.
    CaselessText,
    /// A type of which only the text is known, such as an enumeration or an array.
    Opaque,
}

impl ComparisonKind {
    pub(super) fn of(column: &Column, described: &DescribedType) -> Self {
        use LogicalType as T;

        match described.logical {
            _ if described.base.ends_with("[]") => Self::Opaque,
            _ if column.json_type == "boolean" => Self::Boolean,
            T::Boolean => Self::Boolean,
            T::Float32 | T::Float64 => Self::Float,
            T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::PreciseInteger { .. } | T::Year => {
                Self::Exact
            }
            T::Decimal { .. } | T::VariableDecimal | T::Money => Self::Exact,
            T::FixedBits(_)
                if DatabaseFamily::of(column, described) == DatabaseFamily::Collated =>
            {
                Self::Bits
            }
            T::Date | T::Timestamp { .. } | T::ZonedTimestamp { .. } => Self::Timestamp,
            T::Time { .. } | T::SignedTime { .. } | T::ZonedTime => Self::Time,
            T::Uuid => Self::Uuid,
            _ if column.json_type == "number" => Self::Exact,
            T::Text if described.has_name(&LARGE_TEXTS) => Self::Opaque,
            T::Text if described.has_name(&["citext"]) => Self::CaselessText,
            T::Text if described.is_fixed_text() => Self::PaddedText,
            T::Text => Self::Text,
            _ => Self::Opaque,
        }
    }

    /// Returns the way in which a rule compares a column, if the table version has it.
    pub(super) fn of_named(aliases: &Aliases, name: &str) -> Option<Self> {
        let column = aliases.column(name)?;
        Some(Self::of(column, &DescribedType::unresolved(aliases.description.as_ref()?, column)))
    }

    /// Returns true if two values with the same text are equal, even where they have no order.
    pub(super) const fn is_textual(self) -> bool {
        matches!(self, Self::Text | Self::PaddedText | Self::CaselessText | Self::Opaque)
    }

    /// Returns true if one value can be written in several ways, such as 1.5 and 1.50.
    pub(super) const fn has_notations(self) -> bool {
        !matches!(self, Self::Text | Self::CaselessText | Self::Bits | Self::Opaque)
    }

    /// Orders `value` relative to `operand`. Returns `None` if they cannot be compared.
    pub(super) fn order(self, value: &Value, operand: &Value) -> Option<Ordering> {
        let left = text(value)?;
        let right = text(operand)?;
        // MySQL's TRUE is the number 1.
        let number = operand.as_bool().map_or(right, |flag| if flag { "1" } else { "0" });
        let compare_numbers = |left: &str| {
            Some(NormalizedDecimal::parse(left)?.compare(&NormalizedDecimal::parse(number)?))
        };
        match self {
            Self::Float => Some(compare_floats(left.parse().ok()?, number.parse().ok()?)),
            _ if value.is_number() => compare_numbers(left),
            Self::Exact => compare_numbers(left),
            Self::Bits if operand.is_string() => None,
            Self::Bits => compare_numbers(&u64::from_str_radix(left, 2).ok()?.to_string()),
            Self::Timestamp => Some(instant(left)?.cmp(&instant(right)?)),
            Self::Time => Some(time_of_day(left)?.cmp(&time_of_day(right)?)),
            Self::Boolean => Some(parse_boolean(left)?.cmp(&parse_boolean(right)?)),
            _ if operand.is_number() => compare_numbers(left),
            Self::Uuid => match (Uuid::try_parse(left), Uuid::try_parse(right)) {
                (Ok(left), Ok(right)) => Some(left.cmp(&right)),
                _ => Some(left.cmp(right)),
            },
            Self::Text => Some(left.cmp(right)),
            Self::PaddedText => Some(left.trim_end_matches(' ').cmp(right.trim_end_matches(' '))),
            Self::CaselessText => Some(left.to_lowercase().cmp(&right.to_lowercase())),
            Self::Opaque => None,
        }
    }

    /// Tests two values for equality. Returns `None` if they cannot be compared.
    pub(super) fn equal(self, value: &Value, operand: &Value) -> Option<bool> {
        match self.order(value, operand) {
            None if self.is_textual() || matches!(self, Self::Bits | Self::Uuid) => {
                Some(text(value)? == text(operand)?)
            }
            order => order.map(Ordering::is_eq),
        }
    }
}

/// Orders two numbers as PostgreSQL does, where NaN equals itself and exceeds all others.
fn compare_floats(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
}

fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.as_str()),
        Value::Bool(flag) => Some(if *flag { "true" } else { "false" }),
        _ => None,
    }
}

/// The number `sign * 0.digits * 10^exponent`, without leading or trailing zeros.
struct NormalizedDecimal {
    sign: i8,
    exponent: i64,
    digits: String,
}

impl NormalizedDecimal {
    fn parse(text: &str) -> Option<Self> {
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        if matches!(text, "Infinity" | "NaN") {
            // As in PostgreSQL, NaN is greater than every other value.
            return Some(Self { sign, exponent: i64::MAX, digits: text.to_owned() });
        }

        let amount = text.strip_prefix('$').map(|amount| amount.replace(',', ""));
        let text = amount.as_deref().unwrap_or(text);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        let significant = digits.trim_start_matches('0');
        Some(Self {
            sign: if significant.is_empty() { 0 } else { sign },
            exponent: exponent + significant.len() as i64 - fraction.len() as i64,
            digits: significant.trim_end_matches('0').to_owned(),
        })
    }

    fn compare(&self, other: &Self) -> Ordering {
        // With equal exponents, the digits compare correctly as text, because they all follow the point.
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(match self.sign {
            0 => Ordering::Equal,
            1 => magnitude,
            _ => magnitude.reverse(),
        })
    }
}

//! Compares a column's value with a constant, its *operand*, as the database does. A shape's `where`
//! and the JSON of `rules` both compile into [`Comparison`]s.

use std::cmp::Ordering;

use highwater_connector::{Column, Dialect};
use serde_json::Value;
use uuid::Uuid;

use super::shape::CompareOperator;
use super::times::{instant, time_of_day};
use crate::schema::described_types::DescribedType;
use crate::types::{DataType, TextKind};

/// The result of testing a record against a filter, where missing data can make the result unknown.
/// The variants are ordered so that `min` acts as a logical AND.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum FilterMatch {
    No,
    Perhaps,
    Yes,
}

impl From<bool> for FilterMatch {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

impl From<Option<bool>> for FilterMatch {
    fn from(holds: Option<bool>) -> Self {
        holds.map_or(Self::Perhaps, Self::from)
    }
}

/// One value in a test.
#[derive(Clone, Copy)]
pub(super) struct Operand<'a> {
    pub(super) value: &'a Value,
    /// Whether the test needs the type's order, and not only its equality.
    pub(super) is_bound: bool,
}

/// An operator with its operand, which is parsed once for all rows.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Comparison {
    operator: CompareOperator,
    operand: Value,
    /// The operand's nearest double, if it is a number other than NaN.
    rounded: Option<f64>,
    /// The operand in nanoseconds since 1970, if it is a date or a timestamp.
    instant: Option<i128>,
}

impl Comparison {
    pub(super) fn new(operator: CompareOperator, operand: Value) -> Self {
        let written = text(&operand);
        // A double accepts more notations than a decimal does, such as `inf`.
        let number = written.filter(|it| *it != "NaN" && NormalizedDecimal::parse(it).is_some());
        let rounded = number.and_then(|it| it.parse().ok());
        let instant = written.and_then(instant);
        Self { operator, operand, rounded, instant }
    }

    pub(super) const fn operand(&self) -> Operand<'_> {
        Operand { value: &self.operand, is_bound: self.operator.is_bound() }
    }

    /// Tests the text of a value. Returns `None` if it cannot be compared with the operand.
    pub(super) fn holds(&self, kind: ComparisonKind, value: &str) -> Option<bool> {
        self.order(kind, value).map(|order| self.accepts(order))
    }

    /// Tests only whether the two texts are the same. Returns `None` if the operator needs an order.
    pub(super) fn holds_as_text(&self, value: &str) -> Option<bool> {
        let operand = text(&self.operand).filter(|_| !self.operator.is_bound())?;
        Some(self.accepts(value.cmp(operand)))
    }

    const fn accepts(&self, order: Ordering) -> bool {
        match self.operator {
            CompareOperator::Eq => order.is_eq(),
            CompareOperator::Ne => order.is_ne(),
            CompareOperator::Lt => order.is_lt(),
            CompareOperator::Le => order.is_le(),
            CompareOperator::Gt => order.is_gt(),
            CompareOperator::Ge => order.is_ge(),
        }
    }

    fn order(&self, kind: ComparisonKind, value: &str) -> Option<Ordering> {
        match kind {
            ComparisonKind::Timestamp => Some(instant(value)?.cmp(&self.instant?)),
            ComparisonKind::Exact | ComparisonKind::Float => {
                self.rounded_order(value).or_else(|| kind.order(value, &self.operand))
            }
            _ => kind.order(value, &self.operand),
        }
    }

    /// Rounding keeps the order, so only numbers that round alike need their digits compared.
    fn rounded_order(&self, value: &str) -> Option<Ordering> {
        let order = value.parse::<f64>().ok()?.partial_cmp(&self.rounded?)?;
        (order.is_ne() || text(&self.operand) == Some(value)).then_some(order)
    }
}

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
        use DataType as T;

        match described.kind {
            T::Array(_) => Self::Opaque,
            _ if column.json_type == "boolean" => Self::Boolean,
            T::Boolean => Self::Boolean,
            T::Float32 | T::Float64 => Self::Float,
            T::Integer(_) | T::WideInteger | T::Year | T::Decimal(_) | T::Money => Self::Exact,
            T::Bits(_) if DatabaseFamily::of(column, described) == DatabaseFamily::Collated => {
                Self::Bits
            }
            T::Date | T::Timestamp(_) | T::ZonedTimestamp(_) => Self::Timestamp,
            T::Time(_) | T::SignedTime(_) | T::ZonedTime => Self::Time,
            T::Uuid => Self::Uuid,
            _ if column.json_type == "number" => Self::Exact,
            T::Text(TextKind::Large, _) => Self::Opaque,
            T::Text(TextKind::Caseless, _) => Self::CaselessText,
            T::Text(TextKind::Fixed, _) => Self::PaddedText,
            T::Text(..) => Self::Text,
            _ => Self::Opaque,
        }
    }

    /// Returns true if two values with the same text are equal, even where they have no order.
    pub(super) const fn is_textual(self) -> bool {
        matches!(self, Self::Text | Self::PaddedText | Self::CaselessText | Self::Opaque)
    }

    /// Returns true if one value can be written in several ways, such as 1.5 and 1.50.
    pub(super) const fn has_notations(self) -> bool {
        !matches!(self, Self::Text | Self::CaselessText | Self::Bits | Self::Opaque)
    }

    /// Orders the text of a value relative to `operand`. Returns `None` if they cannot be compared.
    pub(super) fn order(self, left: &str, operand: &Value) -> Option<Ordering> {
        let right = text(operand)?;
        // MySQL's TRUE is the number 1.
        let number = operand.as_bool().map_or(right, |flag| if flag { "1" } else { "0" });
        let compare_numbers = |left: &str| {
            Some(NormalizedDecimal::parse(left)?.compare(&NormalizedDecimal::parse(number)?))
        };
        match self {
            Self::Float => Some(compare_floats(left.parse().ok()?, number.parse().ok()?)),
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
            // UTF-8 sorts by code point.
            Self::Text => Some(left.cmp(right)),
            Self::PaddedText => Some(left.trim_end_matches(' ').cmp(right.trim_end_matches(' '))),
            Self::CaselessText => Some(left.to_lowercase().cmp(&right.to_lowercase())),
            Self::Opaque => None,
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

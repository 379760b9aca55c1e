//! Compares a column's value with a rule's operand, without rounding.

use std::cmp::Ordering;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use super::value_type::ValueType;
use crate::encode::temporal;

/// Bounds every field, so that the arithmetic on a time cannot overflow.
static CLOCK: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?-u)^\d{2,3}:[0-5]\d:[0-5]\d(\.\d{1,9})?([+-]\d\d(:\d\d){0,2})?$").ok()
});

/// The length of `5874897-12-31`, the latest date of any source.
const MAX_DATE_LENGTH: usize = 13;

/// Orders `value` relative to `operand`. Returns `None` if they cannot be compared.
pub(super) fn order(kind: ValueType, value: &Value, operand: &Value) -> Option<Ordering> {
    let (left, right) = (text(value)?, text(operand)?);
    let numbers = || Some(Decimal::parse(left)?.compare(&Decimal::parse(right)?));
    match kind {
        _ if value.is_number() => numbers(),
        ValueType::Number | ValueType::Decimal => numbers(),
        ValueType::Timestamp => Some(timestamp(left)?.cmp(&timestamp(right)?)),
        ValueType::Time => Some(clock(left)?.cmp(&clock(right)?)),
        ValueType::Boolean => Some(left.parse::<bool>().ok()?.cmp(&right.parse().ok()?)),
        _ if operand.is_number() => numbers(),
        ValueType::Text => Some(left.cmp(right)),
        ValueType::PaddedText => Some(left.trim_end_matches(' ').cmp(right.trim_end_matches(' '))),
        ValueType::Json | ValueType::Other => None,
    }
}

/// Tests two values for equality. Returns `None` if they cannot be compared.
pub(super) fn equal(kind: ValueType, value: &Value, operand: &Value) -> Option<bool> {
    match (order(kind, value, operand), kind) {
        (Some(order), _) => Some(order.is_eq()),
        (None, ValueType::Text | ValueType::PaddedText | ValueType::Json | ValueType::Other) => {
            Some(text(value)? == text(operand)?)
        }
        (None, _) => None,
    }
}

fn text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.as_str()),
        Value::Bool(flag) => Some(if *flag { "true" } else { "false" }),
        _ => None,
    }
}

/// The number `sign * 0.digits * 10^exponent`, without leading or trailing zeros.
struct Decimal {
    sign: i8,
    exponent: i64,
    digits: String,
}

impl Decimal {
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
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(match self.sign {
            0 => Ordering::Equal,
            1 => magnitude,
            _ => magnitude.reverse(),
        })
    }
}

/// Parses a date or timestamp in SQL or RFC 3339 form into nanoseconds since 1970.
pub(super) fn timestamp(text: &str) -> Option<i128> {
    match text {
        "infinity" => return Some(i128::MAX),
        "-infinity" => return Some(i128::MIN),
        _ => {}
    }
    let (text, era) = text.strip_suffix(" BC").map_or((text, ""), |rest| (rest, " BC"));
    // The time mode `isostring` also ends a date with Z.
    let text = text.strip_suffix('Z').unwrap_or(text);
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, "00:00:00"));
    if date.len() > MAX_DATE_LENGTH {
        return None;
    }
    Some(temporal::date(&[date, era].concat())? * temporal::DAY * 1_000 + clock(time)?)
}

/// Parses a time into nanoseconds since midnight, and subtracts its UTC offset.
pub(super) fn clock(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let text = text.strip_suffix('Z').unwrap_or(text);
    if !CLOCK.as_ref()?.is_match(text) {
        return None;
    }
    let (micros, offset) = temporal::zoned_time(text)?;
    Some(sign * ((micros - offset) * 1_000 + temporal::nanos(text)))
}

//! Maps source types to Iceberg types, and converts the source's text to their values.

use highwater_cdc::apply::{decode_binary, significant};
use highwater_cdc::types::SqlType;
use highwater_connector::Dialect;
use jiff::civil::{Date, date};

use crate::data::Value;
use crate::format::Type;

/// The reason that a type cannot hold a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unfit {
    /// A timestamp has digits beyond these microseconds.
    TooPrecise(i64),
    OutOfRange,
}

/// Returns the type that holds a source column's values and that all readers support.
pub(crate) const fn iceberg_type(source: SqlType, is_key: bool) -> Type {
    match source {
        SqlType::Boolean => Type::Boolean,
        SqlType::Integer(..=32) => Type::Int,
        SqlType::Integer(_) => Type::Long,
        SqlType::Decimal(Some((precision @ 1..=38, scale))) => Type::Decimal { precision, scale },
        SqlType::Float32 => Type::Float,
        SqlType::Float64 => Type::Double,
        SqlType::Date => Type::Date,
        // Microseconds could make two keys equal.
        SqlType::Timestamp(7..) | SqlType::ZonedTimestamp(7..) if is_key => Type::String,
        SqlType::Timestamp(_) => Type::Timestamp,
        SqlType::ZonedTimestamp(_) => Type::Timestamptz,
        SqlType::Binary(_) => Type::Binary,
        _ => Type::String,
    }
}

/// Converts a value exactly.
#[inline]
pub(super) fn parse(kind: &Type, source: Option<Dialect>, text: &str) -> Result<Value, Unfit> {
    let value = match kind {
        Type::String => Some(Value::from(text)),
        Type::Boolean => text.parse().ok().map(Value::Boolean),
        Type::Int => text.parse::<i32>().ok().map(|number| Value::Integer(number.into())),
        Type::Long => text.parse().ok().map(Value::Integer),
        Type::Float => text.parse::<f32>().ok().map(|number| Value::Float(number.into())),
        Type::Double => text.parse().ok().map(Value::Float),
        Type::Decimal { precision, scale } => {
            let read = |text: &str| unscaled(text, *precision, *scale);
            read(text).or_else(|| read(&money_amount(text)?)).map(Value::Decimal)
        }
        Type::Date => parse_days(text.as_bytes()).map(Value::Integer),
        Type::Timestamp | Type::Timestamptz => {
            timestamp(text.as_bytes()).transpose()?.map(Value::Integer)
        }
        Type::Binary => decode_binary(source, text).map(|bytes| Value::Bytes(bytes.into())),
        _ => None,
    };
    value.ok_or(Unfit::OutOfRange)
}

/// Returns true if every number of type `from` has a known, exact form in type `to`. A source does
/// not read a table again after such a change, although Iceberg cannot widen the field.
pub(super) fn is_convertible(from: &Type, to: &Type, source: Option<Dialect>) -> bool {
    let (whole, fraction) = match *from {
        Type::Int => (10, 0),
        Type::Long => (19, 0),
        Type::Decimal { precision, scale } => (precision.saturating_sub(scale), scale),
        _ => return false,
    };
    match *to {
        Type::Decimal { precision, scale } => scale >= fraction && precision >= whole + scale,
        // Oracle prints no trailing zeros.
        Type::String => fraction == 0 || source != Some(Dialect::Oracle),
        _ => false,
    }
}

/// Converts a stored number to a type that [`is_convertible`] accepts.
pub(super) fn convert(value: Value, from: &Type, to: &Type) -> Value {
    let text = match (value, from) {
        (Value::Integer(number), _) => number.to_string(),
        (Value::Decimal(unscaled), Type::Decimal { scale, .. }) => {
            decimal_text(unscaled, *scale as usize)
        }
        (other, _) => return other,
    };
    parse(to, None, &text).unwrap_or(Value::Null)
}

/// Prints a decimal with all digits of its scale.
pub(crate) fn decimal_text(unscaled: i128, scale: usize) -> String {
    let digits = format!("{:0width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if unscaled < 0 { "-" } else { "" };
    format!("{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
}

/// Returns the number in PostgreSQL's `money`, as the C locale prints it. In other locales the
/// separators are ambiguous.
fn money_amount(text: &str) -> Option<String> {
    let (sign, number) = text.split_once('$')?;
    let has_cents = number.split_once('.')?.1.len() == 2;
    (has_cents && matches!(sign, "" | "-")).then(|| format!("{sign}{}", number.replace(',', "")))
}

fn unscaled(text: &str, precision: u32, scale: u32) -> Option<i128> {
    let ([whole, fraction], power) = significant(text)?;
    let zeros = u32::try_from(power + i64::from(scale)).ok()?;
    if whole.len() + fraction.len() + zeros as usize > precision.min(38) as usize {
        return None;
    }
    let digits = whole.bytes().chain(fraction.bytes());
    let number =
        digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0')) * 10_i128.pow(zeros);
    Some(if text.starts_with('-') { -number } else { number })
}

/// Reads a number of a few digits.
fn number(digits: &[u8]) -> Option<i64> {
    digits.iter().try_fold(0, |sum, digit| {
        digit.is_ascii_digit().then(|| sum * 10 + i64::from(digit - b'0'))
    })
}

/// Returns the days since 1970 of a date in the years 1 to 9999. Readers disagree about other years.
fn parse_days(text: &[u8]) -> Option<i64> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let year = number(&text[..4]).filter(|year| *year > 0)?;
    let day = Date::new(year as i16, number(&text[5..7])? as i8, number(&text[8..])? as i8).ok()?;
    Some(day.duration_since(const { date(1970, 1, 1) }).as_hours() / 24)
}

/// Returns the seconds of `HH`, `HH:MM` or `HH:MM:SS`.
fn parse_seconds(text: &[u8]) -> Option<i64> {
    let part = |at: usize| number(&text[at..at + 2]);
    match text {
        [_, _] => Some(part(0)? * 3600),
        [_, _, b':', _, _] => Some(part(0)? * 3600 + part(3)? * 60),
        [_, _, b':', _, _, b':', _, _] => Some(part(0)? * 3600 + part(3)? * 60 + part(6)?),
        _ => None,
    }
}

/// Returns the microseconds since 1970 of a timestamp with an optional fraction and UTC offset.
fn timestamp(text: &[u8]) -> Option<Result<i64, Unfit>> {
    const YEARS_1_TO_9999: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
    let (local, rest) = text.split_at_checked(19)?;
    let (fraction, zone) = match rest.strip_prefix(b".") {
        Some(rest) => rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count()),
        None => (&[][..], rest),
    };
    let offset = match zone {
        [] | [b'Z'] => 0,
        [b'+', offset @ ..] => parse_seconds(offset)?,
        [b'-', offset @ ..] => -parse_seconds(offset)?,
        _ => return None,
    };
    let whole = parse_days(&local[..10])? * 86_400 + parse_seconds(&local[11..])? - offset;
    let (kept, excess) = fraction.split_at(fraction.len().min(6));
    let micros = whole * 1_000_000 + number(kept)? * 10_i64.pow(6 - kept.len() as u32);
    let is_exact = excess.iter().all(|digit| *digit == b'0');
    YEARS_1_TO_9999.contains(&whole).then_some(if is_exact {
        Ok(micros)
    } else {
        Err(Unfit::TooPrecise(micros))
    })
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::Offset;
    use proptest::prelude::*;

    use super::*;

    const MONEY: Type = Type::Decimal { precision: 4, scale: 2 };

    #[test]
    fn a_value_is_never_rounded_or_wrapped() {
        for (kind, texts) in [
            (Type::Int, &["2147483648", "1.5", ""][..]),
            (MONEY, &["100", "0.001", "NaN", "1e2000000000", "$1.000", "$1,00"]),
            (Type::Date, &["infinity", "0000-00-00", "2023-02-29", "0044-03-15 BC", "10000-01-01"]),
            (
                Type::Timestamptz,
                &["0044-03-15 12:00:00+00 BC", "9999-12-31 23:00:00-01", "-infinity"],
            ),
            (Type::Binary, &["\\x0", "00"]),
        ] {
            for text in texts {
                assert_eq!(parse(&kind, None, text).err(), Some(Unfit::OutOfRange), "{text}");
            }
        }

        assert_eq!(timestamp(b"1969-12-31 23:59:59.9999999"), Some(Err(Unfit::TooPrecise(-1))));
        assert_eq!(timestamp(b"1969-12-31 23:59:59.9999990"), Some(Ok(-1)));
        assert_eq!(unscaled("0.000", 2, 2), Some(0));
        assert_eq!(money_amount("-$1,234.50").unwrap(), "-1234.50");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(300))]

        #[test]
        fn timestamps_agree_with_jiff(micros in -62_000_000_000_000_000..253_000_000_000_000_000_i64, minutes in -840..840) {
            let offset = Offset::from_seconds(minutes * 60)?;
            let text = Timestamp::from_microsecond(micros)?.display_with_offset(offset).to_string();
            prop_assert_eq!(timestamp(text.replace('T', " ").as_bytes()), Some(Ok(micros)));
        }

        #[test]
        fn decimals_keep_every_digit(whole in "-?[0-9]{1,28}", fraction in "[0-9]{0,10}") {
            let expected = format!("{whole}{fraction:0<10}").parse().ok();
            prop_assert_eq!(unscaled(&format!("{whole}.{fraction}"), 38, 10), expected);
        }

        #[test]
        fn no_text_causes_a_panic(text in "(2024-01-02 03:04:05)?[-+:.eé 0-9]{0,45}") {
            for kind in [MONEY, Type::Date, Type::Timestamptz, Type::Binary] {
                let _ = parse(&kind, None, &text);
            }
        }
    }
}

//! Checks that a target column can store a value exactly. PostgreSQL and MySQL round numbers and
//! times silently, so the sink must detect those cases itself.

use compact_str::format_compact;
use highwater_cdc::apply::significant;
use jiff::SignedDuration;
use jiff::civil::DateTime;
use serde_json::Value;

use super::{Engine, Limit, SqlType as T, Text};

/// The reason that a target column cannot store a value exactly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unfit {
    /// The value has too many fractional second digits. `time.truncate.enabled` would accept it.
    FractionalSeconds,
    /// The value is NULL, and the column is NOT NULL.
    Null,
    Other(&'static str),
}

pub(super) const ROUNDED: Unfit = Unfit::Other("it would be rounded");
const INVALID: Unfit = Unfit::Other("it is not a value of that type");

/// Converts a value of type `source` to the text that a column of type `target` takes.
pub(crate) fn fit(
    text: &mut Text,
    (source, target): (T, T),
    engine: Engine,
    truncates_times: bool,
) -> Result<(), Unfit> {
    let is_boolean = source == T::Boolean && matches!(text.as_str(), "true" | "false");
    if is_boolean && (target.is_numeric() || matches!(target, T::Bits(_))) {
        *text = if text == "true" { "1" } else { "0" }.into();
    }
    if let (T::Integer(_), T::Bits(length)) = (source, target)
        && let Ok(number) = text.parse::<u64>()
    {
        *text = format_compact!("{number:0width$b}", width = length.min(64) as usize);
    }

    let is_mysql = engine == Engine::MySql;
    let check = |is_valid: bool, unfit| if is_valid { Ok(()) } else { Err(unfit) };
    match target {
        _ if is_mysql && target.is_numeric() && !is_number(text) => Err(INVALID),
        T::Integer(_) | T::Decimal(_) if matches!(source, T::Integer(_)) => Ok(()),
        T::Integer(_) => check(scale(text) == 0, ROUNDED),
        T::Decimal(Some((precision, limit))) if is_short_decimal(text, precision, limit) => Ok(()),
        T::Decimal(Some((_, limit))) => check(scale(text) <= i64::from(limit), ROUNDED),
        T::Float32 => {
            check(source == target || survives_round_trip::<f32>(text), ROUNDED)?;
            // MySQL reads a double, which must equal the stored float and be within its range.
            if is_mysql && let Ok(float) = text.parse::<f32>() {
                *text = format_compact!("{:e}", f64::from(float));
            }
            Ok(())
        }
        T::Float64 if !matches!(source, T::Float32 | T::Float64) => {
            check(survives_round_trip::<f64>(text), ROUNDED)
        }
        T::Text(Some(limit)) if text.len() > limit as usize => {
            check(text.chars().count() <= limit as usize, Unfit::Other("it is too long"))
        }
        T::Binary(_) => {
            if !text.starts_with("\\x") {
                *text = format_compact!("\\x{}", base16ct::lower::encode_string(text.as_bytes()));
            }
            let digits = text.strip_prefix("\\x").filter(|it| it.len().is_multiple_of(2));
            check(digits.is_some_and(|it| it.bytes().all(|it| it.is_ascii_hexdigit())), INVALID)
        }
        T::Bits(_) if is_mysql => {
            check(text.bytes().all(|bit| matches!(bit, b'0' | b'1')), INVALID)
        }
        T::Json if is_mysql => {
            let document = serde_json::from_str(text).map_err(|_| INVALID)?;
            check(keeps_numbers(&document), Unfit::Other("a number in it would be rounded"))
        }
        T::Date | T::Time(_) | T::Timestamp(_) | T::ZonedTimestamp(_) => {
            fit_time(text, target, is_mysql, truncates_times)
        }
        T::Interval(digits) => fit_fraction(text, digits as usize, truncates_times),
        _ => Ok(()),
    }
}

/// Returns true if no conversion and no check concerns a value of type `source` in a PostgreSQL
/// column of type `target`, unless the value has a NUL character.
pub(crate) const fn passes_unchanged(source: T, target: T) -> bool {
    matches!(
        (source, target),
        (T::Integer(_), T::Integer(_))
            | (T::Text(_), T::Text(None))
            | (T::Uuid, T::Uuid)
            | (T::Float64, T::Float64)
    )
}

/// Checks the numbers and times in a PostgreSQL array against the type of its items.
pub(crate) fn fit_items(array: &str, item: T, limit: Option<Limit>) -> Result<(), Unfit> {
    let may_round = !matches!(item, T::Text(_) | T::Binary(_) | T::Date);
    // The bounds of an array precede its first brace.
    let items = array.split_once('{').map_or(array, |(_, items)| items).split(['{', '}', ',', '"']);
    // An array of a type that never rounds has no items to check.
    let mut items = items.filter(|it| may_round && !matches!(*it, "" | "NULL"));
    let fits = |text: &str| {
        let mut text = Text::new(text);
        limit.map_or(Ok(()), |limit| limit.check(&mut text, false))?;
        fit(&mut text, (T::Unknown, item), Engine::Postgres, false)
    };
    items.try_for_each(fits).map_err(|_| Unfit::Other("an item would be rounded"))
}

fn fit_time(text: &mut Text, target: T, is_mysql: bool, truncates: bool) -> Result<(), Unfit> {
    // PostgreSQL ignores the offset for a type without a zone, and MariaDB accepts none.
    let keeps_offset = !is_mysql && matches!(target, T::ZonedTimestamp(_));
    if !keeps_offset && let Some(utc) = in_utc(text) {
        *text = utc.into();
    } else if matches!(target, T::Time(_))
        && text.get(1..).is_some_and(|it| it.contains(['+', '-']))
    {
        return Err(Unfit::Other("its date or its offset would be lost"));
    }

    if is_mysql && !text.bytes().all(|byte| byte.is_ascii_digit() || b"-:. T".contains(&byte)) {
        return Err(INVALID);
    }

    // The first character is skipped, because it may be the sign of a negative time.
    let has_date = || text.get(1..).is_some_and(|rest| rest.matches('-').count() >= 2);
    match target {
        T::Time(_) if has_date() => Err(Unfit::Other("its date would be lost")),
        T::Time(digits) | T::Timestamp(digits) | T::ZonedTimestamp(digits) => {
            fit_fraction(text, digits as usize, truncates)
        }
        // The target is a date, which accepts only the time 00:00:00.
        _ => match text.split_once([' ', 'T']) {
            Some((_, time)) if time.contains(|digit| ('1'..='9').contains(&digit)) => {
                Err(Unfit::Other("its time would be lost"))
            }
            _ => Ok(()),
        },
    }
}

/// Cuts fractional seconds to `max_digits`. Fails if that would lose a non-zero digit, unless `truncates` is true.
pub(super) fn fit_fraction(
    text: &mut Text,
    max_digits: usize,
    truncates: bool,
) -> Result<(), Unfit> {
    let Some(point) = text.bytes().position(|byte| byte == b'.') else { return Ok(()) };
    let digits = text[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
    if digits > max_digits {
        let excess = point + 1 + max_digits..point + 1 + digits;
        if !truncates && text[excess.clone()].bytes().any(|digit| digit != b'0') {
            return Err(Unfit::FractionalSeconds);
        }
        text.replace_range(if max_digits == 0 { point..excess.end } else { excess }, "");
    }
    Ok(())
}

/// Converts a timestamp with a UTC offset to UTC, and returns it without an offset. Returns `None`
/// if the text has no offset or cannot be converted.
fn in_utc(text: &str) -> Option<String> {
    let (time, era) = text.strip_suffix(" BC").map_or((text, ""), |time| (time, " BC"));
    let first_colon = time.find(':')?;
    let (local, offset) = time.split_at(first_colon + time[first_colon..].find(['+', '-', 'Z'])?);
    let parts = offset[1..].split(':').filter(|part| !part.is_empty()).zip([3600, 60, 1]);
    let seconds = parts.map(|(part, unit)| Some(i64::from(part.parse::<u8>().ok()?) * unit));
    // The offset is subtracted to get UTC.
    let seconds = seconds.sum::<Option<i64>>()? * if offset.starts_with('-') { 1 } else { -1 };
    if seconds == 0 {
        return Some(local.replace('T', " ") + era);
    }
    let utc =
        local.parse::<DateTime>().ok()?.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    Some(format!("{} {}{era}", utc.date(), utc.time()))
}

/// Returns true for a finite decimal number, which is safe to put into a statement without quotes.
pub(crate) fn is_number(text: &str) -> bool {
    significant(text).is_some()
}

/// Returns true if `text` has no exponent, and no more digits before and after its point than
/// `numeric(precision, scale)`. Most values then skip the exact check.
pub(super) fn is_short_decimal(text: &str, precision: u32, scale: u32) -> bool {
    let digits = |bytes: &[u8]| bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let (whole, rest) = unsigned.split_at(digits(unsigned));
    let fraction = rest.strip_prefix(b".").unwrap_or(rest);
    digits(fraction) == fraction.len()
        && fraction.len() <= scale as usize
        && whole.len() + scale as usize <= precision as usize
}

/// Returns the number of fractional digits that a number needs. Returns 0 for text that is not a
/// number, which the target then validates.
pub(super) fn scale(text: &str) -> i64 {
    significant(text).map_or(0, |(_, power)| (-power).max(0))
}

/// Returns true if the decimal number `text` keeps all its digits when it is stored as the
/// floating-point type `F` and read back.
fn survives_round_trip<F: std::str::FromStr + std::fmt::LowerExp>(text: &str) -> bool {
    let Some((digits, power)) = significant(text) else { return true };
    let stored = text.parse::<F>().map(|float| format!("{float:e}")).unwrap_or_default();
    significant(&stored).is_some_and(|read| (read.0.concat(), read.1) == (digits.concat(), power))
}

/// Returns true if MySQL can store every number in a JSON document exactly, as a 64-bit integer or
/// a double.
pub(super) fn keeps_numbers(document: &Value) -> bool {
    match document {
        Value::Number(number) => {
            number.is_i64() || number.is_u64() || survives_round_trip::<f64>(number.as_str())
        }
        Value::Array(items) => items.iter().all(keeps_numbers),
        Value::Object(members) => members.values().all(keeps_numbers),
        _ => true,
    }
}

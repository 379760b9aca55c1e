//! Parses the dates and times of rows and operands.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

use crate::encode::temporal;

/// The syntax of a time. It bounds every field, so that the arithmetic on a time cannot overflow.
static CLOCK: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?-u)^\d{1,3}:[0-5]\d:[0-5]\d(\.\d{1,9})?([+-]\d\d(:\d\d){0,2})?$").ok()
});

/// The length of `5874897-12-31`, the latest date of any source.
const MAX_DATE_LENGTH: usize = 13;

pub(super) const NANOS_PER_DAY: i128 = temporal::DAY * 1_000;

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

    Some(temporal::date(&[date, era].concat())? * NANOS_PER_DAY + clock(time)?)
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

/// Returns the place of a date or timestamp in its type's order.
pub(super) fn instant(text: &str) -> Option<i128> {
    timestamp(&with_seconds(text)).or_else(|| {
        // MySQL allows a month or day of zero, and sorts it before the first one.
        let [year, month, day] = date_fields(text)?;
        let first = timestamp(&format!("{year:04}-{:02}-01", month.max(1)))?;
        if month == 0 || day == 0 { Some(first - 1) } else { None }
    })
}

/// Returns the place of a time in its type's order. PostgreSQL sorts equal moments by their
/// offsets, from east to west.
pub(super) fn time_of_day(text: &str) -> Option<(i128, i128)> {
    Some((clock(&with_seconds(text))?, -utc_offset(text)))
}

/// Returns the UTC offset of a time or timestamp in microseconds, or zero if it has none.
pub(super) fn utc_offset(text: &str) -> i128 {
    let time = text.trim_end_matches(" BC").split_once(':').map_or("", |(_, rest)| rest);
    // `clock` subtracts the offset, so its result for midnight is the negated offset.
    let offset = time.find(['+', '-']).and_then(|at| clock(&format!("00:00:00{}", &time[at..])));
    offset.map_or(0, |nanos| -nanos / 1_000)
}

/// Returns true if a timestamp's day and hour exist, and its year cannot be taken for a month.
pub(super) fn is_in_calendar(text: &str) -> bool {
    let Some([year, month, day]) = date_fields(text) else { return false };
    let year = if text.ends_with(" BC") { year.saturating_sub(1) } else { year };
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    let hour = text.split([' ', 'T', ':']).nth(1).and_then(|hour| hour.parse::<u32>().ok());
    // The year needs at least four digits. A missing hour is `None`, which is less than any number.
    text.find('-') >= Some(4) && (1..=days).contains(&day) && hour < Some(24)
}

fn date_fields(text: &str) -> Option<[u32; 3]> {
    let mut fields = text.split([' ', 'T', 'Z']).next()?.splitn(3, '-');
    let mut next = || fields.next()?.parse().ok();
    Some([next()?, next()?, next()?])
}

/// Completes a time such as `09:30` or `2024-02-29 09:30+02`.
fn with_seconds(text: &str) -> Cow<'_, str> {
    match text.find(':').and_then(|colon| text.split_at_checked(colon + 3)) {
        // `09:30.5` is not completed, because databases would not read it as `09:30:00.5`.
        Some((head, tail)) if !tail.starts_with([':', '.']) => format!("{head}:00{tail}").into(),
        _ => text.into(),
    }
}

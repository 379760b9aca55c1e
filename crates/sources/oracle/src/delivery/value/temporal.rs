//! Validates and normalizes the text of dates, timestamps and intervals.
//!
//! Values are never converted to another time zone. A DATE has no time zone, so it keeps its
//! wall-clock time.

pub use crate::session::DATE_MASK;

/// `NLS_TIMESTAMP_FORMAT` of every session.
pub const TIMESTAMP_MASK: &str = "SYYYY-MM-DD HH24:MI:SS.FF9";
/// `NLS_TIMESTAMP_TZ_FORMAT` of every session.
pub const TIMESTAMP_TZ_MASK: &str = "SYYYY-MM-DD HH24:MI:SS.FF9 TZH:TZM";

/// Suffix of a date before the year 1, as in PostgreSQL's text format.
pub(super) const BC: &str = " BC";

/// Returns true if `mask` is the expected date or timestamp format, with or without the sign.
/// Journals written by version 0.2.0 have formats without the sign.
pub(crate) fn is_mask(mask: &str, expected: &str) -> bool {
    mask == expected || expected.strip_prefix('S') == Some(mask)
}

/// Returns the canonical text of a DATE, such as `2024-05-06 07:08:09` or `0044-03-15 12:00:00 BC`.
/// Returns `None` if `text` is not a DATE.
pub(crate) fn date<'a>(text: &'a str, out: &'a mut String) -> Option<&'a str> {
    let (text, era) = era(text);
    is_date_time(text.as_bytes()).then(|| with_era(text, era, out))
}

/// Returns a TIMESTAMP without trailing zeros: `2024-05-06 07:08:09.5`.
pub(crate) fn timestamp<'a>(text: &'a str, out: &'a mut String) -> Option<&'a str> {
    let (text, era) = era(text);
    Some(with_era(wall_clock(text)?, era, out))
}

/// Returns a TIMESTAMP WITH TIME ZONE with its stored offset: `2024-05-06 07:08:09.5+02:00`.
pub(crate) fn zoned<'a>(text: &str, out: &'a mut String) -> Option<&'a str> {
    let (text, era) = era(text);
    let (local, offset) = text.rsplit_once(' ')?;
    (fits(offset, "+00:00") || fits(offset, "-00:00")).then_some(())?;
    Some(joined(&[wall_clock(local)?, offset, era], out))
}

/// Returns the canonical text of a TIMESTAMP WITH LOCAL TIME ZONE, such as `2024-05-06
/// 05:08:09+00:00`. The connector's sessions read these values in UTC.
pub(crate) fn local<'a>(text: &str, out: &'a mut String) -> Option<&'a str> {
    let (text, era) = era(text);
    Some(joined(&[wall_clock(text)?, "+00:00", era], out))
}

/// Splits a date into its text without the sign and its era suffix, which is ` BC` or empty.
/// Oracle's `SYYYY` format prints a minus sign for BC and a space otherwise.
fn era(text: &str) -> (&str, &'static str) {
    match text.strip_prefix('-') {
        Some(unsigned) => (unsigned, BC),
        None => (text.strip_prefix([' ', '+']).unwrap_or(text), ""),
    }
}

fn with_era<'a>(text: &'a str, era: &str, out: &'a mut String) -> &'a str {
    if era.is_empty() { text } else { joined(&[text, era], out) }
}

/// Checks a date with its time of day, and removes the trailing zeros of its fraction.
fn wall_clock(text: &str) -> Option<&str> {
    let (seconds, rest) = text.split_at_checked(SECONDS.len())?;
    let (between, fraction) = fraction(rest)?;
    let is_timestamp = between.is_empty() && is_date_time(seconds.as_bytes());
    text.get(..seconds.len() + fraction.len()).filter(|_| is_timestamp)
}

/// Returns an INTERVAL YEAR TO MONTH as SQL writes it: `-1-11`.
pub(crate) fn year_to_month<'a>(text: &str, out: &'a mut String) -> Option<&'a str> {
    let (sign, unsigned) = signed(text);
    let (years, months) = unsigned.split_once('-')?;
    let is_interval = is_count(years) && fits(months, "00");
    is_interval.then(|| joined(&[sign, without_leading_zeros(years), "-", months], out))
}

/// Returns an INTERVAL DAY TO SECOND as SQL writes it: `-2 03:04:05.6`.
pub(crate) fn day_to_second<'a>(text: &str, out: &'a mut String) -> Option<&'a str> {
    let (sign, unsigned) = signed(text);
    let (days, clock) = unsigned.split_once(' ')?;
    let (clock, fraction) = fraction(clock)?;
    let is_interval = is_count(days) && fits(clock, "00:00:00");
    is_interval.then(|| joined(&[sign, without_leading_zeros(days), " ", clock, fraction], out))
}

fn joined<'a>(parts: &[&str], out: &'a mut String) -> &'a str {
    out.clear();
    out.extend(parts.iter().copied());
    out
}

/// The expected shape of a date and time text. Each `0` in the pattern matches any digit.
const SECONDS: [u8; 19] = *b"0000-00-00 00:00:00";

/// Returns true if `text` matches `shape`, in which each `0` stands for any digit.
fn fits(text: &str, shape: &str) -> bool {
    text.len() == shape.len()
        && text.bytes().zip(shape.bytes()).all(|(byte, wanted)| byte_fits(byte, wanted))
}

const fn byte_fits(byte: u8, wanted: u8) -> bool {
    if wanted == b'0' { byte.is_ascii_digit() } else { byte == wanted }
}

/// Returns true if the text is a date and time. Checks all bytes without branching.
fn is_date_time(text: &[u8]) -> bool {
    let Ok(text) = <&[u8; SECONDS.len()]>::try_from(text) else { return false };
    text.iter().zip(SECONDS).fold(true, |fits, (byte, wanted)| fits & byte_fits(*byte, wanted))
}

/// Splits text at the decimal point. The fraction includes the point but no trailing zeros, and is
/// empty if it is zero.
fn fraction(text: &str) -> Option<(&str, &str)> {
    let Some(point) = text.bytes().position(|byte| byte == b'.') else { return Some((text, "")) };
    let (before, fraction) = text.split_at_checked(point)?;
    let digits = fraction.as_bytes().get(1..)?;
    // A TIMESTAMP(0) may end with its point.
    let is_fraction = digits.len() <= 9 && digits.iter().all(u8::is_ascii_digit);
    let zeros = digits.iter().rev().take_while(|digit| **digit == b'0').count();
    let end = if zeros == digits.len() { 0 } else { fraction.len() - zeros };
    is_fraction.then_some((before, fraction.get(..end)?))
}

/// Splits an interval into its canonical sign and the rest. A zero interval has no sign.
fn signed(text: &str) -> (&'static str, &str) {
    match text.strip_prefix('-') {
        Some(unsigned) if unsigned.bytes().any(|byte| matches!(byte, b'1'..=b'9')) => {
            ("-", unsigned)
        }
        Some(unsigned) => ("", unsigned),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    }
}

/// Returns true for one to nine digits, the range of an interval's years or days.
fn is_count(digits: &str) -> bool {
    (1..=9).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
}

fn without_leading_zeros(digits: &str) -> &str {
    let kept = digits.trim_start_matches('0');
    if kept.is_empty() { "0" } else { kept }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Write = for<'a> fn(&'a str, &'a mut String) -> Option<&'a str>;

    fn written(write: Write, text: &str) -> Option<String> {
        write(text, &mut String::new()).map(str::to_owned)
    }

    #[test]
    fn each_temporal_type_has_a_canonical_form() {
        let cases: [(Write, &str, &str); 22] = [
            (date, " 2024-05-06 07:08:09", "2024-05-06 07:08:09"),
            (date, "-0044-03-15 12:00:00", "0044-03-15 12:00:00 BC"),
            (timestamp, " 0044-03-15 12:00:00.500000000", "0044-03-15 12:00:00.5"),
            (timestamp, "-4712-01-01 00:00:00.500000000", "4712-01-01 00:00:00.5 BC"),
            (zoned, "-0001-12-31 23:00:00.000000000 -02:00", "0001-12-31 23:00:00-02:00 BC"),
            (local, "-0001-12-31 23:00:00.000000000", "0001-12-31 23:00:00+00:00 BC"),
            (date, "2024-05-06 07:08:09", "2024-05-06 07:08:09"),
            (date, "0000-00-00 00:00:00", "0000-00-00 00:00:00"),
            (timestamp, "2024-05-06 07:08:09.123456000", "2024-05-06 07:08:09.123456"),
            (timestamp, "2024-05-06 07:08:09.123456789", "2024-05-06 07:08:09.123456789"),
            (timestamp, "2024-05-06 07:08:09.000000000", "2024-05-06 07:08:09"),
            (timestamp, "2024-05-06 07:08:00", "2024-05-06 07:08:00"),
            (zoned, "2024-05-06 07:08:09.500000000 +02:00", "2024-05-06 07:08:09.5+02:00"),
            (zoned, "2024-05-06 07:08:09 -09:30", "2024-05-06 07:08:09-09:30"),
            (local, "2024-05-06 05:08:09.500000000", "2024-05-06 05:08:09.5+00:00"),
            (year_to_month, "-0001-11", "-1-11"),
            (year_to_month, "+02-00", "2-00"),
            (year_to_month, "-0000-00", "0-00"),
            (day_to_second, "+00002 03:04:05.600000", "2 03:04:05.6"),
            (day_to_second, "-00012 23:59:59.999999999", "-12 23:59:59.999999999"),
            (day_to_second, "+00 00:00:00.000000", "0 00:00:00"),
            (day_to_second, "-00 00:00:00.000001", "-0 00:00:00.000001"),
        ];
        for (write, text, expected) in cases {
            assert_eq!(written(write, text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn text_in_other_session_formats_is_rejected() {
        let cases: [(Write, &str); 16] = [
            (date, "06-MAY-24"),
            (date, "2024-05-06"),
            (date, "2024-05-06 07:08:09.5"),
            (timestamp, "06-MAY-24 07.08.09.123 AM"),
            (timestamp, "2024-05-06 07:08:09.."),
            (timestamp, "2024-05-06 07:08:09x"),
            (timestamp, "2024-05-06 07:08:0"),
            (timestamp, "2024-05-06 07:08:09.1234567890"),
            (timestamp, "2024-05-06 07:08:09.5 +02:00"),
            (zoned, "2024-05-06 07:08:09.5"),
            (zoned, "2024-05-06 07:08:09.5 EUROPE/LISBON"),
            (local, "2024-05-06 07:08:09.5 +02:00"),
            (year_to_month, "1 year"),
            (year_to_month, "-1-1"),
            (day_to_second, "2 3:04:05"),
            (day_to_second, "1234567890 03:04:05"),
        ];
        for (write, text) in cases {
            assert_eq!(written(write, text), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn arbitrary_text_never_panics(text in "[-+0-9.: ]{0,30}|.{0,24}") {
            let _ = (written(date, &text), written(timestamp, &text));
            for write in [zoned, local, year_to_month, day_to_second] {
                let _ = written(write, &text);
            }
        }
    }
}

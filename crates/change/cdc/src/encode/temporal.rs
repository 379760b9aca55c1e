//! Parses SQL dates and times, and formats them as the ISO 8601 text that Debezium writes.

/// The number of microseconds in a day.
pub(crate) const DAY: i128 = 86_400_000_000;

/// The number that Debezium writes for the timestamp `infinity`. It is the JDBC driver's
/// `PGStatement.DATE_POSITIVE_INFINITY`, read as microseconds.
const INFINITY: i128 = 9_223_372_036_825_200_000;
const MINUS_INFINITY: i128 = -9_223_372_036_832_400_000;

/// Parses a timestamp such as `2024-02-29 13:14:15.123456`, a BC timestamp or an infinity into
/// microseconds since 1970. A UTC offset such as `+00` is subtracted.
pub(super) fn timestamp(text: &str) -> Option<i128> {
    match text {
        "infinity" => return Some(INFINITY),
        "-infinity" => return Some(MINUS_INFINITY),
        _ => {}
    }

    let (text, bc) = text.strip_suffix(" BC").map_or((text, ""), |rest| (rest, " BC"));
    let (day, time) = text.split_once(' ')?;
    let (micros, offset) = zoned_time(time)?;
    Some(date(&format!("{day}{bc}"))? * DAY + micros - offset)
}

/// Parses a date such as `2024-02-29` or `0044-03-15 BC` into days since 1970. Returns `None` for
/// the infinities.
pub(crate) fn date(text: &str) -> Option<i128> {
    let (text, bc) = text.strip_suffix(" BC").map_or((text, false), |rest| (rest, true));
    let mut fields = text.splitn(3, '-').map(str::parse::<i128>);
    let mut next = || fields.next()?.ok();
    let year = next()?;
    let month = next()?;
    let day = next()?;

    // The year 1 BC is year 0.
    let year = if bc { 1 - year } else { year };
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    Some(days(year, month, day))
}

/// Parses a time of day such as `13:14:15.123456` or `24:00:00` into microseconds.
pub(super) fn time(text: &str) -> Option<i128> {
    let mut fields = text.splitn(3, ':');
    let mut next = || fields.next()?.parse::<u32>().ok().map(i128::from);
    let hours = next()?;
    let minutes = next()?;
    let micros = seconds(fields.next()?)?;
    Some((hours * 60 + minutes) * 60_000_000 + micros)
}

/// Parses seconds such as `15.123456` into microseconds.
pub(super) fn seconds(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let micros: i128 = format!("{fraction:0<6}").get(..6)?.parse().ok()?;
    Some(whole.parse::<i128>().ok()? * 1_000_000 + micros)
}

/// Returns the nanoseconds after the last whole microsecond: 780 for `13:14:15.12345678`.
pub(crate) fn nanos(text: &str) -> i128 {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).skip(6).chain([b'0'; 3]);
    digits.take(3).fold(0, |nanos, digit| nanos * 10 + i128::from(digit - b'0'))
}

/// Parses a time such as `10:00:00+05:30` into the time of day and the UTC offset, both in
/// microseconds. The default offset is 0.
pub(crate) fn zoned_time(text: &str) -> Option<(i128, i128)> {
    let Some(at) = text.find(['+', '-']) else { return Some((time(text)?, 0)) };
    let (clock, zone) = text.split_at(at);
    let (sign, zone) = zone.split_at(1);
    let mut fields = zone.split(':').map(str::parse::<i128>);
    let mut next = || fields.next().map_or(Some(0), Result::ok);
    // Hours, minutes and seconds. A missing part is 0.
    let offset = (next()? * 60 + next()?) * 60 + next()?;
    let sign = if sign == "-" { -1 } else { 1 };
    Some((time(clock)?, sign * offset * 1_000_000))
}

/// Formats days since 1970 as an ISO 8601 date, as Java does.
pub(super) fn iso_date(days: i128) -> String {
    let (year, month, day) = civil(days);
    let year = match year {
        10_000.. => format!("+{year}"),
        0..10_000 => format!("{year:04}"),
        _ => format!("-{:04}", -year),
    };
    format!("{year}-{month:02}-{day:02}")
}

/// Formats a time of day as ISO 8601. `digits` is the number of fractional digits. If it is `None`,
/// trailing zeros are dropped.
pub(super) fn iso_time(micros: i128, digits: Option<usize>) -> String {
    let micros = micros.rem_euclid(DAY);
    let whole = micros / 1_000_000;
    let fraction = micros % 1_000_000;
    let fraction = format!("{fraction:06}");
    let fraction = match digits {
        Some(digits) => fraction.get(..digits.min(6)).unwrap_or_default(),
        None => fraction.trim_end_matches('0'),
    };
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{:02}:{:02}:{:02}{point}{fraction}", whole / 3600, whole / 60 % 60, whole % 60)
}

/// Formats microseconds since 1970 as an ISO 8601 timestamp in UTC.
pub(crate) fn iso_timestamp(micros: i128, digits: Option<usize>) -> String {
    format!("{}T{}Z", iso_date(micros.div_euclid(DAY)), iso_time(micros, digits))
}

/// Returns the days since 1970 in the proleptic Gregorian calendar (Hinnant, "chrono-compatible
/// low-level date algorithms").
fn days(year: i128, month: i128, day: i128) -> i128 {
    // The year starts in March, so that a leap day is its last. An era is 400 years, or 146,097 days.
    // 719,468 is the number of days from 0000-03-01 to 1970-01-01.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

/// Converts days since 1970 to year, month and day. It is the inverse of [`days`].
fn civil(days: i128) -> (i128, i128, i128) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = year_of_era + era * 400 + i128::from(month <= 2);
    (year, month, day_of_year - (153 * month_from_march + 2) / 5 + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dates_and_times_parse_to_numbers() {
        assert_eq!(date("1970-01-01"), Some(0));
        assert_eq!(date("0044-03-15 BC"), Some(-735_160));
        assert_eq!(date("infinity"), None);
        assert_eq!(time("24:00:00"), Some(DAY));
        assert_eq!(timestamp("1969-12-31 23:59:59.5"), Some(-500_000));
        assert_eq!(timestamp("2024-02-29 11:14:15.123456+00"), Some(1_709_205_255_123_456));
        assert_eq!(zoned_time("10:00:00+05:30"), Some((36_000_000_000, 19_800_000_000)));
    }

    #[test]
    fn numbers_become_iso_texts() {
        assert_eq!(iso_timestamp(-500_000, None), "1969-12-31T23:59:59.5Z");
        assert_eq!(iso_timestamp(0, Some(6)), "1970-01-01T00:00:00.000000Z");
        assert_eq!(iso_timestamp(0, Some(0)), "1970-01-01T00:00:00Z");
        assert_eq!(iso_timestamp(INFINITY, None), "+294247-01-10T04:00:25.2Z");
        assert_eq!(iso_timestamp(MINUS_INFINITY, None), "-290308-12-21T19:59:27.6Z");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn day_numbers_round_trip(day in -110_000_000..110_000_000_i128) {
            let (year, month, day_of_month) = civil(day);
            prop_assert_eq!(days(year, month, day_of_month), day);
            prop_assert!((1..=12).contains(&month) && (1..=31).contains(&day_of_month));
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in "[-+0-9:. BCinfty]{0,24}") {
            let _ = (timestamp(&text), date(&text), zoned_time(&text));
        }
    }
}

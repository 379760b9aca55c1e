//! Dates, timestamps and intervals. Each part is sent with a bias that keeps it above zero.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const YEAR_BIAS: i16 = 100;
const ZONE_HOUR_BIAS: i32 = 20;
/// Bias of the minutes of a zone offset and of the one-byte fields of an interval.
const PART_BIAS: i64 = 60;
/// Bias of the years, days and nanoseconds of an interval.
const WIDE_BIAS: u32 = 1 << 31;
const MINUTE: i32 = 60;
const HOUR: i32 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR as i64;

pub(crate) fn date(time: DateTime) -> Vec<u8> {
    let year = [time.year() / 100, time.year() % 100].map(|part| (part + YEAR_BIAS) as u8);
    let rest = [time.month(), time.day(), time.hour() + 1, time.minute() + 1, time.second() + 1];
    year.into_iter().chain(rest.map(i8::cast_unsigned)).collect()
}

/// Encodes a TIMESTAMP. A value without a fraction is encoded as a DATE.
pub(crate) fn timestamp(time: DateTime) -> Vec<u8> {
    if time.subsec_nanosecond() == 0 { date(time) } else { with_fraction(time) }
}

fn with_fraction(time: DateTime) -> Vec<u8> {
    [&date(time)[..], &time.subsec_nanosecond().to_be_bytes()].concat()
}

/// Encodes a TIMESTAMP WITH TIME ZONE: the time in UTC, then the offset.
pub(crate) fn zoned(local: DateTime, offset: Offset) -> Option<Vec<u8>> {
    let seconds = offset.seconds();
    let utc = local.checked_sub(SignedDuration::from_secs(seconds.into())).ok()?;
    let hours = u8::try_from(seconds / HOUR + ZONE_HOUR_BIAS).ok()?;
    Some([with_fraction(utc), vec![hours, part((seconds % HOUR / MINUTE).into())]].concat())
}

pub(crate) fn months(months: i32) -> Vec<u8> {
    [&wide(months / 12)[..], &[part((months % 12).into())]].concat()
}

pub(crate) fn duration(duration: SignedDuration) -> Option<Vec<u8>> {
    let days = i32::try_from(duration.as_secs() / DAY).ok()?;
    let clock = [duration.as_hours() % 24, duration.as_mins() % 60, duration.as_secs() % 60];
    Some([&wide(days)[..], &clock.map(part), &wide(duration.subsec_nanos())].concat())
}

fn part(part: i64) -> u8 {
    (part + PART_BIAS) as u8
}

fn wide(part: i32) -> [u8; 4] {
    WIDE_BIAS.wrapping_add_signed(part).to_be_bytes()
}

/// Reads a date or a timestamp.
pub(crate) fn read_time(bytes: &[u8]) -> Option<DateTime> {
    let (&[century, year, month, day, hour, minute, second], rest) = bytes.split_first_chunk()?;
    let nanoseconds = if rest.is_empty() { 0 } else { i32::from_be_bytes(rest.try_into().ok()?) };
    let year = (i16::from(century) - YEAR_BIAS) * 100 + i16::from(year) - YEAR_BIAS;
    let [hour, minute, second] = [hour, minute, second].map(|part| part.wrapping_sub(1) as i8);
    DateTime::new(year, month as i8, day as i8, hour, minute, second, nanoseconds).ok()
}

pub(crate) fn read_zoned(bytes: &[u8]) -> Option<(DateTime, Offset)> {
    let (utc, &[hours, minutes]) = bytes.split_last_chunk()?;
    let seconds = (i32::from(hours) - ZONE_HOUR_BIAS) * HOUR + read_part(minutes) * MINUTE;
    let local = read_time(utc)?.checked_add(SignedDuration::from_secs(seconds.into())).ok()?;
    Some((local, Offset::from_seconds(seconds).ok()?))
}

pub(crate) fn read_months(bytes: &[u8]) -> Option<i32> {
    let (&months, years) = bytes.split_last()?;
    read_wide(years)?.checked_mul(12)?.checked_add(read_part(months))
}

pub(crate) fn read_duration(bytes: &[u8]) -> Option<SignedDuration> {
    let (days, rest) = bytes.split_first_chunk::<4>()?;
    let (&[hours, minutes, seconds], nanoseconds) = rest.split_first_chunk()?;
    let clock = read_part(hours) * HOUR + read_part(minutes) * MINUTE + read_part(seconds);
    let seconds = i64::from(read_wide(days)?) * DAY + i64::from(clock);
    Some(SignedDuration::new(seconds, read_wide(nanoseconds)?))
}

fn read_part(byte: u8) -> i32 {
    i32::from(byte) - PART_BIAS as i32
}

fn read_wide(bytes: &[u8]) -> Option<i32> {
    Some(u32::from_be_bytes(bytes.try_into().ok()?).wrapping_sub(WIDE_BIAS).cast_signed())
}

//! Formats the values that the `tiberius` driver returns as text, without rounding.

use std::fmt::Write as _;

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use tiberius::ColumnData;
use tiberius::time::{DateTime2, Time};

const SECONDS_PER_DAY: i64 = 86_400;
/// The date 0001-01-01, in days relative to 1970-01-01.
///
/// SQL Server counts some date types from the year 1. The connector converts them to days since
/// 1970, because `jiff` cannot add a span of 9,999 years.
const YEAR_1: i64 = -719_162;
const YEAR_1900: i64 = -25_567;
const YEAR_1970: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The notation of times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Style {
    /// SQL notation, such as `2024-02-29 13:14:15.1200000+05:30`.
    Sql,
    /// ISO 8601 notation as Debezium writes it, such as `2024-02-29T13:14:15.12+05:30`.
    Iso,
}

/// Returns a value's text, or `None` if the value is NULL or out of range. The text may be stored
/// in `out`.
pub(crate) fn text<'a>(
    value: &'a ColumnData<'_>,
    style: Style,
    out: &'a mut String,
) -> Option<&'a str> {
    use ColumnData as V;
    out.clear();
    // Writing to a string cannot fail.
    let _ = match value {
        V::String(text) => return text.as_deref(),
        V::Xml(xml) => return Some(xml.as_deref()?.as_ref()),
        V::Bit(bit) => return Some(if (*bit)? { "t" } else { "f" }),
        V::U8(number) => write!(out, "{}", (*number)?),
        V::I16(number) => write!(out, "{}", (*number)?),
        V::I32(number) => write!(out, "{}", (*number)?),
        V::I64(number) => write!(out, "{}", (*number)?),
        V::F32(number) => write!(out, "{:?}", number.filter(|it| it.is_finite())?),
        V::F64(number) => write!(out, "{:?}", number.filter(|it| it.is_finite())?),
        V::Guid(guid) => write!(out, "{:X}", guid.as_ref()?.hyphenated()),
        V::Binary(bytes) => write!(out, "\\x{:x}", base16ct::HexDisplay(bytes.as_deref()?)),
        V::Numeric(number) => {
            let (value, scale) = number.map(|it| (it.value(), usize::from(it.scale())))?;
            let sign = if value < 0 { "-" } else { "" };
            let written = write!(out, "{sign}{:01$}", value.unsigned_abs(), scale + 1);
            if scale > 0 {
                out.insert(out.len() - scale, '.');
            }
            written
        }
        _ => return temporal(value, style, out).map(|()| out.as_str()),
    };
    Some(out)
}

fn temporal(value: &ColumnData<'_>, style: Style, out: &mut String) -> Option<()> {
    let (at, digits, offset) = civil(value)?;
    let has_date = !matches!(value, ColumnData::Time(_));
    let has_time = !matches!(value, ColumnData::Date(_));
    let mut push = |separator: &str, number: i64, width: u32| {
        out.push_str(separator);
        let digit = |place| char::from(b'0' + (number / 10_i64.pow(place) % 10) as u8);
        out.extend((0..width).rev().map(digit));
    };
    if has_date {
        push("", at.year().into(), 4);
        push("-", at.month().into(), 2);
        push("-", at.day().into(), 2);
    }

    if has_time {
        let separator = if style == Style::Iso { "T" } else { " " };
        push(if has_date { separator } else { "" }, at.hour().into(), 2);
        push(":", at.minute().into(), 2);
        push(":", at.second().into(), 2);
    }

    let mut digits = u32::from(digits);
    let mut fraction = i64::from(at.subsec_nanosecond()) / 10_i64.pow(9 - digits);
    while style == Style::Iso && digits > 0 && fraction % 10 == 0 {
        (fraction, digits) = (fraction / 10, digits - 1);
    }

    push(if digits > 0 { "." } else { "" }, fraction, digits);
    match (offset, style) {
        (None | Some(0), Style::Iso) => push("Z", 0, 0),
        (Some(minutes), _) => {
            push(if minutes < 0 { "-" } else { "+" }, minutes.abs() / 60, 2);
            push(":", minutes.abs() % 60, 2);
        }
        (None, Style::Sql) => {}
    }
    Some(())
}

/// Returns the local time of a temporal value, its fractional digits, and its offset in minutes.
fn civil(value: &ColumnData<'_>) -> Option<(DateTime, u8, Option<i64>)> {
    use ColumnData as V;
    let days = |days: i64| SignedDuration::from_secs(days * SECONDS_PER_DAY);
    let of_time = |time: Time| {
        let unit = 10_i64.pow(9_u32.checked_sub(time.scale().into())?);
        Some(SignedDuration::from_nanos(i64::try_from(time.increments()).ok()?.checked_mul(unit)?))
    };
    let of_both = |at: DateTime2| Some(days(at.date().days().into()) + of_time(at.time())?);
    let (epoch, since, digits, offset) = match value {
        V::Date(day) => (YEAR_1, days((*day)?.days().into()), 0, None),
        V::Time(time) => (YEAR_1, of_time((*time)?)?, (*time)?.scale(), None),
        V::DateTime2(at) => (YEAR_1, of_both((*at)?)?, (*at)?.time().scale(), None),
        // The wire has the time in UTC.
        V::DateTimeOffset(at) => {
            let (utc, minutes) = at.map(|it| (it.datetime2(), i64::from(it.offset())))?;
            let local = of_both(utc)? + SignedDuration::from_mins(minutes);
            (YEAR_1, local, utc.time().scale(), Some(minutes))
        }
        // SQL Server shows its ticks of 1/300 s as .000, .003 and .007.
        V::DateTime(at) => {
            let millis = (i64::from((*at)?.seconds_fragments()) * 10 + 1) / 3;
            (YEAR_1900, days((*at)?.days().into()) + SignedDuration::from_millis(millis), 3, None)
        }
        V::SmallDateTime(at) => {
            let minutes = SignedDuration::from_mins((*at)?.seconds_fragments().into());
            (YEAR_1900, days((*at)?.days().into()) + minutes, 0, None)
        }
        _ => return None,
    };
    Some((
        YEAR_1970.checked_add(days(epoch) + since).ok().filter(|at| at.year() > 0)?,
        digits,
        offset,
    ))
}

/// Returns the timestamp that a value on 0001-01-01 or 9999-12-31 wraps around to when it is
/// encoded as 64-bit nanoseconds since 1970. Returns `None` for other dates.
///
/// Temporal tables use these two dates for the open ends of a period.
pub(super) fn wrapped_limit(value: &ColumnData<'_>) -> Option<DateTime> {
    let (at, ..) = civil(value)?;
    let nanos = at.duration_since(YEAR_1970).as_nanos() as i64;
    let is_limit = [date(1, 1, 1), date(9999, 12, 31)].contains(&at.date());
    is_limit.then(|| YEAR_1970.saturating_add(SignedDuration::from_nanos(nanos)))
}

/// Converts a date and time value to microseconds since 1970, without any time zone adjustment.
pub(crate) fn clock_micros(value: &ColumnData<'_>) -> Option<i64> {
    i64::try_from(civil(value)?.0.duration_since(YEAR_1970).as_micros()).ok()
}

/// Returns the local time of a `datetimeoffset` in microseconds since 1970, and its UTC offset in
/// seconds.
pub(crate) fn offset_clock(value: &ColumnData<'_>) -> Option<(i64, i32)> {
    Some((clock_micros(value)?, i32::try_from(civil(value)?.2? * 60).ok()?))
}

/// Formats `micros`, a local server time in microseconds since 1970, as the text of a SQL
/// `datetime` value.
pub(crate) fn clock_text(micros: i64) -> String {
    let at = YEAR_1970.saturating_add(SignedDuration::from_micros(
        micros.max(YEAR_1900 * SECONDS_PER_DAY * 1_000_000),
    ));
    format!("{} {:.3}", at.date(), at.time())
}

pub(crate) const fn is_null(value: &ColumnData<'_>) -> bool {
    use ColumnData as V;
    matches!(
        value,
        V::U8(None)
            | V::I16(None)
            | V::I32(None)
            | V::I64(None)
            | V::F32(None)
            | V::F64(None)
            | V::Bit(None)
            | V::String(None)
            | V::Guid(None)
            | V::Binary(None)
            | V::Numeric(None)
            | V::Xml(None)
            | V::DateTime(None)
            | V::SmallDateTime(None)
            | V::Time(None)
            | V::Date(None)
            | V::DateTime2(None)
            | V::DateTimeOffset(None)
    )
}

/// Returns the memory size of a row's values, in bytes.
pub(crate) fn size(values: &[ColumnData<'_>]) -> usize {
    let on_heap = |value: &ColumnData<'_>| match value {
        ColumnData::String(Some(text)) => text.len() + 16,
        ColumnData::Binary(Some(bytes)) => bytes.len() + 16,
        _ => 0,
    };
    size_of_val(values) + values.iter().map(on_heap).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use tiberius::numeric::Numeric;
    use tiberius::time::{Date, DateTime, DateTimeOffset, SmallDateTime};

    use super::*;

    fn shown(value: &ColumnData<'_>, style: Style) -> Option<String> {
        text(value, style, &mut String::new()).map(str::to_owned)
    }

    #[test]
    fn values_at_the_limits_are_exact() {
        use ColumnData as V;
        let at = |days, ticks| DateTime2::new(Date::new(days), Time::new(ticks, 7));
        let decimal = |value, scale| V::Numeric(Some(Numeric::new_with_scale(value, scale)));
        let zoned = V::DateTimeOffset(Some(DateTimeOffset::new(at(1, 1_200_000), -330)));
        for (value, expected) in [
            (&decimal(i64::MIN.into(), 4), "-922337203685477.5808"),
            (&decimal(-5, 38), "-0.00000000000000000000000000000000000005"),
            (&decimal(0, 0), "0"),
            (&V::F32(Some(0.1)), "0.1"),
            (&V::F64(Some(1e308)), "1e308"),
            (&V::Binary(Some(vec![0, 255].into())), r"\x00ff"),
            (&V::DateTime2(Some(at(0, 0))), "0001-01-01 00:00:00.0000000"),
            (&V::DateTime2(Some(at(3_652_058, 863_999_999_999))), "9999-12-31 23:59:59.9999999"),
            (&V::DateTime(Some(DateTime::new(-53_690, 2))), "1753-01-01 00:00:00.007"),
            (&V::DateTime(Some(DateTime::new(0, 25_919_999))), "1900-01-01 23:59:59.997"),
            (&V::SmallDateTime(Some(SmallDateTime::new(65_535, 1_439))), "2079-06-06 23:59:00"),
            (&V::Time(Some(Time::new(61, 0))), "00:01:01"),
            (&zoned, "0001-01-01 18:30:00.1200000-05:30"),
        ] {
            assert_eq!(shown(value, Style::Sql).as_deref(), Some(expected));
        }

        assert_eq!(shown(&zoned, Style::Iso).unwrap(), "0001-01-01T18:30:00.12-05:30");
        assert_eq!(shown(&V::DateTime2(Some(at(0xff_ffff, u64::MAX))), Style::Sql), None);
        assert_eq!(clock_text(1_500_000), "1970-01-01 00:00:01.500");
    }
}

//! Converts values from Oracle's internal formats to the literals that LogMiner writes.

use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::schema::ColumnType;
use crate::session::DATE_MASK;
use crate::statement::Literal;
use crate::{ColumnLayout, TableStorage};

/// The characters of the bytes 0x80 to 0x9F in Windows-1252. `?` marks an unassigned byte.
const WINDOWS_1252: &str = "€?‚ƒ„…†‡ˆ‰Š‹Œ?Ž??‘’“”•–—˜™š›œ?žŸ";

/// Oracle counts the days before this year in the Julian calendar.
const FIRST_GREGORIAN_YEAR: i16 = 1583;

/// Returns `None` if the bytes are not a value of the column, or do not hold the value itself.
pub(super) fn literal(
    column: &ColumnLayout,
    bytes: &[u8],
    storage: &TableStorage,
) -> Option<Literal<'static>> {
    use ColumnType as T;

    let value = match column.column_type() {
        _ if bytes.is_empty() || column.is_extended() => None,
        // A long string may be stored as the locator of a large object.
        T::Varchar2 if column.has_pieces() && bytes.contains(&0) => None,
        T::Varchar2 | T::Char => text(bytes, &storage.charset),
        T::Nvarchar2 | T::Nchar => text(bytes, &storage.national_charset),
        T::Raw if column.length <= Some(2_000) => {
            return Some(Literal::Raw(base16ct::lower::encode_string(bytes).into()));
        }
        T::Number | T::Float => number(bytes),
        T::BinaryFloat => Some(float(&format!("{:.8E}", f32::from_be_bytes(ieee(bytes)?)))),
        T::BinaryDouble => Some(float(&format!("{:E}", f64::from_be_bytes(ieee(bytes)?)))),
        T::Date if bytes.len() == 7 => date_time(bytes).map(date),
        T::Timestamp { .. } => date_time(bytes).map(timestamp),
        T::TimestampWithTimeZone => zoned(bytes),
        T::TimestampWithLocalTimeZone => {
            shifted(date_time(bytes)?, -zone_minutes(&storage.time_zone)?).map(timestamp)
        }
        T::IntervalYearToMonth => year_to_month(bytes),
        T::IntervalDayToSecond => day_to_second(bytes),
        _ => None,
    };

    let value = value?.into();
    Some(match column.column_type() {
        T::Date => Literal::Date { value, mask: DATE_MASK.into() },
        T::Timestamp { .. } => Literal::Timestamp { value, mask: None },
        T::TimestampWithTimeZone | T::TimestampWithLocalTimeZone => {
            Literal::TimestampTz { value, mask: None }
        }
        T::IntervalYearToMonth => Literal::YearToMonth(value),
        T::IntervalDayToSecond => Literal::DayToSecond(value),
        _ => Literal::Text(value),
    })
}

fn text(bytes: &[u8], charset: &str) -> Option<String> {
    let utf8 = || String::from_utf8(bytes.to_vec()).ok();
    let windows = |byte: &u8| match byte {
        0x80..0xA0 => WINDOWS_1252.chars().nth(usize::from(byte - 0x80)).filter(|it| *it != '?'),
        _ => Some(char::from(*byte)),
    };
    let extends_ascii = ["ASCII", "ISO8859", "MSWIN", "GBK"].iter().any(|it| charset.contains(it));

    match charset {
        "AL32UTF8" | "UTF8" => utf8(),
        "AL16UTF16" => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().map(|it| u16::from_be_bytes(*it)))
                .map(Result::ok)
                .collect()
        }
        "WE8ISO8859P1" => Some(bytes.iter().copied().map(char::from).collect()),
        "WE8MSWIN1252" => bytes.iter().map(windows).collect(),
        _ if extends_ascii && bytes.is_ascii() => utf8(),
        _ => None,
    }
}

/// Reads an exponent byte and digits of base 100. A negative number has all of them complemented.
fn number(bytes: &[u8]) -> Option<String> {
    let (&head, mut pairs) = bytes.split_first()?;
    let is_negative = head < 0x80;
    // A negative number ends with the byte 102, unless it has all 20 digit pairs.
    if is_negative && (pairs.len() < 20 || pairs.ends_with(&[102])) {
        pairs = pairs.strip_suffix(&[102])?;
    }
    if pairs.is_empty() || pairs.len() > 20 {
        // Zero is the single byte 0x80.
        return (bytes == [0x80]).then(|| "0".to_owned());
    }

    // A pair is stored plus 1, or subtracted from 101 in a negative number.
    let digit_pair = |byte: &u8| {
        let pair = if is_negative { 101_u8.checked_sub(*byte)? } else { byte.checked_sub(1)? };
        (pair < 100).then(|| format!("{pair:02}"))
    };
    let digits: String = pairs.iter().map(digit_pair).collect::<Option<_>>()?;

    // The exponent minus 192 is the number of pairs before the decimal point.
    let exponent = usize::from(if is_negative { !head } else { head });
    let width = 2 * exponent.saturating_sub(192);
    let zeros = "00".repeat(192_usize.saturating_sub(exponent));
    let padded = format!("{zeros}{digits:0<width$}");
    let (whole, fraction) = padded.split_at(width);

    let sign = if is_negative { "-" } else { "" };
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{}{point}{fraction}", whole.trim_start_matches('0')))
}

/// Undoes the change that makes the bytes of floating-point numbers sort in numeric order.
fn ieee<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let mut bits: [u8; N] = bytes.try_into().ok()?;
    if bits[0] < 0x80 {
        return Some(bits.map(|byte| !byte));
    }

    bits[0] -= 0x80;
    Some(bits)
}

/// Gives an exponent its sign and three digits.
fn float(text: &str) -> String {
    let Some((digits, exponent)) = text.split_once('E') else { return text.to_owned() };

    match exponent.strip_prefix('-') {
        _ if digits.starts_with('0') => "0".to_owned(),
        Some(unsigned) => format!("{digits}E-{unsigned:0>3}"),
        None => format!("{digits}E+{exponent:0>3}"),
    }
}

/// Reads seven bytes from the century to the second, and any nanoseconds.
fn date_time(bytes: &[u8]) -> Option<DateTime> {
    let (&[century, year, month, day, hour, minute, second], rest) = bytes.split_first_chunk()?;
    let nanoseconds = if rest.is_empty() { 0 } else { i32::from_be_bytes(rest.try_into().ok()?) };
    // The century and the year are stored plus 100, and the parts of the time plus 1.
    let year = (i16::from(century) - 100) * 100 + i16::from(year) - 100;
    let [hour, minute, second] = [hour, minute, second].map(|it| it.wrapping_sub(1).cast_signed());

    DateTime::new(year, month.cast_signed(), day.cast_signed(), hour, minute, second, nanoseconds)
        .ok()
}

fn date(at: DateTime) -> String {
    let sign = if at.year() < 0 { '-' } else { ' ' };
    format!("{sign}{:04}-{}", at.year().abs(), at.strftime("%m-%d %H:%M:%S"))
}

fn timestamp(at: DateTime) -> String {
    format!("{}.{:09}", date(at), at.subsec_nanosecond())
}

/// Adds a zone's offset. Returns `None` in Julian years, whose days `DateTime` counts differently.
fn shifted(at: DateTime, minutes: i64) -> Option<DateTime> {
    if minutes != 0 && at.year() < FIRST_GREGORIAN_YEAR {
        return None;
    }
    at.checked_add(SignedDuration::from_mins(minutes)).ok()
}

/// Reads a time in UTC and its offset. A region is stored as a number that only the server knows.
fn zoned(bytes: &[u8]) -> Option<String> {
    let (utc, &[hours @ 5..=35, minutes @ 1..=119]) = bytes.split_at_checked(11)? else {
        return None;
    };
    // The offset's hours are stored plus 20, and its minutes plus 60.
    let offset = (i64::from(hours) - 20) * 60 + i64::from(minutes) - 60;
    let local = timestamp(shifted(date_time(utc)?, offset)?);

    Some(format!("{local} {}{:02}:{:02}", sign(&[offset]), offset.abs() / 60, offset.abs() % 60))
}

fn zone_minutes(zone: &str) -> Option<i64> {
    if matches!(zone, "UTC" | "GMT" | "Etc/UTC") {
        return Some(0);
    }

    let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
    let length = i64::from(hours.parse::<u8>().ok()?) * 60 + i64::from(minutes.parse::<u8>().ok()?);
    Some(if zone.starts_with('-') { -length } else { length })
}

fn year_to_month(bytes: &[u8]) -> Option<String> {
    let (years, &[months]) = bytes.split_first_chunk()? else { return None };
    let parts = [wide_part(*years), narrow_part(months)];
    let [years, months] = parts.map(i64::abs);

    (months < 12).then(|| format!("{}{years:02}-{months:02}", sign(&parts)))
}

fn day_to_second(bytes: &[u8]) -> Option<String> {
    let (days, rest) = bytes.split_first_chunk()?;
    let (clock, fraction) = rest.split_first_chunk::<3>()?;
    let [hours, minutes, seconds] = clock.map(narrow_part);
    let parts = [wide_part(*days), hours, minutes, seconds, wide_part(fraction.try_into().ok()?)];
    let [days, hours, minutes, seconds, nanoseconds] = parts.map(i64::abs);

    let is_valid = hours < 24 && minutes < 60 && seconds < 60 && nanoseconds < 1_000_000_000;
    let sign = sign(&parts);
    is_valid
        .then(|| format!("{sign}{days:02} {hours:02}:{minutes:02}:{seconds:02}.{nanoseconds:09}"))
}

/// Reads a four-byte part of an interval, which is stored plus 2^31.
fn wide_part(bytes: [u8; 4]) -> i64 {
    i64::from(u32::from_be_bytes(bytes)) - (1 << 31)
}

/// Reads a one-byte part of an interval, which is stored plus 60.
fn narrow_part(byte: u8) -> i64 {
    i64::from(byte) - 60
}

fn sign(parts: &[i64]) -> char {
    if parts.iter().any(|part| *part < 0) { '-' } else { '+' }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::{Cell, Scratch};

    use super::*;
    use crate::delivery::Form;

    fn delivered(type_name: &str, hex: &str) -> Option<String> {
        let column = ColumnLayout {
            name: "C".to_owned(),
            type_name: type_name.to_owned(),
            length: None,
            precision: None,
            scale: None,
            is_nullable: true,
        };
        let storage = TableStorage {
            charset: "WE8MSWIN1252".to_owned(),
            national_charset: "AL16UTF16".to_owned(),
            time_zone: "-05:00".to_owned(),
            ..TableStorage::default()
        };

        let literal = literal(&column, &base16ct::mixed::decode_vec(hex).unwrap(), &storage)?;
        match Form::of(&column).cell(&literal, &mut Scratch::default()).unwrap() {
            Cell::Text(text) => Some(text.to_owned()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn stored_bytes_become_the_values_of_records() {
        for (type_name, hex, expected) in [
            ("NUMBER", "80", "0"),
            ("NUMBER", "c302", "10000"),
            ("NUMBER", "c202182e", "123.45"),
            ("NUMBER", "3d644e3866", "-123.45"),
            ("NUMBER", "bf0b", "0.001"),
            ("VARCHAR2", "8027e99f", "€'éŸ"),
            ("NCHAR", "00e9d83ddea2", "é🚢"),
            ("BINARY_FLOAT", "bfc00000", "1.50000000E+000"),
            ("BINARY_DOUBLE", "401fffffffffffff", "-5E-001"),
            ("BINARY_DOUBLE", "fff0000000000000", "Infinity"),
            ("DATE", "77c00b1e101201", "1992-11-30 15:17:00"),
            ("DATE", "35580101010101", "4712-01-01 00:00:00 BC"),
            ("TIMESTAMP(6)", "787c021d0101011dcd6500", "2024-02-29 00:00:00.5"),
            (
                "TIMESTAMP(6) WITH TIME ZONE",
                "787c030101010100000000111e",
                "2024-02-29 20:30:00-03:30",
            ),
            ("TIMESTAMP(6) WITH LOCAL TIME ZONE", "787c0301010101", "2024-03-01 05:00:00+00:00"),
            ("INTERVAL YEAR(2) TO MONTH", "800000003a", "-0-02"),
            ("INTERVAL DAY(2) TO SECOND(6)", "800000023f40419dcd6500", "2 03:04:05.5"),
        ] {
            assert_eq!(delivered(type_name, hex).as_deref(), Some(expected), "{type_name} {hex}");
        }
    }

    #[test]
    fn nothing_is_guessed() {
        for (type_name, hex) in [
            ("NUMBER", "ff65"),
            ("NUMBER", "3132"),
            ("DATE", "787c021e010101"),
            ("TIMESTAMP(6) WITH TIME ZONE", "787c03010101010000000085c4"),
            ("NCHAR", "d83d"),
            ("CLOB", "0054"),
        ] {
            assert_eq!(delivered(type_name, hex), None, "{type_name} {hex}");
        }
        assert_eq!(text(b"\xe9", "EL8ISO8859P7"), None);
    }
}

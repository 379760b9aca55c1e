//! Converts numbers, dates and binary values from their binlog encoding to the text that `SELECT`
//! returns.

use std::borrow::Cow;
use std::fmt::Write as _;

use highwater_database::mysql::reader::{Malformed, Parsed, Reader, little_endian};

use super::inflate;
use super::table_map::Storage;

const INVALID: Malformed = Malformed("it is not a valid value of its type");

/// Appends `number` in decimal, padded with leading zeros to `width` digits. `width` must not
/// exceed 20.
#[inline]
fn digits(out: &mut String, number: u64, width: usize) {
    let mut buffer = itoa::Buffer::new();
    let text = buffer.format(number);
    out.push_str(&"00000000000000000000"[..width.saturating_sub(text.len())]);
    out.push_str(text);
}

#[inline]
pub(crate) fn integer(bytes: &[u8], is_unsigned: bool, out: &mut String) {
    let number = little_endian(bytes);
    // Shifting the unused high bits out and back extends the sign.
    let unused = (64 - 8 * bytes.len() as u32) % 64;
    match is_unsigned {
        true => digits(out, number, 0),
        false => {
            out.push_str(itoa::Buffer::new().format((number << unused).cast_signed() >> unused))
        }
    }
}

/// Appends the shortest text that reads back as the same number.
pub(crate) fn float(number: impl std::fmt::Debug, out: &mut String) {
    let _ = write!(out, "{number:?}");
}

/// Returns the storage size in bytes of `digits` digits of a `DECIMAL`. Nine digits take four
/// bytes.
pub(super) const fn decimal_size(digits: u8) -> u8 {
    digits / 9 * 4 + [0, 1, 1, 2, 2, 3, 3, 4, 4][(digits % 9) as usize]
}

/// Appends a `DECIMAL`. Its digits are stored in big-endian groups of nine. The leftover digits form a
/// shorter group at the start of the whole part, and one at the end of the fraction.
pub(crate) fn decimal(bytes: &[u8], precision: u8, scale: u8, out: &mut String) -> Parsed<()> {
    let whole = precision.checked_sub(scale).ok_or(INVALID)?;
    let is_negative = bytes.first().is_some_and(|first| first & 0x80 == 0);
    // The first bit is inverted, and so is every bit of a negative number.
    let mut reader = Reader(bytes);
    let mut sign_bit = 0x80;
    let mut read_group = |count: u8| {
        let size = u32::from(decimal_size(count));
        let flip = if is_negative { (1 << (8 * size)) - 1 } else { 0 };
        Ok(reader.be(size as usize)? ^ flip ^ std::mem::take(&mut sign_bit) << (8 * (size - 1)))
    };
    out.extend(is_negative.then_some('-'));
    let start = out.len();
    let nines = |count: u8| std::iter::repeat_n(9, usize::from(count / 9));
    for count in [whole % 9].into_iter().chain(nines(whole)).filter(|count| *count > 0) {
        match (read_group(count)?, out.len() == start) {
            // Leading zeros are left out.
            (0, true) => {}
            (number, is_first) => digits(out, number, if is_first { 0 } else { 9 }),
        }
    }

    out.extend((out.len() == start).then_some('0'));
    out.extend((scale > 0).then_some('.'));
    for count in nines(scale).chain([scale % 9]).filter(|count| *count > 0) {
        digits(out, read_group(count)?, count.into());
    }
    Ok(())
}

pub(super) fn date(out: &mut String, [year, month, day]: [u64; 3]) {
    digits(out, year, 4);
    for part in [month, day] {
        out.push('-');
        digits(out, part, 2);
    }
}

fn clock(out: &mut String, [hour, minute, second]: [u64; 3], micros: u64, precision: u8) {
    digits(out, hour, 2);
    for part in [minute, second] {
        out.push(':');
        digits(out, part, 2);
    }
    if precision > 0 {
        out.push('.');
        digits(out, micros / 10_u64.pow(6 - u32::from(precision)), precision.into());
    }
}

/// Appends a packed time value as text. The packed form has the hour, minute and second, followed
/// by 24 bits of microseconds.
pub(super) fn packed_time(packed: i64, precision: u8, out: &mut String) {
    out.extend((packed < 0).then_some('-'));
    let whole = packed.unsigned_abs() >> 24;
    let micros = packed.unsigned_abs() & 0xFF_FFFF;
    clock(out, [whole >> 12 & 0x3FF, whole >> 6 & 63, whole & 63], micros, precision);
}

/// Returns the year, month and day of a packed date and time.
pub(super) const fn packed_date(packed: u64) -> [u64; 3] {
    [(packed >> 46) / 13, (packed >> 46) % 13, packed >> 41 & 31]
}

pub(super) fn packed_date_time(packed: u64, precision: u8, out: &mut String) {
    date(out, packed_date(packed));
    out.push(' ');
    packed_time((packed & ((1 << 41) - 1)).cast_signed(), precision, out);
}

fn timestamp(seconds: u64, micros: u64, precision: u8, out: &mut String) -> Parsed<()> {
    if seconds == 0 && micros == 0 {
        packed_date_time(0, precision, out);
        return Ok(());
    }
    let instant = jiff::Timestamp::from_second(seconds.cast_signed()).map_err(|_| INVALID)?;
    let civil = jiff::tz::Offset::UTC.to_datetime(instant);
    let wide = |part: i8| u64::from(part.unsigned_abs());
    date(out, [civil.year().unsigned_abs().into(), wide(civil.month()), wide(civil.day())]);
    out.push(' ');
    clock(out, [civil.hour(), civil.minute(), civil.second()].map(wide), micros, precision);
    out.push_str("+00");
    Ok(())
}

/// Appends a stored date or time value as text. A `TIMESTAMP` is written in UTC with a zone suffix,
/// except that the zero timestamp has no suffix.
pub(crate) fn temporal(storage: Storage, bytes: &[u8], out: &mut String) -> Parsed<()> {
    let mut reader = Reader(bytes);
    let as_little_endian = || little_endian(bytes);
    // Each byte of a fraction holds two decimal digits.
    let micros = |fraction: u64, size: usize| fraction * 100_u64.pow(3 - size.min(3) as u32);
    let decimal_parts = |number: u64| [number / 10_000, number / 100 % 100, number % 100];
    match storage {
        Storage::Year => {
            digits(out, if as_little_endian() == 0 { 0 } else { 1900 + as_little_endian() }, 0)
        }
        // The day has the low 5 bits, the month 4, and the year the rest.
        Storage::Date => date(
            out,
            [as_little_endian() >> 9, as_little_endian() >> 5 & 15, as_little_endian() & 31],
        ),
        Storage::Time { digits } => {
            // The whole value is offset, so a negative time borrows across the fraction.
            let size = bytes.len();
            let fraction = 8 * (bytes.len().saturating_sub(3));
            let signed = reader.be(size)?.cast_signed() - (0x80_0000 << fraction);
            let whole = signed.unsigned_abs() >> fraction;
            let part = signed.unsigned_abs() & ((1 << fraction) - 1);
            packed_time(
                signed.signum() * (whole << 24 | micros(part, fraction / 8)).cast_signed(),
                digits,
                out,
            );
        }
        Storage::DateTime { digits } => {
            let whole = reader.be(5)? & 0x7F_FFFF_FFFF;
            let size = reader.0.len();
            packed_date_time(whole << 24 | micros(reader.be(size)?, size), digits, out);
        }
        Storage::Timestamp { digits } => {
            let seconds = reader.be(4)?;
            let size = reader.0.len();
            timestamp(seconds, micros(reader.be(size)?, size), digits, out)?;
        }
        Storage::OldTimestamp { digits: 0 } => timestamp(as_little_endian(), 0, 0, out)?,
        Storage::OldTime { digits: 0 } => {
            // A signed number of three bytes, in the decimal form HHMMSS.
            let signed = (as_little_endian() << 40).cast_signed() >> 40;
            out.extend((signed < 0).then_some('-'));
            clock(out, decimal_parts(signed.unsigned_abs()), 0, 0);
        }
        Storage::OldDateTime { digits: 0 } => {
            date(out, decimal_parts(as_little_endian() / 1_000_000));
            out.push(' ');
            clock(out, decimal_parts(as_little_endian() % 1_000_000), 0, 0);
        }
        _ => old_fractional(storage, reader, out)?,
    }
    Ok(())
}

/// Appends a value with fractional seconds in the format of MariaDB 5.3 to 10.1.1. Such a value is
/// a big-endian count of its smallest unit.
fn old_fractional(storage: Storage, mut reader: Reader<'_>, out: &mut String) -> Parsed<()> {
    /// 839 hours, in seconds. The old storage format adds this offset to a `TIME` value so that the
    /// stored number is never negative.
    const TIME_OFFSET: u64 = 3_020_400;
    let per_second = |digits: u8| 10_u64.pow(digits.into());
    let micros = |units: u64, digits: u8| units % per_second(digits) * per_second(6 - digits);
    let time = |seconds: u64| [seconds / 3_600, seconds / 60 % 60, seconds % 60];
    match storage {
        Storage::OldTimestamp { digits } => {
            let seconds = reader.be(4)?;
            let size = reader.0.len();
            timestamp(seconds, micros(reader.be(size)?, digits), digits, out)?;
        }
        Storage::OldTime { digits } => {
            let stored = reader.be(reader.0.len())?;
            let zero = TIME_OFFSET * per_second(digits);
            out.extend((stored < zero).then_some('-'));
            let units = stored.abs_diff(zero);
            clock(out, time(units / per_second(digits)), micros(units, digits), digits);
        }
        Storage::OldDateTime { digits } => {
            let units = reader.be(reader.0.len())?;
            let seconds = units / per_second(digits);
            // A year counts 13 months and a month 32 days, because either may be zero.
            let days = seconds / 86_400;
            date(out, [days / 32 / 13, days / 32 % 13, days % 32]);
            out.push(' ');
            clock(out, time(seconds % 86_400), micros(units, digits), digits);
        }
        _ => return Err(INVALID),
    }
    Ok(())
}

/// Appends the last `count` bits of `bytes` as the characters `0` and `1`, most significant bit
/// first.
pub(crate) fn bits(bytes: &[u8], count: u8, out: &mut String) {
    let all = bytes
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |at| char::from(b'0' + (byte >> at & 1))));
    out.extend(all.skip((8 * bytes.len()).saturating_sub(count.into())));
}

/// Appends `\x` and hexadecimal digits, padded with zero bytes to `size`.
pub(crate) fn hex(bytes: &[u8], size: usize, out: &mut String) {
    out.push_str("\\x");
    out.push_str(&base16ct::lower::encode_string(bytes));
    out.extend(std::iter::repeat_n("00", size.saturating_sub(bytes.len())));
}

pub(crate) fn vector(bytes: &[u8], out: &mut String) -> Parsed<()> {
    let (numbers, []) = bytes.as_chunks() else { return Err(INVALID) };
    out.push('[');
    for (index, number) in numbers.iter().enumerate() {
        out.extend((index > 0).then_some(','));
        float(f32::from_le_bytes(*number), out);
    }
    out.push(']');
    Ok(())
}

/// Restores the zero bytes that the log leaves off the end of a fixed-size value.
pub(crate) fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    std::array::from_fn(|index| bytes.get(index).copied().unwrap_or_default())
}

/// Decompresses the value of a MariaDB `COMPRESSED` column.
pub(crate) fn uncompressed(bytes: &[u8]) -> Parsed<Cow<'_, [u8]>> {
    match bytes {
        [] => Ok(bytes.into()),
        [0, plain @ ..] => Ok(plain.into()),
        _ => inflate(bytes).map(Cow::Owned),
    }
}

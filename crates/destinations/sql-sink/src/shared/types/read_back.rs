//! Checks that a value reads back unchanged from a target column of a different kind of type, such
//! as text written to an integer column.
//!
//! For example, an integer column would store the texts `01` and `1` as the same value.
use highwater_cdc::apply::significant;

use super::{SqlType as T, Unfit};

const CHANGED: Unfit = Unfit::Other("it would read back in another form");

/// Rejects a value that would read back differently from a column of type `target`, such as `01` in
/// an integer column.
///
/// If `is_described` is false, the source type is unknown, and the text may be a converter's
/// encoding of a number, such as `1.50`. In that case the only rejected values are numbers with
/// leading zeros, a plus sign or spaces.
pub(crate) fn reads_back(
    text: &str,
    (source, target): (T, T),
    is_described: bool,
) -> Result<(), Unfit> {
    let is_temporal =
        matches!(target, T::Date | T::Time(_) | T::Timestamp(_) | T::ZonedTimestamp(_));
    if !matches!(source, T::Text(_) | T::Other) {
        // MySQL reads 20240101 as a date.
        return if source.is_numeric() && is_temporal { Err(CHANGED) } else { Ok(()) };
    }

    let fraction_digits = || text.split_once('.').map_or(0, |(_, digits)| digits.len());
    let is_same = match target {
        // The source's own types, such as a domain, print their values as their base types do.
        _ if target.is_numeric() && (!is_described || source == T::Other) => !has_padding(text),
        _ if !is_described || source == T::Other => true,
        T::Integer(_) => is_plain_number(text) && fraction_digits() == 0,
        T::Decimal(Some((_, scale))) => {
            is_plain_number(text) && fraction_digits() == scale as usize
        }
        T::Decimal(None) => is_plain_number(text),
        T::Float32 | T::Float64 => {
            is_plain_number(text) && !(fraction_digits() > 0 && text.ends_with('0'))
        }
        T::Boolean => matches!(text, "true" | "false"),
        T::Uuid => has_pattern(text, "ffffffff-ffff-ffff-ffff-ffffffffffff"),
        // The sink would read such text as hexadecimal digits.
        T::Binary(_) => !text.starts_with("\\x"),
        T::Date => has_pattern(text, "9999-99-99"),
        T::Time(_) => has_clock(text, "99:99:99"),
        T::Timestamp(_) => has_clock(text, "9999-99-99 99:99:99"),
        T::ZonedTimestamp(_) => {
            has_clock(text.strip_suffix("+00").unwrap_or(text), "9999-99-99 99:99:99")
        }
        _ => true,
    };
    if is_same { Ok(()) } else { Err(CHANGED) }
}

/// Returns true if a number has spaces, a plus sign or a leading zero.
fn has_padding(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    text.trim() != text
        || matches!(digits, [b'+', ..] | [b'0', b'0'..=b'9' | b'x' | b'o' | b'b', ..])
}

fn is_plain_number(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_negative_zero =
        unsigned != text && significant(text).is_some_and(|(digits, _)| digits == ["", ""]);
    unsigned.splitn(2, '.').all(is_digits) && !has_padding(text) && !is_negative_zero
}

/// Matches text against a pattern in which `9` is a digit and `f` a lower-case hexadecimal digit.
fn has_pattern(text: &str, pattern: &str) -> bool {
    let fits = |(byte, wanted): (u8, u8)| match wanted {
        b'9' => byte.is_ascii_digit(),
        b'f' => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        _ => byte == wanted,
    };
    text.len() == pattern.len() && text.bytes().zip(pattern.bytes()).all(fits)
}

/// Returns true if `text` matches a time `pattern`, optionally followed by fractional seconds.
fn has_clock(text: &str, pattern: &str) -> bool {
    // A fraction must not end in zero. The stand-in "1" lets a text without one pass that check.
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "1"));
    has_pattern(whole, pattern)
        && fraction.bytes().all(|byte| byte.is_ascii_digit())
        && !fraction.ends_with('0')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_stored_only_in_the_form_that_the_column_prints() {
        let uuid = "0a000000-0000-0000-0000-000000000001";
        for (target, same, others) in [
            (T::Integer(32), "-10", &["01", "+1", " 1", "1.0", "1e1", "-0", "0x1", "1_0"][..]),
            (T::Decimal(Some((5, 2))), "0.50", &["0.5", ".50", "00.50"]),
            (T::Float64, "1.5", &["1.50", "01.5", "1."]),
            (T::Boolean, "true", &["yes", "1", "TRUE"]),
            (T::Uuid, uuid, &[&uuid.to_uppercase(), &uuid.replace('-', "")]),
            (T::Date, "2024-02-01", &["2024-2-1", "today", "20240201"]),
            (T::Timestamp(6), "2024-02-01 10:00:00.5", &["2024-02-01", "2024-02-01T10:00:00"]),
        ] {
            assert_eq!(reads_back(same, (T::Text(None), target), true), Ok(()), "{same}");
            for other in others {
                assert_eq!(
                    reads_back(other, (T::Text(None), target), true),
                    Err(CHANGED),
                    "{other}"
                );
            }
        }
    }

    #[test]
    fn a_converter_may_send_numbers_and_times_as_text() {
        let fits = |text, target| reads_back(text, (T::Text(None), target), false).is_ok();
        assert!(
            fits("1.5", T::Decimal(Some((5, 2))))
                && fits("2024-02-01T10:00:00Z", T::ZonedTimestamp(6))
        );
        assert!(!fits("01", T::Integer(32)));
    }
}

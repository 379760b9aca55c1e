//! Decides when a PostgreSQL column can keep its type after its source column has got a wider one.

use highwater_cdc::apply::significant;
use highwater_cdc::types::split_type;

use super::fit::fit_fraction;
use super::{ColumnType, Origin, SqlType as T, Text};

/// Returns true if a column of the type `current` can be changed to `wider` at any later time, with
/// the same result for all values that pass [`fits_until_widened`].
///
/// That does not hold for `real`, whose 0.1 becomes 0.10000000149, or for the padded `character(n)`.
pub(crate) fn can_postpone(current: &str, wider: &str) -> bool {
    let old = ColumnType::parse(Origin::Postgres, current).kind;
    let new = ColumnType::parse(Origin::Postgres, wider).kind;
    let keeps_values = match (old, new) {
        (T::Text(_), T::Text(_)) => is_plain_text(current) && is_plain_text(wider),
        (T::Integer(_) | T::Decimal(_), _) => true,
        (T::Time(_) | T::Timestamp(_) | T::ZonedTimestamp(_), _) => true,
        _ => false,
    };
    // The union is the narrowest type that holds the values of both, so this means "is wider".
    keeps_values && old != new && old.union(new) == Some(new)
}

fn is_plain_text(declared: &str) -> bool {
    let (name, _, _) = split_type(declared);
    matches!(&*name, "character varying" | "varchar" | "text")
}

/// Returns true if a column that still has the type `current` stores a value of type `source` exactly.
/// No setting may round such a value, because the wider type would have kept it.
pub(crate) fn fits_until_widened(text: &str, source: T, current: T) -> bool {
    match current {
        T::Text(Some(length)) => text.chars().count() <= length as usize,
        T::Integer(bits) => {
            let limit = 1_i128 << (bits.clamp(2, 64) - 1);
            text.parse::<i128>().is_ok_and(|number| (-limit..limit).contains(&number))
        }
        T::Decimal(Some((precision, scale))) => {
            // A `numeric` without a scale remembers the trailing zeros of each value.
            let printed_scale = text.split_once('.').map_or(0, |(_, digits)| digits.len());
            let keeps_form = source != T::Decimal(None) || printed_scale == scale as usize;
            text == "NaN" || keeps_form && fits_decimal(text, precision, scale)
        }
        T::Time(digits) | T::Timestamp(digits) | T::ZonedTimestamp(digits) => {
            let truncates = false;
            fit_fraction(&mut Text::new(text), digits as usize, truncates).is_ok()
        }
        _ => true,
    }
}

fn fits_decimal(text: &str, precision: u32, scale: u32) -> bool {
    // `power` is the power of ten of the last significant digit. Zero has no such digit.
    let Some(([whole, fraction], power)) = significant(text) else { return false };
    let digits = (whole.len() + fraction.len()) as i64;
    let scale = i64::from(scale);
    digits == 0 || power >= -scale && digits + power <= i64::from(precision) - scale
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_keeps_every_value_is_postponed() {
        for (current, wider, expected) in [
            ("character varying(20)", "character varying(40)", true),
            ("character varying(20)", "text", true),
            ("integer", "bigint", true),
            ("integer", "numeric(12,2)", true),
            ("numeric(10,2)", "numeric(12,4)", true),
            ("numeric(10,2)", "numeric", true),
            ("timestamp(0) without time zone", "timestamp(3)", true),
            ("character varying(20)", "varchar(20)", false),
            ("character varying(20)", "character varying(10)", false),
            ("character(5)", "character varying(10)", false),
            ("character varying(5)", "character(10)", false),
            ("character varying(5)[]", "text[]", false),
            ("numeric(10,2)", "numeric(10,4)", false),
            ("real", "double precision", false),
            ("integer", "text", false),
            ("time(0) without time zone", "time(3) with time zone", false),
            ("timestamp(0) without time zone", "timestamp with time zone", false),
        ] {
            assert_eq!(can_postpone(current, wider), expected, "{current} to {wider}");
        }
    }

    #[test]
    fn a_value_fits_only_if_it_is_stored_exactly() {
        let money = T::Decimal(Some((4, 2)));
        let wide = T::Decimal(Some((8, 4)));
        for (source, current, fitting, unfit) in [
            (T::Text(None), T::Text(Some(2)), &["", "éé"][..], &["abc", "ab "][..]),
            (T::Integer(32), T::Integer(16), &["32767", "-32768"], &["32768", "-32769"]),
            (wide, T::Integer(16), &["5"], &["5.5000"]),
            (wide, money, &["99.9900", "-0.0100", "0.0000", "NaN"], &["100.0000", "0.0010"]),
            (T::Decimal(None), money, &["1.50"], &["1.5", "1.500", "Infinity"]),
            (T::Time(6), T::Time(1), &["10:00:00", "10:00:00.500"], &["10:00:00.55"]),
        ] {
            for text in fitting {
                assert!(fits_until_widened(text, source, current), "{text}");
            }
            for text in unfit {
                assert!(!fits_until_widened(text, source, current), "{text}");
            }
        }
    }
}

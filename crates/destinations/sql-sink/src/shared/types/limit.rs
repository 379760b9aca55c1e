//! Checks values against column limits that [`SqlType`](super::SqlType) does not express, such as
//! those of `name`, `money` and `interval day`.

use highwater_cdc::apply::significant;
use highwater_cdc::types::split_type;

use super::fit::{ROUNDED, fit_fraction, scale};
use super::{Engine, Text, Unfit};

/// The units of an SQL interval, ordered from largest to smallest.
const FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];

/// A column limit that the target enforces by silently rounding or shortening a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Limit {
    Bytes(usize),
    /// The maximum number of digits after the decimal point. A negative number requires that many
    /// zeros before the point.
    Scale(i64),
    Money,
    FractionalSeconds(usize),
    /// The smallest unit that an interval column stores, as an index into [`FIELDS`]. For `interval
    /// day`, the unit is `day`.
    LastField(usize),
    /// A `YEAR` column, in which MySQL adds a century to the years 1 to 99.
    Year,
}

impl Limit {
    /// Returns the limit that a column of the type `declared` enforces silently, if it has one. For
    /// an array type, returns the limit of its elements.
    pub(crate) fn of(engine: Engine, declared: &str) -> Option<Self> {
        let (name, sizes, _) = split_type(declared.trim_end_matches("[]"));
        let first = name.split(' ').next()?;
        let last = name.rsplit(' ').next()?;
        Some(match (engine, first, &sizes[..]) {
            (Engine::Postgres, "name", []) => Self::Bytes(63),
            (Engine::Postgres, "\"char\"", []) => Self::Bytes(1),
            (Engine::Postgres, "money", []) => Self::Money,
            (Engine::Postgres, "numeric", [_, scale @ ..0])
            | (Engine::MySql, "float" | "double", [_, scale]) => Self::Scale(*scale),
            (Engine::Postgres, "time", [digits]) if name == "time with time zone" => {
                Self::FractionalSeconds(usize::try_from(*digits).ok()?)
            }
            (Engine::Postgres, "interval", _) if last != "second" => {
                Self::LastField(FIELDS.iter().position(|field| *field == last)?)
            }
            (Engine::MySql, "year", _) => Self::Year,
            _ => return None,
        })
    }

    pub(crate) fn check(self, text: &mut Text, truncates_times: bool) -> Result<(), Unfit> {
        let (fits, unfit) = match self {
            Self::Bytes(max) => (text.len() <= max, Unfit::Other("it is too long")),
            Self::Scale(max) => {
                // Zero has no significant digits. `power` is the power of ten of the last one.
                let is_exact = |(digits, power)| digits == ["", ""] || power >= -max;
                (significant(text).is_none_or(is_exact), ROUNDED)
            }
            Self::Money => (scale(&text.replace(['$', ',', '(', ')', ' '], "")) <= 2, ROUNDED),
            Self::FractionalSeconds(max) => return fit_fraction(text, max, truncates_times),
            Self::LastField(last) => (smallest_field(text) <= last, ROUNDED),
            Self::Year => {
                let is_short = text.parse().is_ok_and(|year: f64| year > 0.0 && year < 100.0);
                (!is_short, Unfit::Other("a century would be added"))
            }
        };
        if fits { Ok(()) } else { Err(unfit) }
    }
}

/// Returns the index in [`FIELDS`] of the smallest non-zero field of an interval, such as `1 day
/// 02:00:00` or `P1DT2H`. A fraction or an unknown unit counts as seconds.
fn smallest_field(interval: &str) -> usize {
    let interval = interval.to_ascii_lowercase();
    let is_number = |letter: char| letter.is_ascii_digit() || matches!(letter, '.' | ':');
    let mut smallest = 0;
    let mut rest = interval.as_str();
    let time_start = interval.find('t');
    while let Some(start) = rest.find(is_number) {
        let is_time = time_start.is_some_and(|at| at < interval.len() - rest.len() + start);
        let (number, tail) = rest[start..]
            .split_at(rest[start..].find(|it| !is_number(it)).unwrap_or(rest.len() - start));
        // The numbers are indexes into `FIELDS`. A clock time such as `02:00:00` starts with the hour.
        let unit = match tail.trim_start().as_bytes() {
            _ if number.contains(':') => 3,
            [b'y', ..] => 0,
            [b'm', b'o', ..] => 1,
            [b'm', b'i', b'n', ..] => 4,
            // In ISO 8601, `M` means months before the `T` and minutes after it.
            [b'm', ..] if interval.starts_with('p') => 1 + 3 * usize::from(is_time),
            [b'd' | b'w', ..] => 2,
            [b'h', ..] => 3,
            _ => 5,
        };
        for (field, part) in (unit..).zip(number.split(':')) {
            if part.contains(|digit| ('1'..='9').contains(&digit)) {
                smallest = smallest.max(if scale(part) > 0 { 5 } else { field });
            }
        }
        rest = tail;
    }
    smallest
}

//! The types and value formats of OSO's Oracle connector, where they differ from Debezium's.

use highwater_cdc::encode::{TimeMode, ValueModes};
use highwater_cdc::schema::LogicalType;

use super::debezium::{self, Rewrite};
use super::form::Form;
use crate::ColumnLayout;

/// A twelfth of 365.25 days, in microseconds.
const MONTH_US: f64 = 2_629_800_000_000.0;

/// Returns the type that OSO's connector gives a column, and the rewrite that its values need.
pub(crate) fn column_type(
    column: &ColumnLayout,
    modes: &ValueModes,
) -> (LogicalType, Option<Rewrite>) {
    use LogicalType as T;
    match (Form::of(column), modes.time == TimeMode::Iso) {
        (Form::Decimal, _) if column.precision.is_none() => (T::VariableDecimal, None),
        (Form::Date | Form::Timestamp, true) => (T::Text, Some(Rewrite::LocalIso)),
        (Form::ZonedTimestamp | Form::LocalTimestamp, is_iso) => {
            // 0 is the minimum number of fractional digits: a fraction is neither padded nor cut.
            (if is_iso { T::Text } else { T::TimeText("ZonedTimestamp") }, Some(Rewrite::Iso(0)))
        }
        (Form::YearToMonth | Form::DayToSecond, true) => (T::Text, Some(Rewrite::IsoInterval)),
        (Form::YearToMonth | Form::DayToSecond, false) => (T::Float64, Some(Rewrite::Micros)),
        (Form::Xml, _) => (T::Text, None),
        // `false` turns off Debezium's `legacy.decimal.handling.strategy`.
        _ => debezium::column_type(column, modes, false),
    }
}

/// The magnitude of an interval. `fraction` is the digits after the seconds' decimal point, without
/// trailing zeros. It is empty for whole seconds.
enum Interval<'a> {
    Months { years: u32, months: u32 },
    Seconds { whole: u64, fraction: &'a str },
}

impl<'a> Interval<'a> {
    /// Parses `1-11` or `2 03:04:05.6`.
    fn parse(text: &'a str) -> Option<Self> {
        let Some((days, time)) = text.split_once(' ') else {
            let (years, months) = text.split_once('-')?;
            return Some(Self::Months { years: years.parse().ok()?, months: months.parse().ok()? });
        };
        let (time, fraction) = time.split_once('.').unwrap_or((time, ""));
        let clock =
            time.split(':').try_fold(0, |sum, it| Some(sum * 60 + it.parse::<u64>().ok()?))?;
        Some(Self::Seconds {
            whole: u64::from(days.parse::<u32>().ok()?) * 86_400 + clock,
            fraction,
        })
    }
}

/// Returns an interval's length in microseconds, as a floating-point number. `sign` is `-` or
/// empty, and `unsigned` is the interval's text after it.
pub(super) fn micros(sign: &str, unsigned: &str) -> Option<String> {
    let micros = match Interval::parse(unsigned)? {
        Interval::Months { years, months } => {
            (f64::from(years) * 12.0 + f64::from(months)) * MONTH_US
        }
        // The `0` fills an empty fraction, and `e6` converts seconds to microseconds.
        Interval::Seconds { whole, fraction } => format!("{whole}.{fraction}0e6").parse().ok()?,
    };
    Some(format!("{sign}{micros:?}"))
}

/// Returns an interval as Java prints a `Period` or a `Duration`: each part has the sign, parts
/// that are zero are left out, and days count as hours.
pub(super) fn iso_interval(sign: &str, unsigned: &str) -> Option<String> {
    let part = |count: u64, unit: char| match count {
        0 => String::new(),
        _ => format!("{sign}{count}{unit}"),
    };
    Some(match Interval::parse(unsigned)? {
        Interval::Months { years: 0, months: 0 } => "P0D".to_owned(),
        Interval::Months { years, months } => {
            format!("P{}{}", part(years.into(), 'Y'), part(months.into(), 'M'))
        }
        Interval::Seconds { whole: 0, fraction: "" } => "PT0S".to_owned(),
        Interval::Seconds { whole, fraction } => {
            let seconds = match fraction {
                "" => part(whole % 60, 'S'),
                _ => format!("{sign}{}.{fraction}S", whole % 60),
            };
            format!("PT{}{}{seconds}", part(whole / 3_600, 'H'), part(whole / 60 % 60, 'M'))
        }
    })
}

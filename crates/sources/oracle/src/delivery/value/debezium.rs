//! The types and value formats of Debezium's Oracle connector.

use highwater_cdc::encode::{DecimalMode, IntervalMode, TimeMode, ValueModes};
use highwater_cdc::schema::LogicalType;

use super::form::Form;
use super::oso;
use super::temporal::BC;
use crate::ColumnLayout;
use crate::schema::ColumnType;

/// A conversion of a column value's text into the syntax that its [`LogicalType`] requires, such as
/// padding a decimal with zeros.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rewrite {
    /// Pads a decimal with zeros to exactly this many fractional digits.
    Scale(usize),
    /// Accepts a whole number only if a `double` represents it exactly. Rounding could make two
    /// different keys equal.
    ExactDouble,
    /// Formats a timestamp as ISO 8601 with at least this many fractional digits. The timestamp
    /// keeps its UTC offset.
    Iso(usize),
    /// Converts an INTERVAL YEAR TO MONTH. The field is the maximum number of years allowed.
    Months(u32),
    /// Converts an INTERVAL DAY TO SECOND, which must be a whole number of microseconds. The field
    /// is the maximum number of days allowed.
    Days(u32),
    /// Formats a timestamp as ISO 8601 without a zone.
    LocalIso,
    /// Converts an interval into a floating-point number of microseconds.
    Micros,
    /// Formats an interval as an ISO 8601 period or duration.
    IsoInterval,
    /// Converts the text of a BOOLEAN.
    Boolean,
}

/// Returns the type that Debezium gives a column, and the rewrite that its values need.
/// `has_legacy_decimals` is `legacy.decimal.handling.strategy`.
pub(crate) fn column_type(
    column: &ColumnLayout,
    modes: &ValueModes,
    has_legacy_decimals: bool,
) -> (LogicalType, Option<Rewrite>) {
    use LogicalType as T;
    let precision = column.scale.and_then(|it| it.try_into().ok()).unwrap_or(6);
    // In microseconds mode, limit an interval's years or days so that it fits into 64 bits.
    let limit = |count| if modes.interval == IntervalMode::Micros { count } else { u32::MAX };
    match (Form::of(column), column.column_type()) {
        (_, ColumnType::Number) => number(column, modes.decimal, has_legacy_decimals),
        (_, ColumnType::BinaryFloat) => (T::Float32, None),
        (Form::Date | Form::Timestamp, _) if modes.time == TimeMode::Iso => {
            (T::TimeText("IsoTimestamp"), Some(Rewrite::Iso(0)))
        }
        (_, ColumnType::Timestamp { digits }) => {
            (T::Timestamp { precision: digits.map_or(precision, usize::from) }, None)
        }
        (Form::ZonedTimestamp | Form::LocalTimestamp, _) => {
            (T::TimeText("ZonedTimestamp"), Some(Rewrite::Iso(precision)))
        }
        (Form::YearToMonth, _) => (T::Interval, Some(Rewrite::Months(limit(292_270)))),
        (Form::DayToSecond, _) => (T::Interval, Some(Rewrite::Days(limit(106_751_990)))),
        (form, _) => (form.logical_type(), None),
    }
}

fn number(
    column: &ColumnLayout,
    mode: DecimalMode,
    has_legacy_decimals: bool,
) -> (LogicalType, Option<Rewrite>) {
    use LogicalType as T;
    let Some(scale) = column.scale else { return (T::VariableDecimal, None) };
    let precision = column.precision.map_or(38, u32::cast_signed);
    if let Ok(digits @ 1..) = usize::try_from(scale) {
        return (T::Decimal { precision, scale }, Some(Rewrite::Scale(digits)));
    }

    let follows_mode = scale == 0 && mode != DecimalMode::Precise && !has_legacy_decimals;
    // The scale is zero or negative here, so this is the number of integer digits.
    match precision - scale {
        width if follows_mode || width > 18 => {
            let rewrite = (mode == DecimalMode::Double).then_some(Rewrite::ExactDouble);
            (T::Decimal { precision: width, scale: 0 }, rewrite)
        }
        ..3 => (T::Int8, None),
        3..5 => (T::Int16, None),
        5..10 => (T::Int32, None),
        _ => (T::Int64, None),
    }
}

impl Rewrite {
    /// Applies the rewrite to a value's canonical text (see [`Form`]). Returns `None` if the
    /// rewrite would change the value.
    pub(crate) fn apply(self, text: &str) -> Option<String> {
        let (sign, unsigned) = text.strip_prefix('-').map_or(("", text), |rest| ("-", rest));
        match self {
            Self::Scale(scale) => {
                let (whole, fraction) = split_at_point(text);
                (fraction.len() <= scale).then(|| format!("{whole}.{fraction:0<scale$}"))
            }
            Self::ExactDouble => {
                Some(format!("{:.0}", text.parse::<f64>().ok()?)).filter(|it| it == text)
            }
            Self::Iso(digits) => {
                let unsigned = text.strip_suffix(BC);
                let (day, time) = unsigned.unwrap_or(text).split_once(' ')?;
                let day =
                    if unsigned.is_some() { iso_day_before_christ(day)? } else { day.to_owned() };
                let (time, offset) = time.split_at(time.find(['+', '-']).unwrap_or(time.len()));
                let offset = if matches!(offset, "" | "+00:00" | "-00:00") { "Z" } else { offset };
                let (time, fraction) = split_at_point(time);
                let point = if digits == 0 && fraction.is_empty() { "" } else { "." };
                Some(format!("{day}T{time}{point}{fraction:0<digits$}{offset}"))
            }
            Self::Boolean => Some(if truth(text)? { "t" } else { "f" }.to_owned()),
            Self::LocalIso => Some(Self::Iso(0).apply(text)?.trim_end_matches('Z').to_owned()),
            Self::Micros => oso::micros(sign, unsigned),
            Self::IsoInterval => oso::iso_interval(sign, unsigned),
            Self::Months(limit) => {
                let (years, months) = unsigned.split_once('-')?;
                let fits = years.parse::<u32>().ok()? <= limit;
                fits.then(|| format!("{sign}{years} years {sign}{months} mons"))
            }
            Self::Days(limit) => {
                let (days, time) = unsigned.split_once(' ')?;
                let fits = days.parse::<u32>().ok()? <= limit && split_at_point(time).1.len() <= 6;
                fits.then(|| format!("{sign}{days} days {sign}{time}"))
            }
        }
    }
}

/// Reads the text of a BOOLEAN.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_uppercase().as_str() {
        "TRUE" | "1" => Some(true),
        "FALSE" | "0" => Some(false),
        _ => None,
    }
}

/// Converts a BC date to ISO 8601, which counts 1 BC as the year 0 and 2 BC as the year -1.
fn iso_day_before_christ(day: &str) -> Option<String> {
    let (year, rest) = day.split_once('-')?;
    let year = year.parse::<u32>().ok()?.checked_sub(1)?;
    Some(format!("{}{year:04}-{rest}", if year == 0 { "" } else { "-" }))
}

/// Splits text into the parts before and after its decimal point.
fn split_at_point(text: &str) -> (&str, &str) {
    text.split_once('.').unwrap_or((text, ""))
}

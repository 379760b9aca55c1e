//! Turns encoded values back into the text that `verify` compares. No I/O.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use highwater_cdc::encode::{BinaryMode, DecimalMode, TimeMode, ValueModes};
use highwater_cdc::rules::events::{FieldType, JsonForm};
use highwater_cdc::schema::LogicalType;
use highwater_connect_data::Decimal;
use jiff::SignedDuration;
use jiff::civil::{Date, date};
use serde::{Deserialize, Serialize};

const DAY_SECONDS: i64 = 86_400;

// The numbers that Debezium writes for PostgreSQL's `infinity` and `-infinity`.
const INFINITY_DAYS: &str = "-2147472692";
const MINUS_INFINITY_DAYS: &str = "-2147472691";
const INFINITY_MICROS: &str = "9223372036825200000";
const MINUS_INFINITY_MICROS: &str = "-9223372036832400000";
const INFINITY_MILLIS: &str = "9223372036825200";
const MINUS_INFINITY_MILLIS: &str = "-9223372036832400";

/// The representation of a column's values in a topic. Its JSON is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ValueEncoding {
    SourceText,
    /// A single bit, as `true` or `false`.
    Bit,
    /// The unscaled bytes of a decimal with this scale.
    Unscaled(usize),
    /// An object with a scale and unscaled bytes.
    VariableDecimal,
    DecimalText,
    /// A date as the number of days since 1970.
    Days,
    /// A time in units with this many fractional digits of a second.
    Time(u32),
    /// The time since 1970, in the same units.
    Timestamp(u32),
    IsoDate,
    /// A time or a timestamp in ISO 8601.
    IsoTime,
    Base64,
    Hex,
    /// A timestamp in RFC 3339, whose offset is UTC if it has one.
    Rfc3339,
    /// A representation from which the source's text cannot be recovered.
    Irreversible,
}

#[derive(Deserialize)]
struct ScaledBytes {
    scale: u16,
    value: String,
}

impl ValueEncoding {
    /// Returns the representation of a type under Debezium's `modes`. Without them, or for a type that they do
    /// not convert, a value keeps the source's text.
    pub(crate) fn of(kind: &LogicalType, modes: Option<&ValueModes>) -> Self {
        use LogicalType as T;

        let Some(modes) = modes.filter(|modes| modes.covers(kind)) else { return Self::SourceText };
        match kind {
            T::Boolean
            | T::Int8
            | T::Int16
            | T::Int32
            | T::Int64
            | T::Year
            | T::Float32
            | T::Float64
            | T::Text
            | T::Uuid
            | T::Json
            | T::Xml
            | T::Enum(_)
            | T::EnumSet(_)
            | T::NamedText(_) => Self::SourceText,
            T::Bit => Self::Bit,
            T::PreciseInteger { .. } => Self::Unscaled(0),
            T::Decimal { .. } | T::VariableDecimal | T::Money => match (modes.decimal, kind) {
                (DecimalMode::Double, _) => Self::Irreversible,
                (DecimalMode::Text, _) => Self::DecimalText,
                (_, T::Decimal { scale, .. }) => Self::Unscaled(scale.unsigned_abs() as usize),
                (_, T::Money) => Self::Unscaled(2),
                _ => Self::VariableDecimal,
            },
            T::ZonedTimestamp { .. } => Self::IsoTime,
            T::Date | T::Time { .. } | T::SignedTime { .. } | T::Timestamp { .. } => {
                Self::of_time(kind, modes.time)
            }
            T::Binary if modes.binary == BinaryMode::Hex => Self::Hex,
            T::Binary => Self::Base64,
            _ => Self::Irreversible,
        }
    }

    /// Returns the representation of a type in the format `simple`.
    pub(crate) const fn of_simple(form: &JsonForm) -> Self {
        match form.kind {
            _ if form.is_array || !form.is_reversible => Self::Irreversible,
            FieldType::Json => Self::Irreversible,
            FieldType::Binary => Self::Base64,
            FieldType::Timestamp => Self::Rfc3339,
            _ => Self::SourceText,
        }
    }

    const fn of_time(kind: &LogicalType, mode: TimeMode) -> Self {
        use LogicalType::{SignedTime, Time, Timestamp};

        let digits = match (mode, kind) {
            (TimeMode::Iso, LogicalType::Date) => return Self::IsoDate,
            (TimeMode::Iso, _) => return Self::IsoTime,
            (_, LogicalType::Date) => return Self::Days,
            // This mode keeps only milliseconds.
            (
                TimeMode::Connect,
                Time { precision: 4.. }
                | SignedTime { precision: 4.. }
                | Timestamp { precision: 4.. },
            ) => return Self::Irreversible,
            // The comparison has only six fractional digits.
            (_, Time { precision: 7.. } | Timestamp { precision: 7.. }) => {
                return Self::Irreversible;
            }
            (TimeMode::Nanos, _) => 9,
            (TimeMode::Connect, _)
            | (TimeMode::Adaptive, Time { precision: ..=3 })
            | (TimeMode::Adaptive | TimeMode::AdaptiveMicros, Timestamp { precision: ..=3 }) => 3,
            _ => 6,
        };
        if matches!(kind, Timestamp { .. }) { Self::Timestamp(digits) } else { Self::Time(digits) }
    }

    /// Returns the PostgreSQL type whose text [`Self::decode`] gives.
    pub(crate) const fn type_name(self) -> &'static str {
        match self {
            Self::SourceText | Self::Bit | Self::Rfc3339 | Self::Irreversible => "text",
            Self::Unscaled(_) | Self::VariableDecimal | Self::DecimalText => "numeric",
            Self::Days | Self::IsoDate => "date",
            Self::Time(_) | Self::Timestamp(_) | Self::IsoTime => "timestamp",
            Self::Base64 | Self::Hex => "bytea",
        }
    }

    /// Decodes a JSON string's content, or the text of another JSON value.
    pub(crate) fn decode(self, text: &str) -> Option<String> {
        Some(match (self, text) {
            (Self::Days, INFINITY_DAYS)
            | (Self::Timestamp(_), INFINITY_MICROS | INFINITY_MILLIS) => "infinity".to_owned(),
            (Self::Days, MINUS_INFINITY_DAYS)
            | (Self::Timestamp(_), MINUS_INFINITY_MICROS | MINUS_INFINITY_MILLIS) => {
                "-infinity".to_owned()
            }
            (Self::DecimalText, "NAN") => "NaN".to_owned(),
            (Self::DecimalText, "POSITIVE_INFINITY") => "Infinity".to_owned(),
            (Self::DecimalText, "NEGATIVE_INFINITY") => "-Infinity".to_owned(),
            (Self::SourceText | Self::Irreversible, _) => text.to_owned(),
            (Self::Bit, _) => u8::from(text.parse::<bool>().ok()?).to_string(),
            (Self::Unscaled(scale), _) => decimal(text, scale)?,
            (Self::VariableDecimal, _) => {
                let ScaledBytes { scale, value } = serde_json::from_str(text).ok()?;
                decimal(&value, scale.into())?
            }
            (Self::DecimalText, _) => trim_fraction(text),
            (Self::Days, _) => calendar_text(text.parse().ok()?, "")?,
            (Self::Time(digits), _) => clock_text(text.parse().ok()?, digits),
            (Self::Timestamp(digits), _) => {
                let units: i64 = text.parse().ok()?;
                let day = DAY_SECONDS * 10_i64.pow(digits);
                let clock = format!(" {}", clock_text(units.rem_euclid(day), digits));
                calendar_text(units.div_euclid(day), &clock)?
            }
            (Self::IsoDate | Self::IsoTime, _) => {
                trim_fraction(&text.trim_matches(['+', 'Z']).replace('T', " "))
            }
            (Self::Base64, _) => {
                let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text)).ok()?;
                format!("\\x{}", base16ct::lower::encode_string(&bytes))
            }
            (Self::Rfc3339, _) => text.replacen('T', " ", 1).replace('Z', "+00"),
            (Self::Hex, _) => format!("\\x{text}"),
        })
    }
}

/// Removes the trailing zeros of a fraction, and the point if no digit is left.
pub(crate) fn trim_fraction(text: &str) -> String {
    if !text.contains('.') {
        return text.to_owned();
    }
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn decimal(base64: &str, scale: usize) -> Option<String> {
    let unscaled = Decimal::from_unscaled_bytes(&STANDARD.decode(base64).ok()?, 0).to_string();
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    // At least one digit must precede the point.
    let digits = "0".repeat((scale + 1).saturating_sub(digits.len())) + digits;
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Some(trim_fraction(&format!("{sign}{whole}.{fraction}")))
}

/// Formats a number of units as `HH:MM:SS.FRACTION`. A second has 10 to the power of `digits` units.
fn clock_text(units: i64, digits: u32) -> String {
    let sign = if units < 0 { "-" } else { "" };
    let seconds = units.unsigned_abs() / 10_u64.pow(digits);
    let fraction = units.unsigned_abs() % 10_u64.pow(digits);
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
    let width = digits as usize;
    trim_fraction(&format!("{sign}{clock}.{fraction:0width$}"))
}

/// Formats a number of days since 1970 as PostgreSQL does, with `clock` between the date and the era.
fn calendar_text(days: i64, clock: &str) -> Option<String> {
    const EPOCH: Date = date(1970, 1, 1);
    // The calendar repeats after 400 years, which extends the library's range to PostgreSQL's.
    const CYCLE_DAYS: i64 = 146_097;

    let day =
        EPOCH.checked_add(SignedDuration::from_hours(24 * days.rem_euclid(CYCLE_DAYS))).ok()?;
    let year = i64::from(day.year()) + 400 * days.div_euclid(CYCLE_DAYS);
    let era = if year < 1 { " BC" } else { "" };
    let year = if year < 1 { 1 - year } else { year };
    Some(format!("{year:04}-{:02}-{:02}{clock}{era}", day.month(), day.day()))
}

#[cfg(test)]
mod tests {
    use super::ValueEncoding::*;

    #[test]
    fn values_get_the_text_of_postgresql() {
        for (encoding, encoded, text) in [
            (Unscaled(2), "A+g=", "10"),
            (Unscaled(0), "A+g=", "1000"),
            (Unscaled(3), "+w==", "-0.005"),
            (VariableDecimal, r#"{"scale":1,"value":"Dw=="}"#, "1.5"),
            (Days, "19782", "2024-02-29"),
            (Days, "-719163", "0001-12-31 BC"),
            (Days, "2932897", "10000-01-01"),
            (Time(6), "-90000050000", "-25:00:00.05"),
            (Timestamp(3), "-1", "1969-12-31 23:59:59.999"),
            (IsoTime, "2024-02-29T10:00:00.000Z", "2024-02-29 10:00:00"),
            (Base64, "AP8=", "\\x00ff"),
        ] {
            assert_eq!(encoding.decode(encoded).as_deref(), Some(text));
        }
    }
}

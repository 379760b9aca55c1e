//! Converts Connect values, with the logical types of Connect and Debezium, to column text.

use highwater_connect_data::{DecimalFormat, JsonConverter, JsonOptions};
use highwater_connector::{Decimal, Schema, Struct, Type, Value};
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};

use crate::shared::types::{ColumnType, Engine, Origin, SqlType as T, declare};

const NANOS_PER_DAY: i128 = 86_400_000_000_000;

/// The largest decimal scale that is accepted. A larger scale exceeds PostgreSQL's limits and would
/// only produce a huge string.
const MAX_SCALE: i32 = 131_072;

/// Returns a logical type's name without its package, such as `time.MicroTime` or `Decimal`.
fn logical_name(schema: Option<&Schema>) -> &str {
    let name = schema.and_then(Schema::name).map_or("", |name| name);
    let short = name.strip_prefix("io.debezium.");
    short.or_else(|| name.strip_prefix("org.apache.kafka.connect.data.")).unwrap_or_default()
}

fn parameter(schema: &Schema, name: &str) -> Option<u32> {
    schema.parameters()?.get(name)?.parse().ok()
}

/// Returns the column type of a field. Without a schema, the type is inferred from the value.
pub(super) fn column_type(schema: Option<&Schema>, value: &Value) -> ColumnType {
    let Some(schema) = schema else {
        return ColumnType::from(match value {
            Value::Null => T::Unknown,
            Value::Boolean(_) => T::Boolean,
            Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => T::Integer(64),
            Value::Float32(_) | Value::Float64(_) | Value::Decimal(_) => T::Decimal(None),
            Value::Array(_) | Value::Map(_) | Value::Struct(_) => T::Json,
            Value::Bytes(_) => T::Binary(None),
            Value::Moment(_) => T::Timestamp(3),
            Value::String(_) => T::Text(None),
        });
    };

    let postgres = |kind, name: String| ColumnType {
        kind,
        native: Some((Origin::Postgres, name)),
        is_padded: false,
    };
    let size = || parameter(schema, "connect.decimal.precision").zip(parameter(schema, "scale"));
    ColumnType::from(match (logical_name(Some(schema)), schema.kind()) {
        ("Decimal", _) => T::Decimal(size().map(|(all, scale)| (all.max(scale), scale))),
        ("data.VariableScaleDecimal", _) => T::Decimal(None),
        ("Date" | "time.Date" | "time.IsoDate", _) => T::Date,
        ("time.NanoTime", _) => T::Time(9),
        ("time.NanoTimestamp", _) => T::Timestamp(9),
        ("Time" | "time.Time" | "time.MicroTime" | "time.IsoTime", _) => T::Time(6),
        ("time.ZonedTimestamp", _) => T::ZonedTimestamp(6),
        (name, _) if name.ends_with("Timestamp") => T::Timestamp(6),
        ("time.ZonedTime", _) => return postgres(T::Other, "time with time zone".to_owned()),
        ("time.MicroDuration" | "time.Interval", _) => T::Interval(6),
        ("data.Uuid", _) => T::Uuid,
        ("data.Json", _) => return postgres(T::Json, "json".to_owned()),
        ("data.Bits", _) => bit_length(schema).map_or(T::Other, T::Bits),
        (_, Type::Array(Some(item))) if is_scalar(item) => {
            let item = declare(Engine::Postgres, &column_type(Some(item), &Value::Null), 0);
            return postgres(T::Other, item + "[]");
        }
        (_, Type::Boolean) => T::Boolean,
        (_, Type::Int8 | Type::Int16) => T::Integer(16),
        (_, Type::Int32) => T::Integer(32),
        (_, Type::Int64) => T::Integer(64),
        (_, Type::Float32) => T::Float32,
        (_, Type::Float64) => T::Float64,
        (_, Type::String) => T::Text(None),
        (_, Type::Bytes) => T::Binary(None),
        (_, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => T::Json,
    })
}

/// Returns the length of a fixed-length bit string type, or `None` for a variable-length one.
/// Debezium marks a variable-length type by reporting the maximum possible length.
fn bit_length(schema: &Schema) -> Option<u32> {
    parameter(schema, "length").filter(|length| (1..=65_535).contains(length))
}

fn is_scalar(schema: &Schema) -> bool {
    logical_name(Some(schema)) == "data.VariableScaleDecimal"
        || !matches!(schema.kind(), Type::Array(_) | Type::Map(..) | Type::Struct(_))
}

/// Returns true if `value` is the placeholder that Debezium writes for an unavailable column value,
/// in any of its encodings.
pub(super) fn is_placeholder(value: &Value, placeholder: &str) -> bool {
    let is_byte = |(item, byte): (&Value, u8)| integer(item) == Some(byte.into());
    match value {
        Value::String(text) => **text == *placeholder,
        Value::Bytes(bytes) => bytes == placeholder.as_bytes(),
        Value::Array(items) => match &items[..] {
            [only] => is_placeholder(only, placeholder),
            _ => {
                items.len() == placeholder.len()
                    && items.iter().zip(placeholder.bytes()).all(is_byte)
            }
        },
        Value::Map(entries) => {
            entries.len() == 1 && entries.values().all(|it| is_placeholder(it, placeholder))
        }
        _ => false,
    }
}

const fn integer(value: &Value) -> Option<i64> {
    Some(match *value {
        Value::Int8(number) => number as i64,
        Value::Int16(number) => number as i64,
        Value::Int32(number) => number as i64,
        Value::Int64(number) | Value::Moment(number) => number,
        _ => return None,
    })
}

/// Converts a non-null Connect value to column text. Returns `None` if the value is outside the
/// range of every column type.
pub(super) fn text(schema: Option<&Schema>, value: &Value) -> Option<String> {
    let name = logical_name(schema);
    if let Some(number) = integer(value) {
        return integer_text(name, number, matches!(value, Value::Moment(_)));
    }

    Some(match (value, schema.map(Schema::kind)) {
        (Value::Boolean(flag), _) => flag.to_string(),
        (Value::Float32(number), _) => highwater_connect_data::float_text::of_f32(*number),
        (Value::Float64(number), _) => highwater_connect_data::float_text::of_f64(*number),
        (Value::String(text), _) if name.starts_with("time.Iso") => {
            text.trim_end_matches('Z').to_owned()
        }
        (Value::String(text), _) => text.to_string(),
        (Value::Decimal(decimal), _) => plain_decimal(decimal)?,
        (Value::Bytes(bytes), _) if name == "data.Bits" => bits(bytes, schema.and_then(bit_length)),
        (Value::Bytes(bytes), _) => format!("\\x{}", base16ct::lower::encode_string(bytes)),
        (Value::Struct(parts), _) if name == "data.VariableScaleDecimal" => {
            variable_decimal(parts)?
        }
        (Value::Array(items), Some(Type::Array(Some(item)))) if is_scalar(item) => {
            let quoted = |value: &Value| match value {
                Value::Null => Some("NULL".to_owned()),
                _ => Some(format!(
                    "\"{}\"",
                    text(Some(item), value)?.replace('\\', r"\\").replace('"', "\\\"")
                )),
            };
            format!("{{{}}}", items.iter().map(quoted).collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => String::from_utf8(json(schema, value)?.into()).ok()?,
    })
}

/// Serializes a Kafka Connect value as JSON, without embedding its schema.
pub(super) fn json(schema: Option<&Schema>, value: &Value) -> Option<bytes::Bytes> {
    let options = JsonOptions {
        schemas_enable: false,
        decimal_format: DecimalFormat::Numeric,
        replace_null_with_default: false,
        ..JsonOptions::default()
    };
    JsonConverter::new(options).ok()?.from_connect(schema, value).ok()?
}

/// Converts an integer to column text according to its logical type `name`.
fn integer_text(name: &str, number: i64, is_moment: bool) -> Option<String> {
    let nanos = |unit: i128| i128::from(number) * unit;
    match (name, number) {
        // Debezium's placeholders for PostgreSQL's infinities.
        ("time.Date", -2_147_472_692)
        | ("time.MicroTimestamp" | "time.Timestamp", 9_223_372_036_825_200_000) => {
            Some("infinity".to_owned())
        }
        ("time.Date", -2_147_472_691)
        | ("time.MicroTimestamp" | "time.Timestamp", -9_223_372_036_832_400_000) => {
            Some("-infinity".to_owned())
        }
        ("Date", _) => timestamp(nanos(1_000_000), false),
        ("time.Date", _) => timestamp(nanos(NANOS_PER_DAY), false),
        ("Time" | "time.Time", _) => Some(clock_text(nanos(1_000_000))),
        ("time.MicroTime" | "time.MicroDuration", _) => Some(clock_text(nanos(1_000))),
        ("time.NanoTime", _) => Some(clock_text(nanos(1))),
        ("time.MicroTimestamp", _) => timestamp(nanos(1_000), true),
        ("time.NanoTimestamp", _) => timestamp(nanos(1), true),
        _ if is_moment || name == "time.Timestamp" => timestamp(nanos(1_000_000), true),
        _ => Some(number.to_string()),
    }
}

/// Formats a time of day or a duration as `HH:MM:SS`, with a fraction only if it is not zero.
fn clock_text(nanos: i128) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let nanos = nanos.unsigned_abs();
    let seconds = nanos / 1_000_000_000;
    let fraction = nanos % 1_000_000_000;
    let fraction = format!(".{fraction:09}");
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{sign}{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

fn timestamp(nanos: i128, has_time: bool) -> Option<String> {
    let days =
        SignedDuration::try_from_hours(i64::try_from(nanos.div_euclid(NANOS_PER_DAY) * 24).ok()?)?;
    let day = DateTime::from(date(1970, 1, 1)).checked_add(days).ok()?;
    let (year, era) = if day.year() > 0 { (day.year(), "") } else { (1 - day.year(), " BC") };
    let time = if has_time {
        format!(" {}", clock_text(nanos.rem_euclid(NANOS_PER_DAY)))
    } else {
        String::new()
    };
    Some(format!("{year:04}-{:02}-{:02}{time}{era}", day.month(), day.day()))
}

/// Formats a decimal in plain notation. MySQL would read a number with an exponent as floating
/// point.
fn plain_decimal(decimal: &Decimal) -> Option<String> {
    let scale = Some(decimal.scale).filter(|scale| (-MAX_SCALE..=MAX_SCALE).contains(scale))?;
    let text = decimal.unscaled.to_string();
    let places = scale.unsigned_abs() as usize;
    if scale <= 0 {
        return Some(text + &"0".repeat(places));
    }
    let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
    // Pad with zeros, so that there is a digit before the point.
    let digits = "0".repeat((places + 1).saturating_sub(digits.len())) + digits;
    let (whole, fraction) = digits.split_at(digits.len() - places);
    Some(format!("{sign}{whole}.{fraction}"))
}

fn variable_decimal(parts: &Struct) -> Option<String> {
    match (parts.get("value")?, parts.get("scale")?) {
        (Value::Bytes(bytes), Value::Int32(scale)) => {
            plain_decimal(&Decimal::from_unscaled_bytes(bytes, *scale))
        }
        _ => None,
    }
}

/// Formats Debezium's bytes as a bit string. Debezium writes the lowest byte first, and may omit
/// leading zeros.
fn bits(bytes: &[u8], length: Option<u32>) -> String {
    let all: String = bytes.iter().rev().map(|byte| format!("{byte:08b}")).collect();
    format!("{:0>1$}", all.trim_start_matches('0'), length.unwrap_or(1) as usize)
}

#[cfg(test)]
mod tests {
    use highwater_connector::Logical;

    use super::*;

    fn named(kind: Type, name: &str) -> Schema {
        Schema::new(kind).named(Some(format!("io.debezium.{name}").into()))
    }

    #[test]
    fn logical_types_become_their_sql_text() {
        let texts = Schema::new(Type::Array(Some(Type::String.into())));
        for (schema, value, expected) in [
            (named(Type::Int32, "time.Date"), Value::Int32(-719_163), "0001-12-31 BC"),
            (
                named(Type::Int64, "time.MicroTimestamp"),
                Value::Int64(-1),
                "1969-12-31 23:59:59.999999",
            ),
            (named(Type::Int64, "time.MicroTime"), Value::Int64(-90_000_500_000), "-25:00:00.5"),
            (
                named(Type::Bytes, "data.Bits").parameter("length", "10"),
                Value::Bytes(vec![5, 1].into()),
                "0100000101",
            ),
            (Logical::decimal(9), Decimal::from_unscaled_bytes(&[0xFF], 9).into(), "-0.000000001"),
            (texts, Value::array(vec![Value::text("a\"\\"), Value::Null]), r#"{"a\"\\",NULL}"#),
        ] {
            assert_eq!(text(Some(&schema), &value).as_deref(), Some(expected));
        }

        assert_eq!(
            text(Some(&named(Type::Int64, "time.Timestamp")), &Value::Int64(i64::MAX)),
            None
        );
    }
}

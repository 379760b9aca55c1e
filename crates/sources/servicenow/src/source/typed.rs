//! The types of `snow.source.typed.fields`, and the parsing of the instance's strings into those
//! types.

use base64::prelude::*;
use highwater_connector::{Decimal, Logical, Schema, Type, Value};

use crate::clock::Second;

/// Returns the schema for a type name, or `None` for an unknown name.
pub(crate) fn schema(name: &str) -> Option<Schema> {
    let schema = match name {
        "string" => Type::String.into(),
        "int8" => Type::Int8.into(),
        "int16" => Type::Int16.into(),
        "int32" => Type::Int32.into(),
        "int64" => Type::Int64.into(),
        "float32" => Type::Float32.into(),
        "float64" => Type::Float64.into(),
        "boolean" => Type::Boolean.into(),
        "bytes" => Type::Bytes.into(),
        "timestamp" => Logical::Timestamp.schema(),
        "date" => Logical::Date.schema(),
        "time" => Logical::Time.schema(),
        "decimal" => Logical::decimal(2),
        _ => Logical::decimal(
            name.strip_prefix("decimal(")?.strip_suffix(')')?.parse::<u8>().ok()?.into(),
        ),
    };
    Some(schema.optional(true))
}

/// Parses a cell as a value of `schema`, or returns `None` if it is invalid. The instance writes
/// null as an empty string.
pub(crate) fn value(schema: &Schema, text: &str) -> Option<Value> {
    let whole = || number(text)?.to_i64();
    let moment = |text: &str| Second::parse(text).map(|second| Value::Moment(second.millis()));
    match (Logical::of(schema), schema.kind()) {
        (_, Type::String) => Some(Value::text(text)),
        _ if text.is_empty() => Some(Value::Null),
        (Some(Logical::Timestamp), _) => moment(text),
        (Some(Logical::Date), _) => moment(&format!("{text} 00:00:00")),
        (Some(Logical::Time), _) => {
            moment(&format!("1970-01-01 {}", text.trim_start_matches("1970-01-01 ")))
        }
        (Some(Logical::Decimal), _) => {
            Some(number(text)?.rescaled(schema.parameters()?.get("scale")?.parse().ok()?)?.into())
        }
        (_, Type::Int8) => whole()?.try_into().ok().map(Value::Int8),
        (_, Type::Int16) => whole()?.try_into().ok().map(Value::Int16),
        (_, Type::Int32) => whole()?.try_into().ok().map(Value::Int32),
        (_, Type::Int64) => whole().map(Value::Int64),
        (_, Type::Float32) => {
            Some(number(text)?.to_f32()).filter(|it| it.is_finite()).map(Value::Float32)
        }
        (_, Type::Float64) => {
            Some(number(text)?.to_f64()).filter(|it| it.is_finite()).map(Value::Float64)
        }
        (_, Type::Boolean) => match text.to_lowercase().as_str() {
            "true" | "1" | "yes" => Some(Value::Boolean(true)),
            "false" | "0" | "no" => Some(Value::Boolean(false)),
            _ => None,
        },
        _ => BASE64_STANDARD.decode(text).ok().map(|bytes| Value::Bytes(bytes.into())),
    }
}

/// Parses a decimal number that may use commas as thousands separators, such as `1,234.5`. Rejects
/// a decimal comma, as in `1,5`, which would otherwise be read as 15.
fn number(text: &str) -> Option<Decimal> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_grouped =
        whole.split(',').skip(1).all(|group| group.len() == 3) && !fraction.contains(',');
    text.replace(',', "").parse().ok().filter(|_| is_grouped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_parsed_as_its_type_or_rejected() {
        let cases = [
            ("int8", "12.0", Some(Value::Int8(12))),
            ("int8", "128", None),
            ("int32", "12.5", None),
            ("int64", "", Some(Value::Null)),
            ("string", "", Some(Value::text(""))),
            ("boolean", "Yes", Some(Value::Boolean(true))),
            ("decimal", "1,234.565", "1234.57".parse::<Decimal>().ok().map(Value::from)),
            ("decimal(1)", "12,5", None),
            ("float32", "1e99", None),
            ("date", "1970-01-02", Some(Value::Moment(86_400_000))),
            ("time", "1970-01-01 00:02:17", Some(Value::Moment(137_000))),
            ("timestamp", "1970-01-01T00:00:01", None),
            ("bytes", "aGk=", Some(Value::Bytes("hi".into()))),
        ];
        for (name, text, expected) in cases {
            assert_eq!(value(&schema(name).unwrap(), text), expected, "{text} as {name}");
        }
    }
}

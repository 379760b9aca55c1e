//! Default values in Avro schemas. They are JSON, with bytes written as a string of one character
//! per byte.

use serde_json::{Value as Json, json};

use crate::error::DataError;
use crate::logical::Logical;
use crate::schema::{Schema, Type};
use crate::value::{Map, Struct, Value};

/// Converts a JSON default into a value of `schema`.
pub(super) fn from_json(schema: &Schema, json: &Json) -> Result<Value, DataError> {
    if json.is_null() {
        return Ok(Value::Null);
    }
    let plain = plain(schema, json).ok_or_else(|| {
        DataError::unfit(format!("the default value is not a valid {}", schema.kind().name()))
    })?;
    match Logical::of(schema) {
        Some(logical) => logical.from_plain(schema, &plain),
        None => Ok(plain),
    }
}

/// Converts JSON to the schema's base type, ignoring a logical type. Returns `None` on a mismatch.
fn plain(schema: &Schema, json: &Json) -> Option<Value> {
    let integer = || json.as_i64();
    Some(match schema.kind() {
        Type::Int8 => Value::Int8(integer()?.try_into().ok()?),
        Type::Int16 => Value::Int16(integer()?.try_into().ok()?),
        Type::Int32 => Value::Int32(integer()?.try_into().ok()?),
        Type::Int64 => Value::Int64(integer()?),
        #[expect(clippy::cast_possible_truncation, reason = "a float's default is a float")]
        Type::Float32 => Value::Float32(json.as_f64()? as f32),
        Type::Float64 => Value::Float64(json.as_f64()?),
        Type::Boolean => Value::Boolean(json.as_bool()?),
        Type::String => Value::text(json.as_str()?),
        Type::Bytes => {
            let byte = |letter: char| u8::try_from(u32::from(letter)).ok();
            Value::Bytes(json.as_str()?.chars().map(byte).collect::<Option<Vec<u8>>>()?.into())
        }
        Type::Array(items) => {
            let items = items.as_ref()?;
            let item = |json| from_json(items, json).ok();
            Value::array(json.as_array()?.iter().map(item).collect::<Option<_>>()?)
        }
        Type::Map(_, values) => {
            let values = values.as_ref()?;
            let entry = |(key, json): (&String, _)| {
                Some((Value::text(key.as_str()), from_json(values, json).ok()?))
            };
            Value::Map(json.as_object()?.iter().map(entry).collect::<Option<Map>>()?.into())
        }
        Type::Struct(fields) => {
            let members = json.as_object()?;
            let mut row = Struct::new(schema)?;
            for field in fields.iter() {
                let json = members.get(&*field.name).unwrap_or(&Json::Null);
                row.put(&field.name, from_json(&field.schema, json).ok()?).ok()?;
            }
            row.into()
        }
    })
}

/// Converts a default value into JSON.
pub(super) fn to_json(schema: &Schema, value: &Value) -> Result<Json, DataError> {
    if value.is_null() {
        return Ok(Json::Null);
    }

    let value = match Logical::of(schema) {
        Some(logical) => &logical.to_plain(schema, value)?,
        None => value,
    };
    Ok(match (schema.kind(), value) {
        (_, Value::Boolean(value)) => json!(value),
        (_, Value::Int8(value)) => json!(value),
        (_, Value::Int16(value)) => json!(value),
        (_, Value::Int32(value)) => json!(value),
        (_, Value::Int64(value)) => json!(value),
        (_, Value::Float32(value)) => json!(value),
        (_, Value::Float64(value)) => json!(value),
        (_, Value::String(value)) => json!(&**value),
        (_, Value::Bytes(bytes)) => {
            bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
        }
        (Type::Array(Some(items)), Value::Array(values)) => {
            values.iter().map(|value| to_json(items, value)).collect::<Result<Vec<_>, _>>()?.into()
        }
        (Type::Map(_, Some(values)), Value::Map(entries)) => {
            let entry = |(key, value): (&Value, &Value)| match key {
                Value::String(key) => Ok((key.to_string(), to_json(values, value)?)),
                _ => Err(DataError::unfit("a default map has keys that are not strings")),
            };
            Json::Object(entries.iter().map(entry).collect::<Result<_, _>>()?)
        }
        (Type::Struct(_), Value::Struct(row)) => {
            let member = |(field, value): (&crate::Field, &Value)| {
                Ok((field.name.to_string(), to_json(&field.schema, value)?))
            };
            Json::Object(row.entries().map(member).collect::<Result<_, DataError>>()?)
        }
        (kind, value) => {
            let found = value.kind_name();
            let wanted = kind.name();
            return Err(DataError::unfit(format!(
                "invalid default value: expected {wanted}, found {found}"
            )));
        }
    })
}

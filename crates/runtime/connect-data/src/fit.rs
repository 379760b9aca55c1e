//! Validates values against their schemas.

use crate::error::DataError;
use crate::logical::Logical;
use crate::schema::{Schema, Type};
use crate::value::Value;

/// Checks that a value conforms to a schema.
///
/// # Errors
/// Describes the first mismatch.
pub fn check(schema: &Schema, value: &Value) -> Result<(), DataError> {
    if value.is_null() {
        return if schema.is_optional() || !schema.default_value().is_null() {
            Ok(())
        } else {
            Err(DataError::unfit("a required value is null"))
        };
    }
    if !matches_type(schema, value) {
        let wanted = schema.name().map_or(schema.kind().name(), AsRef::as_ref);
        return Err(DataError::unfit(format!("expected {wanted}, found {}", value.kind_name())));
    }
    check_parts(schema, value)
}

fn matches_type(schema: &Schema, value: &Value) -> bool {
    match Logical::of(schema) {
        Some(Logical::Decimal) => return matches!(value, Value::Decimal(_)),
        Some(_) => return matches!(value, Value::Moment(_)),
        None => {}
    }
    of_kind(schema.kind(), value)
}

/// Returns true if a value has this physical type, ignoring any logical type.
pub(crate) const fn of_kind(kind: &Type, value: &Value) -> bool {
    matches!(
        (kind, value),
        (Type::Int8, Value::Int8(_))
            | (Type::Int16, Value::Int16(_))
            | (Type::Int32, Value::Int32(_))
            | (Type::Int64, Value::Int64(_))
            | (Type::Float32, Value::Float32(_))
            | (Type::Float64, Value::Float64(_))
            | (Type::Boolean, Value::Boolean(_))
            | (Type::String, Value::String(_))
            | (Type::Bytes, Value::Bytes(_))
            | (Type::Array(_), Value::Array(_))
            | (Type::Map(..), Value::Map(_))
            | (Type::Struct(_), Value::Struct(_))
    )
}

fn check_parts(schema: &Schema, value: &Value) -> Result<(), DataError> {
    match (schema.kind(), value) {
        (Type::Struct(_), Value::Struct(row)) if !row.schema().same_struct(schema) => {
            Err(DataError::unfit("the struct does not match the expected schema"))
        }
        (Type::Array(Some(item)), Value::Array(items)) => {
            items.iter().try_for_each(|value| check(item, value))
        }
        (Type::Map(key, value_schema), Value::Map(entries)) => {
            entries.iter().try_for_each(|(name, value)| {
                key.as_ref().map_or(Ok(()), |key| check(key, name))?;
                value_schema.as_ref().map_or(Ok(()), |value_schema| check(value_schema, value))
            })
        }
        _ => Ok(()),
    }
}

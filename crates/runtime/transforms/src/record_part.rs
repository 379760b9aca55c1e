//! The part of a record that a transform operates on.

use highwater_connect_data::{DataError, Field, Map, Schema, SchemaAndValue, Struct, Value};

use crate::record::Record;

/// The key or the value of a record, selected by the `$Key` or `$Value` suffix of a transform's
/// class.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordPart {
    /// The record's key.
    Key,
    /// The record's value.
    Value,
}

impl RecordPart {
    /// Returns this part of the record.
    pub(crate) const fn of(self, record: &Record) -> &SchemaAndValue {
        match self {
            Self::Key => &record.key,
            Self::Value => &record.value,
        }
    }

    /// Replaces this part of the record.
    #[must_use]
    pub(crate) fn put(self, mut record: Record, new: SchemaAndValue) -> Record {
        match self {
            Self::Key => record.key = new,
            Self::Value => record.value = new,
        }
        record
    }
}

/// Returns the map in a schemaless value, and fails for any other type.
pub(crate) fn map_of(value: &Value) -> Result<&Map, DataError> {
    match value {
        Value::Map(map) => Ok(map),
        _ => Err(DataError::unfit(format!(
            "expected a map for a value without a schema, found {}",
            value.kind_name()
        ))),
    }
}

/// Returns the struct in a value with a schema, and fails for any other type.
pub(crate) fn struct_of(value: &Value) -> Result<&Struct, DataError> {
    match value {
        Value::Struct(row) => Ok(row),
        _ => Err(DataError::unfit(format!(
            "expected a struct for a value with a schema, found {}",
            value.kind_name()
        ))),
    }
}

/// Creates an empty struct of a schema.
pub(crate) fn new_struct(schema: &Schema) -> Result<Struct, DataError> {
    Struct::new(schema).ok_or_else(|| DataError::unfit("the schema is not a struct schema"))
}

/// Returns `value`, or the field's default if `value` is null and `replace_null` is set.
pub(crate) fn value_or_default(field: &Field, value: &Value, replace_null: bool) -> Value {
    if value.is_null() && replace_null {
        field.schema.default_value().clone()
    } else {
        value.clone()
    }
}

/// Returns a field name as a map key.
pub(crate) fn name(name: &str) -> Value {
    Value::text(name)
}

//! Reading change events. As in Connect's `Struct`, the typed getters ignore schema defaults.

use std::sync::Arc;

use highwater_connect_data::{DataError, Schema, SchemaAndValue, Struct, Value};

use crate::record::Record;

pub(super) const BEFORE: &str = "before";
pub(super) const AFTER: &str = "after";
pub(super) const SOURCE: &str = "source";
pub(super) const OP: &str = "op";

/// Returns the envelope of a change event. Tombstones, heartbeats, transaction metadata and logical
/// messages have none.
pub(super) fn envelope(record: &Record) -> Option<Arc<Struct>> {
    let name = record.value.schema.as_ref()?.name()?;
    match &record.value.value {
        Value::Struct(envelope) if name.ends_with(".Envelope") => Some(Arc::clone(envelope)),
        _ => None,
    }
}

/// Returns a field's schema and its value, which stays null even if the schema has a default.
pub(super) fn find<'a>(row: &'a Struct, name: &str) -> Option<(&'a Schema, &'a Value)> {
    let fields = row.schema().fields()?;
    let index = fields.place(name)?;
    Some((&fields.iter().nth(index)?.schema, row.at(index)))
}

/// Returns the schema and value of a field that must exist. Null stays null.
pub(super) fn stored<'a>(
    row: &'a Struct,
    name: &str,
) -> Result<(&'a Schema, &'a Value), DataError> {
    find(row, name).ok_or_else(|| DataError::unfit(format!("field {name:?} does not exist")))
}

/// Returns the schema and value of a field that must exist. A null value is replaced with the
/// schema's default.
pub(super) fn field<'a>(row: &'a Struct, name: &str) -> Result<(&'a Schema, &'a Value), DataError> {
    let (schema, value) = stored(row, name)?;
    Ok((schema, if value.is_null() { schema.default_value() } else { value }))
}

/// Returns a copy of a field's schema and value, for use as a record key, value or header.
pub(super) fn copy(row: &Struct, name: &str) -> Result<SchemaAndValue, DataError> {
    field(row, name).map(|(schema, value)| SchemaAndValue::of(schema.clone(), value.clone()))
}

/// Describes a field that has the wrong type.
pub(super) fn mistyped(name: &str, wanted: &str, found: &Value) -> DataError {
    DataError::unfit(format!("field {name:?} must be {wanted}, but is {}", found.kind_name()))
}

/// Returns a string field; `None` if it is null.
pub(super) fn text<'a>(row: &'a Struct, name: &str) -> Result<Option<&'a str>, DataError> {
    match stored(row, name)?.1 {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text)),
        other => Err(mistyped(name, "a string", other)),
    }
}

/// Returns a struct field; `None` if it is null.
pub(super) fn child<'a>(row: &'a Struct, name: &str) -> Result<Option<&'a Struct>, DataError> {
    match stored(row, name)?.1 {
        Value::Null => Ok(None),
        Value::Struct(child) => Ok(Some(child)),
        other => Err(mistyped(name, "a struct", other)),
    }
}

/// Returns a string field of the `source` block, if it exists.
pub(super) fn source_text<'a>(envelope: &'a Struct, name: &str) -> Option<&'a str> {
    text(child(envelope, SOURCE).ok()??, name).ok()?
}

//! The schemas of members for which no Rust type derives the right one.

use highwater_api::schema::or_null;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// Returns the schema of a string with one of these values.
pub(super) fn one_of(values: &[&str]) -> Schema {
    json_schema!({ "type": "string", "enum": values })
}

/// Returns the schema of a `T` or null. An `Option` instead means a member that may be absent.
pub(super) fn nullable<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    or_null(T::json_schema(generator))
}

/// Returns the schema of a value that is read as its text.
pub(super) fn scalar(_: &mut SchemaGenerator) -> Schema {
    or_null(json_schema!({ "type": ["string", "number", "boolean"] }))
}

/// Returns the schema of a flat object.
pub(super) fn scalars_by_key(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "additionalProperties": scalar(generator) })
}

//! The schemas of members for which no Rust type derives the right one.

use schemars::schema::{InstanceType, Schema, SchemaObject, SingleOrVec};
use schemars::{JsonSchema, SchemaGenerator};

/// Returns the schema of a string with one of these values.
pub(super) fn one_of(values: &[&str]) -> Schema {
    Schema::Object(SchemaObject {
        instance_type: Some(InstanceType::String.into()),
        enum_values: Some(values.iter().map(|value| (*value).into()).collect()),
        ..SchemaObject::default()
    })
}

/// Returns the schema of a `T` or null. An `Option` instead means a member that may be absent.
pub(super) fn nullable<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = T::json_schema(generator).into_object();
    if let Some(SingleOrVec::Single(kind)) = &schema.instance_type {
        schema.instance_type = Some(vec![**kind, InstanceType::Null].into());
    }
    Schema::Object(schema)
}

/// Returns the schema of a value that is read as its text.
pub(super) fn scalar(_: &mut SchemaGenerator) -> Schema {
    let kinds =
        vec![InstanceType::String, InstanceType::Number, InstanceType::Boolean, InstanceType::Null];
    Schema::Object(SchemaObject { instance_type: Some(kinds.into()), ..SchemaObject::default() })
}

/// Returns the schema of a flat object.
pub(super) fn scalars_by_key(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = SchemaObject {
        instance_type: Some(InstanceType::Object.into()),
        ..SchemaObject::default()
    };
    schema.object().additional_properties = Some(Box::new(scalar(generator)));
    Schema::Object(schema)
}

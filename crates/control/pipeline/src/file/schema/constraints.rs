//! The constraints for which `schemars` has no attribute.

use std::borrow::Cow;
use std::marker::PhantomData;

use highwater_api::schema::or_null;
use schemars::{JsonSchema, Schema, SchemaGenerator};

/// A mapping with at most `LIMIT` entries.
pub(super) struct AtMost<const LIMIT: usize, T>(PhantomData<T>);

impl<const LIMIT: usize, T: JsonSchema> JsonSchema for AtMost<LIMIT, T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("AtMost_{LIMIT}_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = generator.subschema_for::<T>();
        schema.insert("maxProperties".to_owned(), LIMIT.into());
        schema
    }
}

/// A mapping with at least one entry.
pub(super) struct NonEmpty<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for NonEmpty<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("NonEmpty_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = generator.subschema_for::<T>();
        schema.insert("minProperties".to_owned(), 1.into());
        schema
    }
}

/// A `T`, or a key without a value.
pub(super) struct Nullable<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for Nullable<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Nullable_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        or_null(generator.subschema_for::<T>())
    }
}

/// Removes a format such as `uint32`, which a strict validator rejects as unknown.
pub(super) fn remove_format(schema: &mut Schema) {
    schema.remove("format");
}

/// Joins the lines of a doc comment, because editors wrap a description themselves.
pub(super) fn unwrap_description(schema: &mut Schema) {
    if let Some(serde_json::Value::String(description)) = schema.get_mut("description") {
        *description = description.replace('\n', " ");
    }
}

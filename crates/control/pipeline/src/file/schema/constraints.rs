//! The constraints for which `schemars` has no attribute.

use std::marker::PhantomData;

use schemars::schema::{InstanceType, Schema, SchemaObject, SingleOrVec};
use schemars::visit::{Visitor, visit_schema_object};
use schemars::{JsonSchema, SchemaGenerator};

/// A mapping with at most `LIMIT` entries.
pub(super) struct AtMost<const LIMIT: usize, T>(PhantomData<T>);

impl<const LIMIT: usize, T: JsonSchema> JsonSchema for AtMost<LIMIT, T> {
    fn is_referenceable() -> bool {
        false
    }

    fn schema_name() -> String {
        format!("AtMost_{LIMIT}_{}", T::schema_name())
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = generator.subschema_for::<T>().into_object();
        schema.object().max_properties = Some(LIMIT.try_into().unwrap());
        Schema::Object(schema)
    }
}

/// A mapping with at least one entry.
pub(super) struct NonEmpty<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for NonEmpty<T> {
    fn is_referenceable() -> bool {
        false
    }

    fn schema_name() -> String {
        format!("NonEmpty_{}", T::schema_name())
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = generator.subschema_for::<T>().into_object();
        schema.object().min_properties = Some(1);
        Schema::Object(schema)
    }
}

/// A `T`, or a key without a value.
pub(super) struct Nullable<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for Nullable<T> {
    fn is_referenceable() -> bool {
        false
    }

    fn schema_name() -> String {
        format!("Nullable_{}", T::schema_name())
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = generator.subschema_for::<T>().into_object();
        let Some(SingleOrVec::Single(kind)) = schema.instance_type.take() else {
            panic!("{} must have one type", T::schema_name())
        };
        schema.instance_type = Some(vec![*kind, InstanceType::Null].into());
        Schema::Object(schema)
    }
}

/// Removes formats such as `uint32`, which a strict validator rejects as unknown.
#[derive(Clone, Debug)]
pub(super) struct WithoutFormats;

impl Visitor for WithoutFormats {
    fn visit_schema_object(&mut self, schema: &mut SchemaObject) {
        schema.format = None;
        visit_schema_object(self, schema);
    }
}

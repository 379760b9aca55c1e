//! Fits a schema to the latest one of its subject, so that a registry finds them compatible. No
//! I/O.
//!
//! `wanted` is the schema that the writer would register, and `latest` the newest one in the
//! registry, which another tool may have written. The result has the fields of `wanted` in their
//! order, and accepts all its values. It takes the defaults and the optionality of `latest` where
//! it can.

use crate::schema::{Field, Fields, Schema, Type};

/// Returns the schema for the values of `wanted` that differs least from `latest`. It equals
/// `latest` if that can hold them.
pub(crate) fn continued(wanted: &Schema, latest: &Schema) -> Schema {
    let is_optional = wanted.is_optional() || latest.is_optional();
    let kind = match (wanted.kind(), latest.kind()) {
        // Another name is another record or logical type, so its parts are unrelated.
        (kind, _) if wanted.name() != latest.name() => kind.clone(),
        (Type::Struct(fields), Type::Struct(earlier)) => {
            Type::Struct(continued_fields(fields, earlier))
        }
        (Type::Array(Some(items)), Type::Array(Some(earlier))) => {
            Type::Array(Some(continued(items, earlier)))
        }
        (kind, _) => kind.clone(),
    };
    if kind == *latest.kind() && has_same_meaning(wanted, latest) {
        return latest.clone().optional(is_optional);
    }

    // The type has changed, so the default of `latest` does not fit. The field still needs one,
    // because older versions may lack it, and an optional field has the default null.
    let loses_default = wanted.default_value().is_null() && !latest.default_value().is_null();
    Schema::like(kind, wanted)
        .with_default(wanted.default_value().clone())
        .optional(is_optional || loses_default)
}

fn continued_fields(wanted: &Fields, latest: &Fields) -> Fields {
    let mut fields = Fields::default();
    for Field { name, schema } in wanted.iter() {
        let schema = match latest.get(name) {
            Some(earlier) => continued(schema, &earlier.schema),
            // A reader of earlier records needs a default for a new field.
            None if schema.default_value().is_null() => schema.clone().optional(true),
            None => schema.clone(),
        };
        fields.add(name.clone(), schema);
    }
    fields
}

/// Returns true if both have the same logical type, and `latest` has each parameter of `wanted`,
/// such as a decimal's scale.
fn has_same_meaning(wanted: &Schema, latest: &Schema) -> bool {
    let mut parameters = wanted.parameters().into_iter().flatten();
    wanted.name() == latest.name()
        && parameters.all(|(name, value)| {
            latest.parameters().is_some_and(|earlier| earlier.get(name) == Some(value))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;

    fn int() -> Schema {
        Schema::new(Type::Int32)
    }

    fn row(fields: &[(&str, Schema)]) -> Schema {
        Schema::of_fields(fields.iter().cloned()).named(Some("shop.orders.Value".into()))
    }

    #[test]
    fn the_latest_schema_is_kept_if_it_can_hold_the_values() {
        let wanted = row(&[("id", int()), ("count", int())]);
        for count in [int().optional(true), int().with_default(Value::Int32(5))] {
            let latest = row(&[("id", int()), ("count", count)]);
            assert_eq!(continued(&wanted, &latest), latest);
        }
    }

    #[test]
    fn a_new_field_is_optional_and_the_others_keep_their_defaults() {
        let count = int().with_default(Value::Int32(5));
        let latest = row(&[("count", count.clone()), ("dropped", int())]);
        assert_eq!(
            continued(&row(&[("count", int()), ("new", int())]), &latest),
            row(&[("count", count), ("new", int().optional(true))])
        );
    }

    #[test]
    fn values_never_get_a_schema_that_would_change_them() {
        let micros = Schema::new(Type::Int64).named(Some("MicroTimestamp".into()));
        let millis = Schema::new(Type::Int64).named(Some("Timestamp".into()));
        let scaled = Schema::new(Type::Bytes);
        for (wanted, latest) in [
            (micros, millis),
            (scaled.clone().parameter("scale", "3"), scaled.parameter("scale", "2")),
            (Schema::new(Type::String), int()),
            (int().optional(true), int()),
            (row(&[("a", int()), ("b", int())]), row(&[("b", int()), ("a", int())])),
        ] {
            assert_eq!(continued(&wanted, &latest), wanted);
        }
    }
}

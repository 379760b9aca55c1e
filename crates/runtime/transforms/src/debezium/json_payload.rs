//! Expansion of an outbox event's JSON text into a struct with an inferred schema.

use highwater_connect_data::{Fields, Schema, SchemaAndValue, Struct, Type, Value};
use serde_json::{Deserializer, Number, Value as Json};

use super::schemas::{NameAdjustment, SchemaPool, fields_of};

/// The document has no Connect schema, for example because an array mixes types.
struct Inexpressible;

/// Converts the JSON payload of an outbox event into a Kafka Connect struct.
#[derive(Debug)]
pub(super) struct JsonExpander {
    /// Whether nulls become optional bytes fields. Otherwise they are omitted.
    pub(super) keep_nulls: bool,
    pub(super) adjustment: NameAdjustment,
    pub(super) schemas: SchemaPool,
}

impl JsonExpander {
    /// Parses JSON text into a struct whose schema is named `name`. Returns `None` if the text is
    /// not a JSON object, or no schema can describe it.
    pub(super) fn expand(&self, name: &str, text: &str) -> Option<SchemaAndValue> {
        if !text.starts_with('{') {
            return None;
        }
        // Like Jackson, this ignores text after the object. The parser limits the depth.
        let json: Json = Deserializer::from_str(text).into_iter().next()?.ok()?;
        let schema = self.schemas.intern(self.schema(Some(name), &json).ok()??);
        let value = self.value(&json, &schema)?;
        Some(SchemaAndValue::of(schema, value))
    }

    /// Infers a schema; `None` for a value that is omitted.
    fn schema(&self, path: Option<&str>, json: &Json) -> Result<Option<Schema>, Inexpressible> {
        let kind = match json {
            Json::Null if self.keep_nulls => Type::Bytes,
            Json::Null => return Ok(None),
            Json::Bool(_) => Type::Boolean,
            Json::String(_) => Type::String,
            Json::Number(number) => number_of(number).ok_or(Inexpressible)?.0,
            Json::Array(items) if items.is_empty() => return Ok(None),
            Json::Array(items) => Type::Array(Some(self.item_schema(path, items)?)),
            Json::Object(members) => {
                let mut fields = Fields::default();
                for (name, member) in members {
                    let name = self.adjustment.field_name(name);
                    let path = path.map_or_else(|| name.clone(), |path| format!("{path}.{name}"));
                    if let Some(schema) = self.schema(Some(&path), member)?
                        && !fields.add(name, schema)
                    {
                        return Err(Inexpressible);
                    }
                }
                let schema = Schema::new(Type::Struct(fields)).named(path.map(Into::into));
                return Ok(Some(schema.optional(true)));
            }
        };
        Ok(Some(Schema::new(kind).optional(true)))
    }

    /// Infers the schema of a JSON array's items. Mixed item types are not detected here, but later
    /// when the values are converted.
    fn item_schema(&self, path: Option<&str>, items: &[Json]) -> Result<Schema, Inexpressible> {
        let mut present = items.iter().filter(|item| !item.is_null());
        let first = present.next().unwrap_or(&Json::Null);
        // Debezium restarts the struct names inside nested arrays.
        let path = path.filter(|_| first.is_object());
        let mut schema = self.schema(path, first)?.ok_or(Inexpressible)?;
        for item in present {
            if let Some(next) = self.schema(path, item)?.filter(|next| *next != schema) {
                // Debezium makes the union of different objects required.
                schema = merge(&schema, &next).optional(!first.is_object());
            }
        }
        Ok(schema)
    }

    fn value(&self, json: &Json, schema: &Schema) -> Option<Value> {
        Some(match (json, schema.kind()) {
            (Json::Null, _) => Value::Null,
            (Json::Bool(flag), _) => Value::Boolean(*flag),
            (Json::String(text), _) => Value::text(text.as_str()),
            (Json::Number(number), _) => number_of(number)?.1,
            (Json::Array(items), Type::Array(Some(schema))) => Value::array(
                items.iter().map(|item| self.value(item, schema)).collect::<Option<_>>()?,
            ),
            (Json::Object(members), Type::Struct(fields)) => {
                let mut row = Struct::new(schema)?;
                for (name, member) in members {
                    if let Some(field) = fields.get(&self.adjustment.field_name(name)) {
                        row.put(&field.name, self.value(member, &field.schema)?).ok()?;
                    }
                }
                row.into()
            }
            _ => return None,
        })
    }
}

/// Returns the narrowest type for a number; `None` for an integer of more than 64 bits.
fn number_of(number: &Number) -> Option<(Type, Value)> {
    let text = number.as_str();
    if text.contains(['.', 'e', 'E']) {
        return Some((Type::Float64, Value::Float64(text.parse().ok()?)));
    }
    let long: i64 = text.parse().ok()?;
    Some(
        i32::try_from(long)
            .map_or((Type::Int64, Value::Int64(long)), |int| (Type::Int32, Value::Int32(int))),
    )
}

/// Merges two inferred schemas into one that has the fields of both. A JSON null is inferred as
/// bytes, so bytes give way to any other type.
fn merge(left: &Schema, right: &Schema) -> Schema {
    let kind = match (left.kind(), right.kind()) {
        (Type::Bytes, _) => return right.clone(),
        (Type::Array(Some(left)), Type::Array(Some(right))) => {
            Type::Array(Some(merge(left, right)))
        }
        (Type::Struct(_), Type::Struct(others)) => {
            let mut fields = Fields::default();
            for (name, schema) in fields_of(left) {
                let merged = others.get(&name).map(|other| merge(&schema, &other.schema));
                fields.add(name, merged.unwrap_or(schema));
            }
            for (name, schema) in fields_of(right) {
                fields.add(name, schema);
            }
            Type::Struct(fields)
        }
        _ => return left.clone(),
    };
    Schema::like(kind, left).optional(left.is_optional())
}

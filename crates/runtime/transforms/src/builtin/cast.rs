//! Cast: converts fields, or the whole key or value, to another type.

use std::collections::HashMap;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{
    DataError, Fields, Logical, Map, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value, text,
};

use crate::number;
use crate::options::{Problems, REPLACE_NULL, non_empty_list, replace_null, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, name, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const SPEC: &str = "spec";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(
            SPEC,
            KeyType::List,
            "List of field:type pairs, or a single type for the whole key or value. Types: int8, int16, \
             int32, int64, float32, float64, boolean, string.",
        ),
        replace_null(),
    ]
}

#[derive(Debug)]
struct Cast {
    part: RecordPart,
    spec: Spec,
    replace_null: bool,
    memo: SchemaMemo,
}

#[derive(Debug)]
enum Spec {
    Whole(Type),
    Fields(HashMap<String, Type>),
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let spec = parse_spec(&non_empty_list(config, SPEC)?).map_err(|what| wrong(SPEC, what))?;
    let replace_null = config.flag(REPLACE_NULL);
    let memo = SchemaMemo::default();
    Ok(Box::new(Cast { part, spec, replace_null, memo }))
}

fn parse_spec(items: &[String]) -> Result<Spec, String> {
    let mut fields = HashMap::new();
    for item in items {
        match item.split(':').map(str::trim).collect::<Vec<_>>().as_slice() {
            [name] if items.len() == 1 => return Ok(Spec::Whole(parse_type(name)?)),
            [_] => {
                return Err("cannot combine a type for the whole key or value with other entries"
                    .to_owned());
            }
            [field, name] => drop(fields.insert((*field).to_owned(), parse_type(name)?)),
            _ => return Err(format!("contains {item:?}, which is not a field:type pair")),
        }
    }
    Ok(Spec::Fields(fields))
}

fn parse_type(name: &str) -> Result<Type, String> {
    Ok(match name.to_ascii_lowercase().as_str() {
        "int8" => Type::Int8,
        "int16" => Type::Int16,
        "int32" => Type::Int32,
        "int64" => Type::Int64,
        "float32" => Type::Float32,
        "float64" => Type::Float64,
        "boolean" => Type::Boolean,
        "string" => Type::String,
        _ => return Err(format!("contains {name:?}, which is not a supported target type")),
    })
}

impl Transform for Cast {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        if old.value.is_null() {
            return Ok(Some(record));
        }

        let new = match (&self.spec, &old.schema) {
            (Spec::Whole(kind), None) => SchemaAndValue::schemaless(cast(None, &old.value, kind)?),
            (Spec::Whole(kind), Some(schema)) => {
                let new = self.memo.get(schema, || cast_schema(schema, kind))?;
                SchemaAndValue::of(new, cast(Some(schema), &old.value, kind)?)
            }
            (Spec::Fields(fields), None) => {
                SchemaAndValue::schemaless(cast_map(map_of(&old.value)?, fields)?)
            }
            (Spec::Fields(fields), Some(schema)) => {
                let row = struct_of(&old.value)?;
                let new = self.memo.get(schema, || cast_field_schemas(schema, fields))?;
                let value = cast_struct(row, &new, fields, self.replace_null)?;
                SchemaAndValue::of(new, value)
            }
        };
        Ok(Some(self.part.put(record, new)))
    }
}

/// Casts the fields of a schemaless map. As in Connect, a listed field that is missing is added as
/// null.
fn cast_map(map: &Map, fields: &HashMap<String, Type>) -> Result<Value, DataError> {
    let mut new = map.clone();
    for (field, kind) in fields {
        let value = map.get(&name(field)).unwrap_or(&Value::Null);
        new.insert(name(field), cast(None, value, kind)?);
    }
    Ok(Value::Map(new.into()))
}

fn cast_struct(
    row: &Struct,
    schema: &Schema,
    fields: &HashMap<String, Type>,
    replace_null: bool,
) -> Result<Value, DataError> {
    let mut new = new_struct(schema)?;
    for (index, (field, value)) in row.entries().enumerate() {
        let value = value_or_default(field, value, replace_null);
        let value = match fields.get(&*field.name) {
            Some(kind) => cast(Some(&field.schema), &value, kind)?,
            None => value,
        };
        new.put_at(index, value)?;
    }
    Ok(new.into())
}

fn cast_schema(schema: &Schema, kind: &Type) -> Result<Schema, DataError> {
    let default = cast(Some(schema), schema.default_value(), kind)?;
    Ok(Schema::like(kind.clone(), schema).optional(schema.is_optional()).with_default(default))
}

fn cast_field_schemas(
    schema: &Schema,
    fields: &HashMap<String, Type>,
) -> Result<Schema, DataError> {
    if !schema.default_value().is_null() {
        return Err(DataError::unfit("cannot cast a struct that has a default value"));
    }
    let mut new = Fields::default();
    for field in schema.fields().map(Fields::iter).unwrap_or_default() {
        let field_schema = match fields.get(&*field.name) {
            None => field.schema.clone(),
            Some(kind) => Schema::new(kind.clone())
                .optional(field.schema.is_optional())
                .with_default(cast(Some(&field.schema), field.schema.default_value(), kind)?),
        };
        new.add(field.name.clone(), field_schema);
    }
    Ok(Schema::like(Type::Struct(new), schema).optional(schema.is_optional()))
}

/// Converts a value to `kind`. Dates and times are cast from their numeric representation, except
/// that a cast to string formats them.
fn cast(schema: Option<&Schema>, value: &Value, kind: &Type) -> Result<Value, DataError> {
    if value.is_null() {
        return Ok(Value::Null);
    }

    let plain = match schema.and_then(|schema| Some((Logical::of(schema)?, schema))) {
        Some((logical, schema)) if logical != Logical::Decimal && *kind != Type::String => {
            &logical.to_plain(schema, value)?
        }
        None if matches!(value, Value::Moment(_) | Value::Decimal(_)) => {
            return Err(DataError::unfit(format!(
                "cannot cast {} without a schema",
                value.kind_name()
            )));
        }
        _ => value,
    };
    if matches!(plain, Value::Array(_) | Value::Map(_) | Value::Struct(_)) {
        return Err(DataError::unfit(format!("cannot cast {}", plain.kind_name())));
    }

    Ok(match kind {
        Type::Int8 => Value::Int8(number::narrow(plain)?),
        Type::Int16 => Value::Int16(number::narrow(plain)?),
        Type::Int32 => Value::Int32(number::narrow(plain)?),
        Type::Int64 => Value::Int64(number::narrow(plain)?),
        Type::Float32 => Value::Float32(number::float(plain)?),
        Type::Float64 => Value::Float64(number::double(plain)?),
        Type::Boolean => Value::Boolean(to_boolean(plain)?),
        _ => Value::text(text::of(plain)?),
    })
}

fn to_boolean(value: &Value) -> Result<bool, DataError> {
    match value {
        Value::Boolean(value) => Ok(*value),
        Value::String(text) => Ok(text.eq_ignore_ascii_case("true")),
        value => Ok(number::whole(value)? != 0),
    }
}

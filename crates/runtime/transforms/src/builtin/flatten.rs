//! Flatten: moves the fields of nested structs or maps to the top level and joins their names with
//! a delimiter.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{
    DataError, Fields, Map, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value,
};

use crate::options::{Problems, optional};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const DELIMITER: &str = "delimiter";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![optional(
        DELIMITER,
        KeyType::String,
        ".",
        "Delimiter inserted between the joined field names.",
    )]
}

#[derive(Debug)]
struct Flatten {
    part: RecordPart,
    delimiter: String,
    memo: SchemaMemo,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let delimiter = config.text(DELIMITER).to_owned();
    Ok(Box::new(Flatten { part, delimiter, memo: SchemaMemo::default() }))
}

impl Transform for Flatten {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        if old.value.is_null() {
            return Ok(Some(record));
        }

        let new = match &old.schema {
            None => {
                let mut flat = Map::new();
                self.flatten_map(map_of(&old.value)?, "", &mut flat)?;
                SchemaAndValue::schemaless(Value::Map(flat.into()))
            }
            Some(schema) => {
                let row = struct_of(&old.value)?;
                let new = self.memo.get(schema, || self.schema(schema))?;
                let mut flat = new_struct(&new)?;
                self.flatten_row(row, "", &mut flat)?;
                SchemaAndValue::of(new, flat.into())
            }
        };
        Ok(Some(self.part.put(record, new)))
    }
}

impl Flatten {
    fn join_name(&self, prefix: &str, name: &str) -> Arc<str> {
        if prefix.is_empty() {
            Arc::from(name)
        } else {
            Arc::from(format!("{prefix}{}{name}", self.delimiter))
        }
    }

    fn flatten_map(&self, map: &Map, prefix: &str, flat: &mut Map) -> Result<(), DataError> {
        for (key, value) in map {
            let Value::String(key) = key else {
                return Err(DataError::unfit("a map key is not a string"));
            };
            let name = self.join_name(prefix, key);
            match value {
                Value::Map(inner) => self.flatten_map(inner, &name, flat)?,
                Value::Struct(_) | Value::Moment(_) | Value::Decimal(_) => {
                    let kind = value.kind_name();
                    return Err(DataError::unfit(format!(
                        "cannot flatten {kind} without a schema in field {name:?}"
                    )));
                }
                value => drop(flat.insert(Value::String(name), value.clone())),
            }
        }
        Ok(())
    }

    fn schema(&self, schema: &Schema) -> Result<Schema, DataError> {
        let mut fields = Fields::default();
        self.fields(schema, "", schema.is_optional(), schema.default_value(), &mut fields)?;
        Ok(Schema::like(Type::Struct(fields), schema))
    }

    /// Adds the fields of a struct to `flat`. The fields of an optional struct become optional.
    fn fields(
        &self,
        schema: &Schema,
        prefix: &str,
        optional: bool,
        default: &Value,
        flat: &mut Fields,
    ) -> Result<(), DataError> {
        for field in schema.fields().map(Fields::iter).unwrap_or_default() {
            let name = self.join_name(prefix, &field.name);
            let optional = optional || field.schema.is_optional();
            // A field without a default of its own takes it from the default of its struct.
            let own_default = field.schema.default_value();
            let default = match default {
                Value::Struct(row) if own_default.is_null() => {
                    row.read(&field.name, true).unwrap_or(&Value::Null)
                }
                _ => own_default,
            };
            match field.schema.kind() {
                Type::Struct(_) => {
                    self.fields(&field.schema, &name, optional, default, flat)?;
                    continue;
                }
                Type::Map(..) => {
                    return Err(DataError::unfit(format!(
                        "cannot flatten field {name:?}: it is a map with a schema, and its keys are not fields"
                    )));
                }
                _ => {}
            }

            let field_schema = Schema::like(field.schema.kind().clone(), &field.schema);
            if !flat
                .add(name.clone(), field_schema.optional(optional).with_default(default.clone()))
            {
                return Err(DataError::unfit(format!("two fields would both be named {name:?}")));
            }
        }
        Ok(())
    }

    fn flatten_row(&self, row: &Struct, prefix: &str, flat: &mut Struct) -> Result<(), DataError> {
        for (field, value) in row.entries() {
            let name = self.join_name(prefix, &field.name);
            match (field.schema.kind(), value_or_default(field, value, true)) {
                (Type::Struct(_), Value::Struct(inner)) => self.flatten_row(&inner, &name, flat)?,
                (Type::Struct(_), _) => {}
                (_, value) => flat.put(&name, value)?,
            }
        }
        Ok(())
    }
}

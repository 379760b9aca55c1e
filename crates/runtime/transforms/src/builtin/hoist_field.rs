//! HoistField: wraps the key or value in a struct or map with one field.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{DataError, Schema, SchemaAndValue, SchemaMemo, Value};

use crate::options::{Problems, required};
use crate::record::Record;
use crate::record_part::{RecordPart, name, new_struct};
use crate::transform::{Applied, Transform};

const FIELD: &str = "field";

pub(crate) fn keys() -> Vec<ConfigKey> {
    let field =
        required(FIELD, KeyType::String, "Name of the single field that wraps the key or value.");
    vec![field.of_importance(Importance::Medium)]
}

#[derive(Debug)]
struct HoistField {
    part: RecordPart,
    field: Arc<str>,
    memo: SchemaMemo,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let field = Arc::from(config.text(FIELD));
    Ok(Box::new(HoistField { part, field, memo: SchemaMemo::default() }))
}

impl Transform for HoistField {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record).clone();
        let new = match old.schema {
            None => SchemaAndValue::schemaless(Value::map([(name(&self.field), old.value)])),
            Some(_) if self.field.is_empty() => {
                return Err(DataError::unfit("a struct field must have a name"));
            }
            Some(schema) => {
                let wrapped = self.memo.get(&schema, || {
                    Ok(Schema::of_fields([(self.field.clone(), schema.clone())]))
                })?;
                let mut row = new_struct(&wrapped)?;
                row.put(&self.field, old.value)?;
                SchemaAndValue::of(wrapped, row.into())
            }
        };
        Ok(Some(self.part.put(record, new)))
    }
}

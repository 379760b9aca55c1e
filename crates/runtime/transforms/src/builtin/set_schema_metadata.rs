//! SetSchemaMetadata: sets the name, the version or both of the key or value schema.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{DataError, Schema, SchemaAndValue, SchemaMemo, Struct, Value};

use crate::options::{Problems, REPLACE_NULL, optional, replace_null, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, new_struct, value_or_default};
use crate::transform::{Applied, Transform};

const NAME: &str = "schema.name";
const VERSION: &str = "schema.version";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        optional(NAME, KeyType::String, "", "Schema name to set. If empty, the name is unchanged.")
            .of_importance(Importance::High),
        optional(
            VERSION,
            KeyType::String,
            "",
            "Schema version to set, an integer. If empty, the version is unchanged.",
        )
        .of_importance(Importance::High),
        replace_null(),
    ]
}

#[derive(Debug)]
struct SetSchemaMetadata {
    part: RecordPart,
    name: Option<Arc<str>>,
    version: Option<i32>,
    replace_null: bool,
    memo: SchemaMemo,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let name = config.given(NAME).map(str::to_owned).map(Arc::from);
    let version = config
        .given(VERSION)
        .map(str::to_owned)
        .map(|text| text.trim().parse().map_err(|_| wrong(VERSION, "must be a 32-bit integer")))
        .transpose()?;
    if name.is_none() && version.is_none() {
        return Err(wrong(NAME, format!("or {VERSION} must be set")));
    }
    let replace_null = config.flag(REPLACE_NULL);
    let memo = SchemaMemo::default();
    Ok(Box::new(SetSchemaMetadata { part, name, version, replace_null, memo }))
}

impl Transform for SetSchemaMetadata {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        let schema = match &old.schema {
            None if old.value.is_null() => return Ok(Some(record)),
            None => {
                return Err(DataError::unfit(
                    "cannot set schema metadata on a value that has no schema",
                ));
            }
            Some(schema) => schema,
        };
        let renamed = self.memo.get(schema, || {
            let name = self.name.clone().or_else(|| schema.name().cloned());
            let version = self.version.or_else(|| schema.version());
            Ok(schema.clone().named(name).versioned(version))
        })?;
        let value = match &old.value {
            Value::Struct(row) => self.copied(row, &renamed)?,
            value => value.clone(),
        };
        Ok(Some(self.part.put(record, SchemaAndValue::of(renamed, value))))
    }
}

impl SetSchemaMetadata {
    fn copied(&self, row: &Struct, schema: &Schema) -> Result<Value, DataError> {
        let mut copy = new_struct(schema)?;
        for (index, (field, value)) in row.entries().enumerate() {
            copy.put_at(index, value_or_default(field, value, self.replace_null))?;
        }
        Ok(copy.into())
    }
}

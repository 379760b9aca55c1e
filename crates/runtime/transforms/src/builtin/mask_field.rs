//! MaskField: replaces field values with an empty value or a configured replacement.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{DataError, Decimal, SchemaAndValue, Struct, Value};

use crate::number;
use crate::options::{Problems, REPLACE_NULL, non_empty_list, optional, replace_null, required};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, name, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const FIELDS: &str = "fields";
const REPLACEMENT: &str = "replacement";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(FIELDS, KeyType::List, "Names of the fields to mask."),
        optional(
            REPLACEMENT,
            KeyType::String,
            "",
            "Replacement for numbers and strings. If empty, numbers become 0 and strings become empty.",
        )
        .of_importance(Importance::Low),
        replace_null(),
    ]
}

#[derive(Debug)]
struct MaskField {
    part: RecordPart,
    fields: Vec<String>,
    replacement: Option<String>,
    replace_null: bool,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    Ok(Box::new(MaskField {
        part,
        fields: non_empty_list(config, FIELDS)?,
        replacement: config.given(REPLACEMENT).map(str::to_owned),
        replace_null: config.flag(REPLACE_NULL),
    }))
}

impl Transform for MaskField {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        let value = match &old.schema {
            None => {
                let mut map = map_of(&old.value)?.clone();
                for field in &self.fields {
                    let value = map.entry(name(field)).or_default();
                    *value = self.masked(value)?;
                }
                Value::Map(map.into())
            }
            Some(_) => self.row(struct_of(&old.value)?)?,
        };
        let schema = match &value {
            Value::Struct(row) => Some(row.schema().clone()),
            _ => None,
        };
        Ok(Some(self.part.put(record, SchemaAndValue { schema, value })))
    }
}

impl MaskField {
    fn row(&self, row: &Struct) -> Result<Value, DataError> {
        let mut new = new_struct(row.schema())?;
        for (index, (field, value)) in row.entries().enumerate() {
            let value = value_or_default(field, value, self.replace_null);
            let is_masked = self.fields.iter().any(|name| **name == *field.name);
            new.put_at(index, if is_masked { self.masked(&value)? } else { value })?;
        }
        Ok(new.into())
    }

    fn masked(&self, value: &Value) -> Result<Value, DataError> {
        match &self.replacement {
            _ if value.is_null() => Ok(Value::Null),
            None => empty_value(value),
            Some(replacement) => parse_replacement(value, replacement),
        }
    }
}

/// Returns the zero or empty value of the same type as `value`.
fn empty_value(value: &Value) -> Result<Value, DataError> {
    Ok(match value {
        Value::Boolean(_) => Value::Boolean(false),
        Value::Int8(_) => Value::Int8(0),
        Value::Int16(_) => Value::Int16(0),
        Value::Int32(_) => Value::Int32(0),
        Value::Int64(_) => Value::Int64(0),
        Value::Float32(_) => Value::Float32(0.0),
        Value::Float64(_) => Value::Float64(0.0),
        Value::String(_) => Value::text(""),
        // The scale must stay the same to match the schema.
        Value::Decimal(decimal) => Decimal { unscaled: 0.into(), scale: decimal.scale }.into(),
        Value::Moment(_) => Value::Moment(0),
        Value::Array(_) => Value::array(Vec::new()),
        Value::Map(_) => Value::map([]),
        Value::Null | Value::Bytes(_) | Value::Struct(_) => {
            return Err(DataError::unfit(format!("cannot mask {}", value.kind_name())));
        }
    })
}

fn parse_replacement(value: &Value, replacement: &str) -> Result<Value, DataError> {
    let text = Value::String(Arc::from(replacement));
    Ok(match value {
        Value::Int8(_) => Value::Int8(number::narrow(&text)?),
        Value::Int16(_) => Value::Int16(number::narrow(&text)?),
        Value::Int32(_) => Value::Int32(number::narrow(&text)?),
        Value::Int64(_) => Value::Int64(number::narrow(&text)?),
        Value::Float32(_) => Value::Float32(number::float(&text)?),
        Value::Float64(_) => Value::Float64(number::double(&text)?),
        Value::Decimal(_) => number::decimal(replacement)?.into(),
        Value::String(_) => text,
        value => {
            let kind = value.kind_name();
            return Err(DataError::unfit(format!("cannot apply a replacement to {kind}")));
        }
    })
}

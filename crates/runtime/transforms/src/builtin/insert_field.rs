//! InsertField: adds fields that hold the record's topic, partition, offset or timestamp, or a
//! static string.

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{
    DataError, Fields, Logical, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value,
};

use crate::options::{Problems, REPLACE_NULL, optional, replace_null, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, name, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const TOPIC: &str = "topic.field";
const PARTITION: &str = "partition.field";
const OFFSET: &str = "offset.field";
const TIMESTAMP: &str = "timestamp.field";
const STATIC: &str = "static.field";
const STATIC_VALUE: &str = "static.value";

pub(crate) fn keys() -> Vec<ConfigKey> {
    let text = KeyType::String;
    vec![
        optional(
            TOPIC,
            text,
            "",
            "Field name for the topic. Append ! to a field name to make the field required.",
        ),
        optional(PARTITION, text, "", "Field name for the partition."),
        optional(OFFSET, text, "", "Field name for the offset. Applies only to sink connectors."),
        optional(TIMESTAMP, text, "", "Field name for the record's timestamp."),
        optional(STATIC, text, "", "Field name for the value of static.value."),
        optional(STATIC_VALUE, text, "", "Static value to insert."),
        replace_null(),
    ]
}

#[derive(Debug)]
struct InsertField {
    part: RecordPart,
    fields: Vec<InsertedField>,
    replace_null: bool,
    memo: SchemaMemo,
}

#[derive(Debug)]
struct InsertedField {
    name: String,
    optional: bool,
    content: InsertedValue,
}

#[derive(Debug)]
enum InsertedValue {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Text(String),
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let mut fields = Vec::new();
    let all = [
        (TOPIC, InsertedValue::Topic),
        (PARTITION, InsertedValue::Partition),
        (OFFSET, InsertedValue::Offset),
        (TIMESTAMP, InsertedValue::Timestamp),
        (STATIC, InsertedValue::Text(config.text(STATIC_VALUE).to_owned())),
    ];
    for (key, content) in all {
        let Some(name) = config.given(key).map(str::to_owned) else { continue };
        if key == STATIC && config.given(STATIC_VALUE).is_none() {
            return Err(wrong(STATIC_VALUE, format!("is required when {STATIC} is set")));
        }
        // The suffix `!` marks a required field, and `?` an optional one, which is the default.
        let required = name.ends_with('!');
        let name = name.strip_suffix(['!', '?']).map(ToOwned::to_owned).unwrap_or(name);
        fields.push(InsertedField { name, optional: !required, content });
    }

    if fields.is_empty() {
        return Err(wrong(TOPIC, "or another field must be set"));
    }

    let replace_null = config.flag(REPLACE_NULL);
    let memo = SchemaMemo::default();
    Ok(Box::new(InsertField { part, fields, replace_null, memo }))
}

impl InsertedValue {
    fn schema(&self) -> Schema {
        match self {
            Self::Topic | Self::Text(_) => Type::String.into(),
            Self::Partition => Type::Int32.into(),
            Self::Offset => Type::Int64.into(),
            Self::Timestamp => Logical::Timestamp.schema(),
        }
    }

    /// Returns the value to insert for `record`. A timestamp is a `Moment` if there is a schema,
    /// and an `Int64` otherwise.
    fn value(&self, record: &Record, with_schema: bool) -> Result<Value, DataError> {
        Ok(match self {
            Self::Topic => Value::String(record.topic.clone()),
            Self::Text(text) => Value::text(text.as_str()),
            Self::Partition => record.partition.map_or(Value::Null, Value::Int32),
            Self::Offset => {
                let offset = record.offset.map(Value::Int64);
                offset.ok_or_else(|| {
                    DataError::unfit(
                        "cannot insert the offset of a record that is not in a topic yet",
                    )
                })?
            }
            Self::Timestamp if with_schema => record.timestamp.map_or(Value::Null, Value::Moment),
            Self::Timestamp => record.timestamp.map_or(Value::Null, Value::Int64),
        })
    }
}

impl Transform for InsertField {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        if old.value.is_null() {
            return Ok(Some(record));
        }

        let new = match &old.schema {
            None => {
                let mut map = map_of(&old.value)?.clone();
                for field in &self.fields {
                    let value = field.content.value(&record, false)?;
                    if !value.is_null() {
                        map.insert(name(&field.name), value);
                    }
                }
                SchemaAndValue::schemaless(Value::Map(map.into()))
            }
            Some(schema) => {
                let row = struct_of(&old.value)?;
                let new = self.memo.get(schema, || self.schema(schema))?;
                let value = self.row(row, &new, &record)?;
                SchemaAndValue::of(new, value)
            }
        };
        Ok(Some(self.part.put(record, new)))
    }
}

impl InsertField {
    fn schema(&self, schema: &Schema) -> Result<Schema, DataError> {
        let mut fields = schema.fields().cloned().unwrap_or_default();
        for InsertedField { name, optional, content } in &self.fields {
            if !Fields::add(&mut fields, name.as_str(), content.schema().optional(*optional)) {
                return Err(DataError::unfit(format!("field {name:?} already exists")));
            }
        }
        Ok(Schema::like(Type::Struct(fields), schema))
    }

    fn row(&self, row: &Struct, schema: &Schema, record: &Record) -> Result<Value, DataError> {
        let mut new = new_struct(schema)?;
        for (index, (field, value)) in row.entries().enumerate() {
            new.put_at(index, value_or_default(field, value, self.replace_null))?;
        }
        for field in &self.fields {
            let value = field.content.value(record, true)?;
            // Metadata that the record lacks is omitted, even if the field is required.
            if !value.is_null() {
                new.put(&field.name, value)?;
            }
        }
        Ok(new.into())
    }
}

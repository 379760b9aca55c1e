//! Partition specs, and the values that they give to files.

use std::fmt;

use highwater_connect_data::Value;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::avro::{self, optional};
use super::{Schema, TableMetadata, Type};
use crate::error::{Error, Result};

/// The id of a table's first partition field.
pub(crate) const FIRST_PARTITION_ID: i32 = 1000;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Transform {
    Identity,
    Year,
    Month,
    Day,
    Hour,
    Bucket(i32),
}

impl Transform {
    /// Returns the type of the partition values, or `None` if `source` is not supported.
    pub(crate) fn result(self, source: &Type) -> Option<Type> {
        let has_time = matches!(source, Type::Timestamp | Type::Timestamptz);
        let has_date = has_time || *source == Type::Date;
        let is_plain = has_date || matches!(source, Type::Int | Type::Long | Type::String);
        match self {
            Self::Identity => (is_plain || *source == Type::Boolean).then(|| source.clone()),
            Self::Year | Self::Month => has_date.then_some(Type::Int),
            Self::Day => has_date.then_some(Type::Date),
            Self::Hour => has_time.then_some(Type::Int),
            Self::Bucket(_) => (is_plain || matches!(source, Type::Decimal { .. } | Type::Binary))
                .then_some(Type::Int),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
            Self::Bucket(_) => "bucket",
        }
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket(count) => write!(f, "bucket[{count}]"),
            other => f.write_str(other.name()),
        }
    }
}

impl From<Transform> for String {
    fn from(transform: Transform) -> Self {
        transform.to_string()
    }
}

impl TryFrom<String> for Transform {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let count = text.strip_prefix("bucket[").and_then(|it| it.strip_suffix(']')?.parse().ok());
        let simple = [Self::Identity, Self::Year, Self::Month, Self::Day, Self::Hour];
        let simple = simple.into_iter().find(|transform| transform.name() == text);
        simple.or(count.filter(|count| *count > 0).map(Self::Bucket)).ok_or("unknown transform")
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PartitionField {
    pub(crate) source_id: i32,
    pub(crate) field_id: i32,
    pub(crate) name: String,
    pub(crate) transform: Transform,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PartitionSpec {
    pub(crate) id: i32,
    pub(crate) fields: Vec<PartitionField>,
    /// The type of each field's values.
    pub(super) kinds: Vec<Type>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum PartitionValue {
    Null,
    Boolean(bool),
    Integer(i64),
    Text(String),
}

/// The partition of a file. A delete file applies only to data files of the same partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) spec_id: i32,
    pub(crate) values: Vec<PartitionValue>,
}

impl TableMetadata {
    /// Returns a partition spec with the types that it has under `schema`.
    pub(crate) fn spec(&self, id: i32, schema: &Schema) -> Result<PartitionSpec> {
        let stored = self.partition_specs.iter().find(|spec| spec["spec-id"] == id);
        let fields = stored.and_then(|spec| Vec::deserialize(&spec["fields"]).ok());
        self.bind_spec(id, fields.ok_or_else(|| self.unsupported_spec())?, schema)
    }

    /// Finds the types that the fields of a spec have under `schema`.
    pub(crate) fn bind_spec(
        &self,
        id: i32,
        mut fields: Vec<PartitionField>,
        schema: &Schema,
    ) -> Result<PartitionSpec> {
        let mut kinds = Vec::new();
        for field in &mut fields {
            // A manifest repeats its spec and its schema, and they must agree there too.
            field.yield_name(schema);
            // The source column of an old spec may have been dropped, so earlier schemas are searched too.
            let mut schemas = [schema].into_iter().chain(self.schemas.iter().rev());
            let source = schemas.find_map(|it| it.field(field.source_id));
            let kind = source.and_then(|source| field.transform.result(&source.kind));
            kinds.push(kind.ok_or_else(|| self.unsupported_spec())?);
        }
        Ok(PartitionSpec { id, fields, kinds })
    }

    fn unsupported_spec(&self) -> Error {
        Error::Invalid(format!(
            "the table at {} has a partition transform or type that the sink does not support",
            self.location
        ))
    }
}

impl PartitionSpec {
    pub(super) fn avro_fields(&self) -> Vec<Json> {
        let field = |(field, kind): (&PartitionField, &Type)| {
            let kind = match kind {
                Type::Date => json!({"type": "int", "logicalType": "date"}),
                Type::Timestamp | Type::Timestamptz => {
                    let is_utc = *kind == Type::Timestamptz;
                    json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": is_utc})
                }
                same_name => same_name.to_string().into(),
            };
            optional(field.field_id, &avro_name(&field.name), kind)
        };
        self.fields.iter().zip(&self.kinds).map(field).collect()
    }

    pub(super) fn encode(&self, partition: &Partition) -> Value {
        let values = partition.values.iter().zip(&self.kinds).map(|pair| match pair {
            (PartitionValue::Null, _) => Value::Null,
            (PartitionValue::Boolean(flag), _) => Value::Boolean(*flag),
            (PartitionValue::Integer(days), Type::Date) => {
                Value::Moment(days.saturating_mul(DAY_MS))
            }
            (PartitionValue::Integer(number), Type::Int) => Value::Int32(*number as i32),
            (PartitionValue::Integer(number), _) => Value::Int64(*number),
            (PartitionValue::Text(text), _) => Value::text(text.as_str()),
        });
        Value::array(values.collect())
    }
}

/// Escapes a name as Iceberg's Java library does.
fn avro_name(name: &str) -> String {
    let escape = |(at, letter): (usize, char)| match letter {
        '0'..='9' if at == 0 => format!("_{letter}"),
        'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => letter.to_string(),
        _ => format!("_x{:X}", u32::from(letter)),
    };
    name.chars().enumerate().map(escape).collect()
}

impl Partition {
    pub(super) fn decode(spec_id: i32, record: &Value) -> Result<Self> {
        let Value::Struct(record) = record else { return Ok(Self { spec_id, values: Vec::new() }) };
        let values = record.entries().map(|(_, value)| match value {
            Value::Null => Ok(PartitionValue::Null),
            Value::Boolean(flag) => Ok(PartitionValue::Boolean(*flag)),
            Value::Int32(number) => Ok(PartitionValue::Integer((*number).into())),
            Value::Int64(number) => Ok(PartitionValue::Integer(*number)),
            Value::Moment(ms) => Ok(PartitionValue::Integer(ms / DAY_MS)),
            Value::String(text) => Ok(PartitionValue::Text(text.to_string())),
            _ => Err(avro::invalid("a partition value has an unsupported type")),
        });
        Ok(Self { spec_id, values: values.collect::<Result<_>>()? })
    }
}

/// The range of one partition field in a manifest, by which readers skip the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FieldSummary {
    pub(super) contains_null: bool,
    pub(super) lower_bound: Option<Vec<u8>>,
    pub(super) upper_bound: Option<Vec<u8>>,
}

impl FieldSummary {
    pub(super) fn of<'a>(
        mut values: impl Iterator<Item = &'a PartitionValue> + Clone,
        kind: &Type,
    ) -> Self {
        let bound = |value: &PartitionValue| match (value, kind) {
            (PartitionValue::Null, _) => Vec::new(),
            (PartitionValue::Boolean(flag), _) => vec![u8::from(*flag)],
            (PartitionValue::Integer(it), Type::Int | Type::Date) => {
                (*it as i32).to_le_bytes().into()
            }
            (PartitionValue::Integer(it), _) => it.to_le_bytes().into(),
            (PartitionValue::Text(text), _) => text.clone().into_bytes(),
        };
        let present = values.clone().filter(|value| **value != PartitionValue::Null);
        Self {
            contains_null: values.any(|value| *value == PartitionValue::Null),
            lower_bound: present.clone().min().map(bound),
            upper_bound: present.max().map(bound),
        }
    }
}

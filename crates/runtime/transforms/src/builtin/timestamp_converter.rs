//! TimestampConverter: converts a timestamp to another representation.

use highwater_config::{Config, ConfigKey, Importance, KeyType};
use highwater_connect_data::{
    DAY, DataError, DateFormat, Fields, Logical, Map, Schema, SchemaAndValue, SchemaMemo, Struct,
    Type, Value,
};

use crate::options::{Problems, REPLACE_NULL, optional, replace_null, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, name, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const FIELD: &str = "field";
const TARGET: &str = "target.type";
const FORMAT: &str = "format";
const PRECISION: &str = "unix.precision";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        optional(FIELD, KeyType::String, "", "Field to convert. If empty, the whole key or value is converted.")
            .of_importance(Importance::High),
        required(TARGET, KeyType::String, "Target type: string, unix, Date, Time or Timestamp."),
        optional(
            FORMAT,
            KeyType::String,
            "",
            "Java SimpleDateFormat pattern, in UTC. Used to format the output when the target type is string, \
             and to parse the input when it is a string.",
        ),
        optional(
            PRECISION,
            KeyType::String,
            "milliseconds",
            "Unit of unix timestamps (time since 1970): seconds, milliseconds, microseconds or nanoseconds.",
        )
        .of_importance(Importance::Low),
        replace_null(),
    ]
}

#[derive(Debug)]
struct TimestampConverter {
    part: RecordPart,
    field: Option<String>,
    target: TimestampForm,
    format: Option<DateFormat>,
    precision: Precision,
    replace_null: bool,
    memo: SchemaMemo,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TimestampForm {
    Text,
    Unix,
    Date,
    Time,
    Timestamp,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Precision {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let target = match config.text(TARGET) {
        "string" => TimestampForm::Text,
        "unix" => TimestampForm::Unix,
        "Date" => TimestampForm::Date,
        "Time" => TimestampForm::Time,
        "Timestamp" => TimestampForm::Timestamp,
        _ => return Err(wrong(TARGET, "must be string, unix, Date, Time or Timestamp")),
    };
    let format =
        config.given(FORMAT).map(str::to_owned).map(|format| DateFormat::new(&format)).transpose();
    let format = format.map_err(|what| wrong(FORMAT, what))?;
    if target == TimestampForm::Text && format.is_none() {
        return Err(wrong(FORMAT, "is required when the target type is string"));
    }

    let precision = match config.text(PRECISION) {
        "seconds" => Precision::Seconds,
        "milliseconds" => Precision::Milliseconds,
        "microseconds" => Precision::Microseconds,
        "nanoseconds" => Precision::Nanoseconds,
        _ => {
            let message = "must be seconds, milliseconds, microseconds or nanoseconds";
            return Err(wrong(PRECISION, message));
        }
    };
    let field = config.given(FIELD).map(str::to_owned);
    let replace_null = config.flag(REPLACE_NULL);
    let memo = SchemaMemo::default();
    Ok(Box::new(TimestampConverter { part, field, target, format, precision, replace_null, memo }))
}

impl Transform for TimestampConverter {
    fn apply(&self, record: Record) -> Applied {
        let old = self.part.of(&record);
        let new = match (&self.field, &old.schema) {
            (None, None) => SchemaAndValue::schemaless(self.convert_schemaless(&old.value)?),
            (None, Some(schema)) => {
                let value = self.convert(form_of(schema)?, &old.value)?;
                SchemaAndValue::of(self.memo.get(schema, || Ok(self.target_schema(schema)))?, value)
            }
            (Some(_), _) if old.value.is_null() && old.schema.is_none() => return Ok(Some(record)),
            (Some(field), None) => {
                SchemaAndValue::schemaless(self.map(map_of(&old.value)?, field)?)
            }
            (Some(field), Some(schema)) => {
                let new = self.memo.get(schema, || self.schema(schema, field))?;
                let value = match &old.value {
                    Value::Null => Value::Null,
                    value => self.row(struct_of(value)?, &new, field)?,
                };
                SchemaAndValue::of(new, value)
            }
        };
        Ok(Some(self.part.put(record, new)))
    }
}

/// Returns the timestamp representation that a schema describes.
fn form_of(schema: &Schema) -> Result<TimestampForm, DataError> {
    match (Logical::of(schema), schema.kind()) {
        (Some(Logical::Timestamp), _) => Ok(TimestampForm::Timestamp),
        (Some(Logical::Date), _) => Ok(TimestampForm::Date),
        (Some(Logical::Time), _) => Ok(TimestampForm::Time),
        (_, Type::String) => Ok(TimestampForm::Text),
        (_, Type::Int64) => Ok(TimestampForm::Unix),
        (_, kind) => {
            Err(DataError::unfit(format!("schema type {} is not a timestamp type", kind.name())))
        }
    }
}

impl TimestampConverter {
    fn target_schema(&self, old: &Schema) -> Schema {
        let schema = match self.target {
            TimestampForm::Text => Type::String.into(),
            TimestampForm::Unix => Type::Int64.into(),
            TimestampForm::Date => Logical::Date.schema(),
            TimestampForm::Time => Logical::Time.schema(),
            TimestampForm::Timestamp => Logical::Timestamp.schema(),
        };
        schema.optional(old.is_optional())
    }

    fn schema(&self, schema: &Schema, name: &str) -> Result<Schema, DataError> {
        let old =
            schema.fields().ok_or_else(|| DataError::unfit("the schema is not a struct schema"))?;
        let mut fields = Fields::default();
        for field in old.iter() {
            let is_target = *field.name == *name;
            let field_schema =
                if is_target { self.target_schema(&field.schema) } else { field.schema.clone() };
            fields.add(field.name.clone(), field_schema);
        }

        let new = Schema::like(Type::Struct(fields), schema).optional(schema.is_optional());
        match schema.default_value() {
            Value::Struct(row) => {
                let default = self.row(row, &new, name)?;
                Ok(new.with_default(default))
            }
            _ => Ok(new),
        }
    }

    fn map(&self, map: &Map, field: &str) -> Result<Value, DataError> {
        let mut new = map.clone();
        let value = map.get(&name(field)).unwrap_or(&Value::Null);
        new.insert(name(field), self.convert_schemaless(value)?);
        Ok(Value::Map(new.into()))
    }

    fn row(&self, row: &Struct, schema: &Schema, name: &str) -> Result<Value, DataError> {
        let mut new = new_struct(schema)?;
        for (index, (field, value)) in row.entries().enumerate() {
            let mut value = value_or_default(field, value, self.replace_null);
            if *field.name == *name {
                value = self.convert(form_of(&field.schema)?, &value)?;
            }
            new.put_at(index, value)?;
        }
        Ok(new.into())
    }

    /// Converts a schemaless timestamp, inferring its representation from the value's type.
    fn convert_schemaless(&self, value: &Value) -> Result<Value, DataError> {
        let form = match value {
            Value::Null => return Ok(Value::Null),
            Value::Moment(_) => TimestampForm::Timestamp,
            Value::Int64(_) => TimestampForm::Unix,
            Value::String(_) => TimestampForm::Text,
            value => {
                return Err(DataError::unfit(format!(
                    "cannot convert {} to a timestamp",
                    value.kind_name()
                )));
            }
        };
        self.convert(form, value)
    }

    fn convert(&self, form: TimestampForm, value: &Value) -> Result<Value, DataError> {
        let ms = match (form, value) {
            (_, Value::Null) => return Ok(Value::Null),
            (TimestampForm::Text, Value::String(text)) => self.parse_text(text)?,
            (TimestampForm::Unix, Value::Int64(count)) => self.precision.milliseconds(*count)?,
            (
                TimestampForm::Date | TimestampForm::Time | TimestampForm::Timestamp,
                Value::Moment(ms),
            ) => *ms,
            (_, value) => {
                return Err(DataError::unfit(format!(
                    "cannot convert {} to a timestamp",
                    value.kind_name()
                )));
            }
        };
        Ok(match self.target {
            TimestampForm::Text => Value::text(self.format_millis(ms)?),
            TimestampForm::Unix => Value::Int64(self.precision.count(ms)?),
            // A date is the start of the day, and a time is the rest.
            TimestampForm::Date => Value::Moment(ms - ms.rem_euclid(DAY)),
            TimestampForm::Time => Value::Moment(ms.rem_euclid(DAY)),
            TimestampForm::Timestamp => Value::Moment(ms),
        })
    }

    fn parse_text(&self, text: &str) -> Result<i64, DataError> {
        let read = self.format.as_ref().and_then(|format| format.parse(text));
        read.ok_or_else(|| {
            let length = text.chars().count();
            DataError::unfit(format!("a string of {length} characters does not match {FORMAT}"))
        })
    }

    fn format_millis(&self, ms: i64) -> Result<String, DataError> {
        let text = self.format.as_ref().and_then(|format| format.format(ms));
        text.ok_or_else(|| DataError::unfit("the timestamp is outside the years 1583 to 9999"))
    }
}

impl Precision {
    fn milliseconds(self, count: i64) -> Result<i64, DataError> {
        match self {
            Self::Seconds => count.checked_mul(1000).ok_or_else(overflow_error),
            Self::Milliseconds => Ok(count),
            Self::Microseconds => Ok(count / 1000),
            Self::Nanoseconds => Ok(count / 1_000_000),
        }
    }

    fn count(self, ms: i64) -> Result<i64, DataError> {
        match self {
            Self::Seconds => Ok(ms / 1000),
            Self::Milliseconds => Ok(ms),
            Self::Microseconds => ms.checked_mul(1000).ok_or_else(overflow_error),
            Self::Nanoseconds => ms.checked_mul(1_000_000).ok_or_else(overflow_error),
        }
    }
}

fn overflow_error() -> DataError {
    DataError::unfit("the timestamp exceeds 64 bits after unit conversion")
}

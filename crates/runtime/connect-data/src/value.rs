//! Kafka Connect values, with or without a schema.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexMap;

use crate::decimal::Decimal;
use crate::error::DataError;
use crate::fit;
use crate::schema::{Fields, Schema};

/// A map that preserves insertion order. Equality ignores the order.
pub type Map = IndexMap<Value, Value>;

/// A Kafka Connect value. Clones share the content.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Value {
    #[default]
    Null,
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64),
    String(Arc<str>),
    Bytes(Bytes),
    Decimal(Arc<Decimal>),
    /// A value of the logical type Date, Time or Timestamp, in milliseconds since the Unix epoch.
    /// The schema determines the logical type.
    Moment(i64),
    Array(Arc<Vec<Value>>),
    Map(Arc<Map>),
    Struct(Arc<Struct>),
}

impl Value {
    /// Creates a string value.
    pub fn text(text: impl Into<Arc<str>>) -> Self {
        Self::String(text.into())
    }

    /// Creates an array value.
    pub fn array(items: Vec<Self>) -> Self {
        Self::Array(Arc::new(items))
    }

    /// Creates a map value. If two entries have the same key, the last value is kept.
    pub fn map(entries: impl IntoIterator<Item = (Self, Self)>) -> Self {
        Self::Map(Arc::new(entries.into_iter().collect()))
    }

    /// Returns true if the value is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns a description of the value's type for error messages.
    pub const fn kind_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "a boolean",
            Self::Int8(_) => "an int8",
            Self::Int16(_) => "an int16",
            Self::Int32(_) => "an int32",
            Self::Int64(_) => "an int64",
            Self::Float32(_) => "a float32",
            Self::Float64(_) => "a float64",
            Self::String(_) => "a string",
            Self::Bytes(_) => "bytes",
            Self::Decimal(_) => "a decimal",
            Self::Moment(_) => "a date or time",
            Self::Array(_) => "an array",
            Self::Map(_) => "a map",
            Self::Struct(_) => "a struct",
        }
    }
}

impl From<Decimal> for Value {
    fn from(decimal: Decimal) -> Self {
        Self::Decimal(Arc::new(decimal))
    }
}

impl From<Struct> for Value {
    fn from(row: Struct) -> Self {
        Self::Struct(Arc::new(row))
    }
}

/// Compares as Java's `equals` does: NaN equals NaN, and 0.0 differs from -0.0.
impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Boolean(a), Self::Boolean(b)) => a == b,
            (Self::Int8(a), Self::Int8(b)) => a == b,
            (Self::Int16(a), Self::Int16(b)) => a == b,
            (Self::Int32(a), Self::Int32(b)) => a == b,
            (Self::Int64(a), Self::Int64(b)) | (Self::Moment(a), Self::Moment(b)) => a == b,
            (Self::Float32(a), Self::Float32(b)) => {
                a.to_bits() == b.to_bits() || a.is_nan() && b.is_nan()
            }
            (Self::Float64(a), Self::Float64(b)) => {
                a.to_bits() == b.to_bits() || a.is_nan() && b.is_nan()
            }
            (Self::String(a), Self::String(b)) => a == b,
            (Self::Bytes(a), Self::Bytes(b)) => a == b,
            (Self::Decimal(a), Self::Decimal(b)) => a == b,
            (Self::Array(a), Self::Array(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a == b,
            (Self::Struct(a), Self::Struct(b)) => a == b,
            _ => false,
        }
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
        match self {
            Self::Null => {}
            Self::Boolean(value) => value.hash(state),
            Self::Int8(value) => value.hash(state),
            Self::Int16(value) => value.hash(state),
            Self::Int32(value) => value.hash(state),
            Self::Int64(value) | Self::Moment(value) => value.hash(state),
            Self::Float32(value) if value.is_nan() => {}
            Self::Float32(value) => value.to_bits().hash(state),
            Self::Float64(value) if value.is_nan() => {}
            Self::Float64(value) => value.to_bits().hash(state),
            Self::String(value) => value.hash(state),
            Self::Bytes(value) => value.hash(state),
            Self::Decimal(value) => value.hash(state),
            Self::Array(items) => items.hash(state),
            // Equality ignores the order of entries, so the hash must too.
            Self::Map(entries) => entries.len().hash(state),
            Self::Struct(row) => row.values.hash(state),
        }
    }
}

/// A struct value: a schema and one value per field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Struct {
    schema: Schema,
    values: Vec<Value>,
}

impl Struct {
    /// Creates a struct with all fields null. Returns `None` if `schema` is not a struct schema.
    pub fn new(schema: &Schema) -> Option<Self> {
        let values = vec![Value::Null; schema.fields()?.len()];
        Some(Self { schema: schema.clone(), values })
    }

    /// Returns the struct's schema.
    pub const fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Sets a field.
    ///
    /// # Errors
    /// Fails if the field does not exist or the value does not match its schema.
    pub fn put(&mut self, name: &str, value: Value) -> Result<(), DataError> {
        let place = self
            .schema
            .fields()
            .and_then(|fields| fields.place(name))
            .ok_or_else(|| DataError::unfit(format!("the struct has no field {name:?}")))?;
        self.put_at(place, value)
    }

    /// Sets the field at index `place`.
    ///
    /// # Errors
    /// Fails in the same cases as [`put`](Self::put).
    pub fn put_at(&mut self, place: usize, value: Value) -> Result<(), DataError> {
        let field = self.schema.fields().and_then(|fields| fields.iter().nth(place));
        let (Some(field), Some(held)) = (field, self.values.get_mut(place)) else {
            return Err(DataError::unfit(format!("the struct has no field number {place}")));
        };
        fit::check(&field.schema, &value)
            .map_err(|error| DataError::unfit(format!("field {:?}: {error}", field.name)))?;
        *held = value;
        Ok(())
    }

    /// Returns the stored value at index `place`, or null if the index is out of range.
    pub fn at(&self, place: usize) -> &Value {
        self.values.get(place).unwrap_or(&Value::Null)
    }

    /// Returns a field's stored value, or `None` if the field does not exist.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.values.get(self.schema.fields()?.place(name)?)
    }

    /// Returns a field's value, or `None` if the field does not exist. With `replace_null`, a null
    /// is replaced by the field's default.
    pub fn read(&self, name: &str, replace_null: bool) -> Option<&Value> {
        let value = self.get(name)?;
        let field = self.schema.fields()?.get(name)?;
        Some(if value.is_null() && replace_null { field.schema.default_value() } else { value })
    }

    /// Iterates over the fields and their stored values.
    pub fn entries(&self) -> impl Iterator<Item = (&crate::Field, &Value)> {
        self.schema.fields().map(Fields::iter).unwrap_or_default().zip(&self.values)
    }

    /// Checks that every required field has a value or a default.
    ///
    /// # Errors
    /// Fails with the name of the first field that has neither.
    pub fn validate(&self) -> Result<(), DataError> {
        for (field, value) in self.entries() {
            if value.is_null() && !field.schema.default_value().is_null() {
                continue;
            }
            fit::check(&field.schema, value)
                .map_err(|error| DataError::unfit(format!("field {:?}: {error}", field.name)))?;
        }
        Ok(())
    }
}

/// A value with an optional schema. Without a schema, the type is inferred from the value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SchemaAndValue {
    /// The schema, or `None` for a schemaless value.
    pub schema: Option<Schema>,
    /// The value.
    pub value: Value,
}

/// A record header. A record may have several headers with the same name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header {
    /// The header's name.
    pub name: Arc<str>,
    /// The header's value.
    pub value: SchemaAndValue,
}

impl SchemaAndValue {
    /// Wraps a value without a schema.
    pub const fn schemaless(value: Value) -> Self {
        Self { schema: None, value }
    }

    /// Pairs a value with its schema.
    pub fn of(schema: impl Into<Schema>, value: Value) -> Self {
        Self { schema: Some(schema.into()), value }
    }
}

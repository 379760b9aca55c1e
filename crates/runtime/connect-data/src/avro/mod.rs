//! Converts Connect schemas and values to Avro schemas and binary data, compatibly with Confluent's
//! `AvroConverter`.
//!
//! Schema details that Avro cannot express are kept in extra attributes.

mod continuation;
mod decode;
mod default;
mod definition;
mod encode;
mod node;

use std::collections::HashMap;
use std::sync::Arc;

use crate::error::DataError;
use crate::schema::Schema;
use crate::value::{SchemaAndValue, Value};

pub(crate) use continuation::continued;
use node::Node;

/// A parsed Avro schema, as a registry stores it under an id.
#[derive(Clone, Debug)]
pub struct AvroSchema {
    root: Arc<Node>,
    text: Arc<str>,
}

impl AvroSchema {
    /// Parses the JSON of a schema.
    ///
    /// # Errors
    /// Fails if the schema is invalid or has no Connect equivalent, such as a recursive type or a
    /// field of type null.
    pub fn parse(text: &str) -> Result<Self, DataError> {
        Self::linked(text, HashMap::new())
    }

    /// Parses an Avro schema that refers to named types defined elsewhere. `references` maps each
    /// such type's full name to its definition.
    pub(crate) fn linked(
        text: &str,
        references: HashMap<String, serde_json::Value>,
    ) -> Result<Self, DataError> {
        Ok(Self { root: node::parse(text, references)?, text: text.into() })
    }

    /// Returns the Avro schema for a Connect schema.
    ///
    /// # Errors
    /// Fails if Avro cannot represent the schema, for example because of an invalid name or two
    /// different structs with one name.
    pub fn of(schema: &Schema) -> Result<Self, DataError> {
        Self::parse(&definition::of(schema)?.to_string())
    }

    /// Returns the schema's JSON text.
    pub const fn text(&self) -> &Arc<str> {
        &self.text
    }

    /// Returns the equivalent Connect schema, or `None` for the type null.
    pub fn schema(&self) -> Option<&Schema> {
        self.root.schema.as_ref()
    }

    /// Encodes a value as Avro binary data.
    ///
    /// # Errors
    /// Fails if the value does not match the schema.
    pub fn encode(&self, value: &Value) -> Result<Vec<u8>, DataError> {
        let mut out = Vec::new();
        self.append(value, false, &mut out)?;
        Ok(out)
    }

    /// Appends the Avro encoding of `value` to `out`. If `keep_null` is true, a null in an optional
    /// field is written as null instead of the field's default.
    pub(crate) fn append(
        &self,
        value: &Value,
        keep_null: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), DataError> {
        encode::value(&self.root, value, keep_null, out)
    }

    /// Decodes one value from all of `bytes`. As in Confluent's converter, a null value has no
    /// schema.
    ///
    /// # Errors
    /// Fails if the bytes do not match the schema.
    pub fn decode(&self, bytes: &[u8]) -> Result<SchemaAndValue, DataError> {
        let value = decode::value(&self.root, bytes)?;
        let schema = self.root.schema.clone().filter(|_| !value.is_null());
        Ok(SchemaAndValue { schema, value })
    }

    /// Decodes the first value of `bytes`, and advances `bytes` past it.
    ///
    /// # Errors
    /// Fails if the bytes do not match the schema.
    pub fn decode_next(&self, bytes: &mut &[u8]) -> Result<Value, DataError> {
        decode::next(&self.root, bytes)
    }
}

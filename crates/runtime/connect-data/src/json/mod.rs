//! Connect's JsonConverter: values as JSON, with or without their schema. It uses no other folder.

mod read;
mod read_schema;
mod write;
mod write_schema;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::cache::{Cache, new_cache};
use crate::error::DataError;
use crate::schema::Schema;
use crate::value::{SchemaAndValue, Value};

/// The output format of decimals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DecimalFormat {
    /// The unscaled bytes in Base64.
    #[default]
    Base64,
    /// A JSON number.
    Numeric,
}

/// The options of a [`JsonConverter`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JsonOptions {
    /// Whether each value is wrapped in an envelope together with its schema.
    pub schemas_enable: bool,
    /// The capacity of each schema cache, for serialization and for deserialization.
    pub schemas_cache_size: usize,
    /// The output format of decimals. See [`DecimalFormat`].
    pub decimal_format: DecimalFormat,
    /// Whether a null is read and written as the default of its schema.
    pub replace_null_with_default: bool,
    /// A fixed schema, as JSON text, for all values that are deserialized (`schema.content`). If
    /// set, the input is a bare payload without the `schema` and `payload` envelope.
    pub schema_content: Option<String>,
}

impl Default for JsonOptions {
    fn default() -> Self {
        Self {
            schemas_enable: true,
            schemas_cache_size: 1000,
            decimal_format: DecimalFormat::Base64,
            replace_null_with_default: true,
            schema_content: None,
        }
    }
}

/// A schema and its serialized JSON.
type Written = (Schema, Arc<[u8]>);

/// A converter between Connect values and JSON, compatible with Kafka Connect's JsonConverter.
#[derive(Debug)]
pub struct JsonConverter {
    options: JsonOptions,
    /// The schema of `schema.content`.
    fixed_schema: Option<Schema>,
    /// Parsed schemas, by their JSON text.
    read: Cache<Box<str>, Schema>,
    /// A cache of serialized schemas, keyed by each schema's memory address. Each entry keeps its
    /// schema alive, so that the address cannot be reused.
    serialized_schemas: Cache<usize, Written>,
}

impl JsonConverter {
    /// Creates a converter with these options.
    ///
    /// # Errors
    /// Fails if `schema.content` is not a valid schema.
    pub fn new(options: JsonOptions) -> Result<Self, DataError> {
        let fixed_schema = match &options.schema_content {
            Some(text) if options.schemas_enable => {
                read_schema::schema(&parse(text.as_bytes())?, options.replace_null_with_default)?
            }
            _ => None,
        };
        let size = options.schemas_cache_size;
        let read = new_cache(size);
        let serialized_schemas = new_cache(size);
        Ok(Self { options, fixed_schema, read, serialized_schemas })
    }

    /// Serializes a value. Returns `None` for a null without a schema.
    ///
    /// # Errors
    /// Fails if the value does not match its schema.
    pub fn from_connect(
        &self,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        if schema.is_none() && value.is_null() {
            return Ok(None);
        }

        let schema_text = match schema {
            Some(schema) if self.options.schemas_enable => Some(self.schema_text(schema)?),
            _ => None,
        };
        let schema_text = schema_text.as_deref().unwrap_or(b"null");
        let mut out = Vec::with_capacity(schema_text.len() + size_hint(value));
        let writer = write::Writer::new(&self.options);
        if self.options.schemas_enable {
            out.extend_from_slice(br#"{"schema":"#);
            out.extend_from_slice(schema_text);
            out.extend_from_slice(br#","payload":"#);
            writer.value(&mut out, schema, value)?;
            out.push(b'}');
        } else {
            writer.value(&mut out, schema, value)?;
        }
        Ok(Some(out.into()))
    }

    /// Serializes a schema to the JSON that the converter writes in the envelope's `schema` field.
    ///
    /// # Errors
    /// Fails if a default value does not match its schema.
    pub fn schema_json(schema: &Schema) -> Result<String, DataError> {
        let text = Self::new(JsonOptions::default())?.schema_text(schema)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    fn schema_text(&self, schema: &Schema) -> Result<Arc<[u8]>, DataError> {
        if let Some((_, text)) = self.serialized_schemas.lock().get(&schema.identity()) {
            return Ok(Arc::clone(text));
        }
        let mut out = Vec::new();
        write_schema::schema(&write::Writer::new(&self.options), &mut out, schema, None)?;
        let text: Arc<[u8]> = out.into();
        self.serialized_schemas.lock().put(schema.identity(), (schema.clone(), Arc::clone(&text)));
        Ok(text)
    }

    /// Deserializes a value.
    ///
    /// # Errors
    /// Fails if the bytes are not JSON, lack the envelope, or do not match the schema.
    pub fn to_connect(&self, bytes: Option<&[u8]>) -> Result<SchemaAndValue, DataError> {
        let Some(bytes) = bytes else { return Ok(SchemaAndValue::default()) };
        let (schema, payload) = if !self.options.schemas_enable {
            (None, parse(bytes)?)
        } else if let Some(fixed_schema) = &self.fixed_schema {
            (Some(fixed_schema.clone()), parse(bytes)?)
        } else {
            let (schema, payload) = envelope(bytes)?;
            (self.schema_of(schema.get())?, parse(payload.get().as_bytes())?)
        };
        let value =
            read::value(schema.as_ref(), Some(&payload), self.options.replace_null_with_default)?;
        Ok(SchemaAndValue { schema, value })
    }

    /// Deserializes a payload whose schema is given separately, as JSON text.
    pub(crate) fn with_schema(
        &self,
        schema: &str,
        payload: &[u8],
    ) -> Result<SchemaAndValue, DataError> {
        let schema = self.schema_of(schema)?;
        let replaces = self.options.replace_null_with_default;
        let value = read::value(schema.as_ref(), Some(&parse(payload)?), replaces)?;
        Ok(SchemaAndValue { schema, value })
    }

    /// Parses the JSON text of a schema. Returns `None` for null.
    pub(crate) fn parse_schema(text: &str) -> Result<Option<Schema>, DataError> {
        read_schema::schema(&parse(text.as_bytes())?, false)
    }

    fn schema_of(&self, text: &str) -> Result<Option<Schema>, DataError> {
        if let Some(schema) = self.read.lock().get(text) {
            return Ok(Some(schema.clone()));
        }
        let schema =
            read_schema::schema(&parse(text.as_bytes())?, self.options.replace_null_with_default)?;
        if let Some(schema) = &schema {
            self.read.lock().put(text.into(), schema.clone());
        }
        Ok(schema)
    }
}

/// Estimates a value's serialized size without its schema, so that a string is usually copied only
/// once.
fn size_hint(value: &Value) -> usize {
    const ENVELOPE: usize = 32;
    ENVELOPE + if let Value::String(text) = value { text.len() } else { 96 }
}

/// Prefix of the keys that `serde_json` reserves, and would interpret specially.
const RESERVED: &str = "$serde_json::private::";

/// Parses JSON. As in Connect, input that is only whitespace is null.
fn parse(bytes: &[u8]) -> Result<Json, DataError> {
    let text = validate_text(bytes)?;
    if text.trim_matches([' ', '\t', '\r', '\n']).is_empty() {
        return Ok(Json::Null);
    }
    serde_json::from_str(text).map_err(|error| not_json(&error))
}

/// Decodes the bytes as UTF-8, rejects `serde_json`'s reserved keys, and removes a byte order mark.
fn validate_text(bytes: &[u8]) -> Result<&str, DataError> {
    let text = std::str::from_utf8(bytes)
        .map_err(|_| DataError::unfit("the data is not valid JSON: invalid UTF-8"))?;
    if text.contains(RESERVED) {
        return Err(DataError::unfit(format!("JSON that contains {RESERVED:?} is not supported")));
    }
    // A byte order mark carries no information in UTF-8.
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

fn not_json(error: &serde_json::Error) -> DataError {
    DataError::unfit(format!("the data is not valid JSON: {error}"))
}

const NO_ENVELOPE: &str = "schemas.enable=true requires JSON with only the fields schema and payload; set it \
     to false for plain JSON";

/// Returns the raw `schema` and `payload` members of an envelope.
fn envelope(bytes: &[u8]) -> Result<(&RawValue, &RawValue), DataError> {
    let text = validate_text(bytes)?;
    let members: Vec<(Cow<'_, str>, &RawValue)> = members(text)?;
    let find =
        |name: &str| members.iter().rev().find(|(member, _)| member == name).map(|(_, raw)| *raw);
    let has_other_member = members.iter().any(|(name, _)| name != "schema" && name != "payload");
    match (find("schema"), find("payload")) {
        (Some(schema), Some(payload)) if !has_other_member => Ok((schema, payload)),
        _ => Err(DataError::unfit(NO_ENVELOPE)),
    }
}

fn members(text: &str) -> Result<Vec<(Cow<'_, str>, &RawValue)>, DataError> {
    use serde::de::{Deserializer, MapAccess, Visitor};
    /// The maximum number of object members to collect. An envelope has only two, so this many
    /// suffice to reject a larger object.
    const MAX_MEMBERS: usize = 8;
    struct Members;
    #[derive(serde::Deserialize)]
    struct Name<'a>(#[serde(borrow)] Cow<'a, str>);
    impl<'de> Visitor<'de> for Members {
        type Value = Vec<(Cow<'de, str>, &'de RawValue)>;
        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("an object with the fields schema and payload")
        }
        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut members = Vec::new();
            while let Some((Name(name), value)) = map.next_entry::<Name<'de>, &RawValue>()? {
                if members.len() < MAX_MEMBERS {
                    members.push((name, value));
                }
            }
            Ok(members)
        }
    }
    let mut parser = serde_json::Deserializer::from_str(text);
    let members = parser.deserialize_map(Members).map_err(|error| {
        if error.is_data() { DataError::unfit(NO_ENVELOPE) } else { not_json(&error) }
    })?;
    parser.end().map_err(|error| not_json(&error))?;
    Ok(members)
}

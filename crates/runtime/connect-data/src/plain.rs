//! The converters that need no external service, by Connect's class names.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use highwater_config::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem};

use crate::error::DataError;
use crate::json::{DecimalFormat, JsonConverter, JsonOptions};
use crate::primitive::Primitive;
use crate::schema::{Schema, Type};
use crate::value::{SchemaAndValue, Value};
use crate::{infer, text};

/// A converter that needs no external service, for a record's key, value or headers.
#[derive(Debug)]
pub enum PlainConverter {
    /// `org.apache.kafka.connect.json.JsonConverter`.
    Json(Box<JsonConverter>),
    /// `org.apache.kafka.connect.storage.StringConverter`.
    String,
    /// `org.apache.kafka.connect.converters.ByteArrayConverter`.
    ByteArray,
    /// `BooleanConverter` or one of the number converters in the same package.
    Primitive(Primitive),
    /// `org.apache.kafka.connect.storage.SimpleHeaderConverter`, for headers only.
    SimpleHeader,
}

/// The class names of the plain converters, except the header-only one.
pub const PLAIN_CONVERTERS: &[&str] = &[
    "org.apache.kafka.connect.json.JsonConverter",
    "org.apache.kafka.connect.storage.StringConverter",
    "org.apache.kafka.connect.converters.ByteArrayConverter",
    "org.apache.kafka.connect.converters.BooleanConverter",
    "org.apache.kafka.connect.converters.ShortConverter",
    "org.apache.kafka.connect.converters.IntegerConverter",
    "org.apache.kafka.connect.converters.LongConverter",
    "org.apache.kafka.connect.converters.FloatConverter",
    "org.apache.kafka.connect.converters.DoubleConverter",
];

/// The class name of the header-only converter. The other plain converters can also convert
/// headers.
pub const SIMPLE_HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";

pub(crate) const SCHEMAS_ENABLE: &str = "schemas.enable";
const CACHE_SIZE: &str = "schemas.cache.size";
const DECIMAL_FORMAT: &str = "decimal.format";
const REPLACE_NULL: &str = "replace.null.with.default";
const SCHEMA_CONTENT: &str = "schema.content";
const ENCODING: &str = "converter.encoding";

/// Returns a plain converter's configuration keys, without a prefix such as `value.converter.`.
/// Returns `None` for another class.
pub(crate) fn keys(class: &str) -> Option<Vec<ConfigKey>> {
    Some(match simple_name(class)? {
        "JsonConverter" => json_keys(),
        "StringConverter" => vec![ConfigKey::new(
            ENCODING,
            KeyType::String,
            Some("UTF-8"),
            Importance::High,
            "Text encoding. Only UTF-8 is supported.",
        )],
        _ => Vec::new(),
    })
}

pub(crate) fn json_keys() -> Vec<ConfigKey> {
    vec![
        ConfigKey::new(
            SCHEMAS_ENABLE,
            KeyType::Boolean,
            Some("true"),
            Importance::High,
            "Whether each value is wrapped in an envelope together with its schema.",
        ),
        ConfigKey::new(
            CACHE_SIZE,
            KeyType::Int { min: 0, max: 1_000_000 },
            Some("1000"),
            Importance::High,
            "Number of schemas cached in each direction.",
        ),
        ConfigKey::new(
            DECIMAL_FORMAT,
            KeyType::String,
            Some("BASE64"),
            Importance::Low,
            "Output format for decimals: BASE64, or NUMERIC for JSON numbers. Both formats are accepted on \
             input.",
        ),
        ConfigKey::new(
            REPLACE_NULL,
            KeyType::Boolean,
            Some("true"),
            Importance::Low,
            "Whether to replace null with the schema's default value, if there is one, when reading and \
             writing.",
        ),
        ConfigKey::new(
            SCHEMA_CONTENT,
            KeyType::String,
            Some(""),
            Importance::High,
            "Schema, as JSON, for all values that are read; the values then contain no schema. If empty, each \
             value contains its own schema.",
        ),
    ]
}

/// The schema shared by all deserialized strings. A single instance is used because schema caches
/// are keyed by memory address.
static OPTIONAL_STRING: LazyLock<Schema> =
    LazyLock::new(|| Schema::new(Type::String).optional(true));
static OPTIONAL_BYTES: LazyLock<Schema> = LazyLock::new(|| Schema::new(Type::Bytes).optional(true));

/// Returns a converter's simple class name, given its full name, its simple name, or that name
/// without `Converter`.
fn simple_name(class: &str) -> Option<&'static str> {
    let all = PLAIN_CONVERTERS.iter().chain([&SIMPLE_HEADER_CONVERTER]);
    let simple = |full: &'static str| full.rsplit_once('.').map_or(full, |(_, simple)| simple);
    all.copied()
        .find(|full| {
            *full == class
                || simple(full) == class
                || simple(full).strip_suffix("Converter") == Some(class)
        })
        .map(simple)
}

impl PlainConverter {
    /// Creates the converter of a class. The keys of `options` have no prefix such as
    /// `value.converter.`. Unknown keys are ignored.
    ///
    /// # Errors
    /// Fails if the class is unknown or a value is invalid.
    pub fn new(class: &str, options: &BTreeMap<String, String>) -> Result<Self, Vec<Problem>> {
        let Some(keys) = keys(class) else {
            let known = PLAIN_CONVERTERS.join(", ");
            return Err(vec![Problem::new(
                "",
                format!("is not a known converter; valid converters are {known}"),
            )]);
        };

        let config = ConfigDef::new(keys).parse_known(options)?;
        Ok(match simple_name(class).unwrap_or_default() {
            "JsonConverter" => Self::Json(Box::new(json(&config)?)),
            "StringConverter" => string_converter(&config)?,
            "ByteArrayConverter" => Self::ByteArray,
            "BooleanConverter" => Self::Primitive(Primitive::Boolean),
            "ShortConverter" => Self::Primitive(Primitive::Short),
            "IntegerConverter" => Self::Primitive(Primitive::Integer),
            "LongConverter" => Self::Primitive(Primitive::Long),
            "FloatConverter" => Self::Primitive(Primitive::Float),
            "DoubleConverter" => Self::Primitive(Primitive::Double),
            _ => Self::SimpleHeader,
        })
    }

    /// Serializes a value. Returns `None` for null bytes.
    ///
    /// # Errors
    /// Fails if this converter cannot write the value, or if the value does not match its schema.
    pub fn from_connect(
        &self,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        match (self, value) {
            (Self::Json(converter), _) => converter.from_connect(schema, value),
            (Self::Primitive(primitive), _) => primitive.write(schema, value),
            (Self::ByteArray, _) if schema.is_some_and(|schema| *schema.kind() != Type::Bytes) => {
                Err(DataError::unfit("the byte array converter requires a bytes schema"))
            }
            (_, Value::Null) => Ok(None),
            (Self::ByteArray, Value::Bytes(bytes)) => Ok(Some(bytes.clone())),
            (Self::ByteArray, _) => {
                Err(DataError::unfit(format!("expected bytes, found {}", value.kind_name())))
            }
            (Self::String, Value::String(text)) => {
                Ok(Some(Bytes::copy_from_slice(text.as_bytes())))
            }
            (Self::String, _) => text::java(value).map(|text| Some(text.into())),
            (Self::SimpleHeader, _) => text::of(value).map(|text| Some(text.into())),
        }
    }

    /// Deserializes a value.
    ///
    /// # Errors
    /// Fails if this converter cannot read the bytes.
    pub fn to_connect(&self, bytes: Option<&Bytes>) -> Result<SchemaAndValue, DataError> {
        match self {
            Self::Json(converter) => converter.to_connect(bytes.map(AsRef::as_ref)),
            Self::Primitive(primitive) => primitive.read(bytes.map(AsRef::as_ref)),
            Self::ByteArray => {
                let value = bytes.map_or(Value::Null, |bytes| Value::Bytes(bytes.clone()));
                Ok(SchemaAndValue::of(OPTIONAL_BYTES.clone(), value))
            }
            Self::String => {
                let value = bytes.map(|bytes| decode_utf8(bytes).map(Value::text)).transpose()?;
                Ok(SchemaAndValue::of(OPTIONAL_STRING.clone(), value.unwrap_or_default()))
            }
            Self::SimpleHeader => match bytes {
                None => Ok(SchemaAndValue::default()),
                Some(bytes) => Ok(match decode_utf8(bytes) {
                    Ok(text) => infer::parse(text),
                    // A binary header is meant for another consumer, and is no reason to reject the
                    // record.
                    Err(_) => SchemaAndValue::of(Type::Bytes, Value::Bytes(bytes.clone())),
                }),
            },
        }
    }
}

/// Decodes UTF-8 strictly. Connect would substitute replacement characters instead.
fn decode_utf8(bytes: &[u8]) -> Result<&str, DataError> {
    std::str::from_utf8(bytes).map_err(|_| DataError::unfit("the data is not valid UTF-8"))
}

pub(crate) fn json(config: &Config) -> Result<JsonConverter, Vec<Problem>> {
    let decimal_format = match config.text(DECIMAL_FORMAT) {
        text if text.eq_ignore_ascii_case("BASE64") => DecimalFormat::Base64,
        text if text.eq_ignore_ascii_case("NUMERIC") => DecimalFormat::Numeric,
        _ => return Err(vec![Problem::new(DECIMAL_FORMAT, "must be BASE64 or NUMERIC")]),
    };
    let content = config.text(SCHEMA_CONTENT);
    JsonConverter::new(JsonOptions {
        schemas_enable: config.flag(SCHEMAS_ENABLE),
        schemas_cache_size: usize::try_from(config.int(CACHE_SIZE)).unwrap_or(0),
        decimal_format,
        replace_null_with_default: config.flag(REPLACE_NULL),
        schema_content: (!content.is_empty()).then(|| content.to_owned()),
    })
    .map_err(|error| vec![Problem::new(SCHEMA_CONTENT, format!("is not a valid schema: {error}"))])
}

fn string_converter(config: &Config) -> Result<PlainConverter, Vec<Problem>> {
    match config.text(ENCODING).to_ascii_uppercase().as_str() {
        "UTF-8" | "UTF8" => Ok(PlainConverter::String),
        _ => Err(vec![Problem::new(ENCODING, "must be UTF-8, the only supported encoding")]),
    }
}

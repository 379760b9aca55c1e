//! Looks up converters by class name: the self-contained ones, those with a schema registry, and
//! CloudEvents.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_config::{ConfigKey, Problem, nearest};

use crate::apicurio::{self, ApicurioConverter, Language};
use crate::avro_converter::{self, AVRO_CONVERTER, AvroConverter};
use crate::cloud_events::{self, CLOUD_EVENTS_CONVERTER, CloudEventsConverter};
use crate::error::DataError;
use crate::plain::{self, PLAIN_CONVERTERS, PlainConverter, SIMPLE_HEADER_CONVERTER};
use crate::registry::Registry;
use crate::role::Role;
use crate::schema::Schema;
use crate::value::{Header, SchemaAndValue, Value};

/// A converter between values and bytes for one part of a record: its key, its value or a header.
#[derive(Debug)]
pub enum Converter {
    /// A converter that needs no external service.
    Plain(PlainConverter),
    /// `io.confluent.connect.avro.AvroConverter`.
    Avro(Box<AvroConverter>),
    /// `io.debezium.converters.CloudEventsConverter`, which only writes values.
    CloudEvents(Box<CloudEventsConverter>),
    /// Apicurio's `AvroConverter` or `ExtJsonConverter`.
    Apicurio(Box<ApicurioConverter>),
}

/// Returns the class names of the converters available for a role.
pub fn converters(role: Role) -> Vec<&'static str> {
    let role_specific = if role == Role::Header { SIMPLE_HEADER_CONVERTER } else { AVRO_CONVERTER };
    let value_only = (role == Role::Value).then_some(CLOUD_EVENTS_CONVERTER);
    let apicurio = [apicurio::AVRO_CLASS, apicurio::JSON_CLASS];
    let apicurio = apicurio.into_iter().filter(|_| role != Role::Header);
    PLAIN_CONVERTERS
        .iter()
        .copied()
        .chain([role_specific])
        .chain(value_only)
        .chain(apicurio)
        .collect()
}

/// Returns a converter's configuration keys, without a prefix such as `value.converter.`. Returns
/// `None` for an unknown class.
pub fn converter_keys(class: &str) -> Option<Vec<ConfigKey>> {
    if is_avro(class) {
        Some(avro_converter::keys())
    } else if is_cloud_events(class) {
        Some(cloud_events::options::all_keys())
    } else if let Some(language) = Language::of_class(class) {
        Some(apicurio::options::keys(language))
    } else {
        plain::keys(class)
    }
}

fn is_cloud_events(class: &str) -> bool {
    matches!(class, CLOUD_EVENTS_CONVERTER | "CloudEventsConverter" | "CloudEvents")
}

fn is_avro(class: &str) -> bool {
    class == AVRO_CONVERTER || class == "AvroConverter" || class == "Avro"
}

/// Options that every Connect converter accepts. Their values are ignored.
const COMMON_OPTIONS: [&str; 2] = ["converter.type", "plugin.version"];

/// Returns the options that a class accepts, including those without effect.
fn options_of(class: &str) -> Vec<&'static str> {
    let mut options = COMMON_OPTIONS.to_vec();
    if is_avro(class) {
        options.extend(avro_converter::options());
    } else if is_cloud_events(class) {
        options.extend(cloud_events::options::names());
    } else if let Some(language) = Language::of_class(class) {
        options.extend(apicurio::options::names(language));
    } else {
        options.extend(plain::keys(class).unwrap_or_default().iter().map(|key| key.name));
    }
    options
}

/// Returns an error for each option that no converter recognizes, so that misspellings are not
/// silently ignored.
///
/// `prefix` is prepended to any suggested name. Options that belong to a different converter are
/// reported by [`idle_options`] instead.
pub fn unknown_options(options: &BTreeMap<String, String>, prefix: &str) -> Vec<Problem> {
    let known: Vec<_> = converters(Role::Value).into_iter().flat_map(options_of).collect();
    let unknown = options.keys().filter(|name| {
        !known.contains(&name.as_str()) && !apicurio::options::MISSPELT.contains(&name.as_str())
    });
    let message = |name: &String| match nearest(name, known.iter().copied()) {
        Some(right) => format!("is not a converter option; did you mean {prefix}{right}?"),
        None => "is not a converter option".to_owned(),
    };
    unknown.map(|name| Problem::new(name, message(name))).collect()
}

/// Returns the names in `options` that the converter `class` does not recognize. Such options are
/// often left over from a previously configured converter.
pub fn idle_options<'a>(class: &str, options: &'a BTreeMap<String, String>) -> Vec<&'a str> {
    let known = options_of(class);
    options.keys().map(String::as_str).filter(|name| !known.contains(name)).collect()
}

impl Converter {
    /// Creates the converter of a class. The keys of `options` have no prefix such as
    /// `value.converter.`. Unknown keys are left to [`unknown_options`] and [`idle_options`].
    ///
    /// # Errors
    /// Fails if the class is not available for this role, or if a value is invalid. A problem with
    /// the class itself has an empty key.
    pub fn new(
        class: &str,
        options: &BTreeMap<String, String>,
        role: Role,
    ) -> Result<Self, Vec<Problem>> {
        if is_cloud_events(class) && role == Role::Value {
            return CloudEventsConverter::new(options)
                .map(|converter| Self::CloudEvents(Box::new(converter)));
        }
        if let Some(language) = Language::of_class(class).filter(|_| role != Role::Header) {
            return ApicurioConverter::new(language, options, role)
                .map(|converter| Self::Apicurio(Box::new(converter)));
        }

        let avro = is_avro(class);
        if avro && role != Role::Header {
            return AvroConverter::new(options, role)
                .map(|converter| Self::Avro(Box::new(converter)));
        }

        // The empty arms are classes that are unknown, or not valid for this role.
        match (avro, PlainConverter::new(class, options)) {
            (false, Ok(PlainConverter::SimpleHeader)) if role != Role::Header => {}
            (false, Ok(converter)) => return Ok(Self::Plain(converter)),
            (false, Err(problems)) if plain::keys(class).is_some() => return Err(problems),
            _ => {}
        }

        let known = converters(role).join(", ");
        Err(vec![Problem::new(
            "",
            format!("is not a valid converter for this setting; valid converters are {known}"),
        )])
    }

    /// Serializes a value for a topic. Returns `None` for null bytes.
    ///
    /// # Errors
    /// Fails if this converter cannot write the value, or if the registry does not accept its
    /// schema.
    pub async fn write(
        &self,
        topic: &str,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        self.write_with_headers(topic, &[], schema, value).await
    }

    /// Serializes a value for a topic, given the record's headers. The CloudEvents converter can
    /// take attributes from those headers.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized, the registry rejects its schema, or a required
    /// header is missing.
    pub async fn write_with_headers(
        &self,
        topic: &str,
        headers: &[Header],
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        match self {
            Self::Plain(converter) => converter.from_connect(schema, value),
            Self::Avro(converter) => converter.from_connect(topic, schema, value).await,
            // Boxed, so that the futures of the other converters stay small.
            Self::CloudEvents(converter) => {
                Box::pin(converter.write(topic, headers, schema, value)).await
            }
            Self::Apicurio(converter) => {
                Box::pin(converter.write(topic, schema, value, None)).await
            }
        }
    }

    /// Serializes a record's key or value, and appends to `added` any headers that the converter
    /// produces. Apicurio's Avro converter stores the schema id in such a header.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized, the registry rejects its schema, or a required
    /// header is missing.
    pub async fn write_record(
        &self,
        topic: &str,
        headers: &[Header],
        part: &SchemaAndValue,
        added: &mut Vec<(Cow<'static, str>, Bytes)>,
    ) -> Result<Option<Bytes>, DataError> {
        let schema = part.schema.as_ref();
        let value = &part.value;
        match self {
            Self::Apicurio(converter) => {
                Box::pin(converter.write(topic, schema, value, Some(added))).await
            }
            _ => self.write_with_headers(topic, headers, schema, value).await,
        }
    }

    /// Returns true if the converter itself writes and reads the record header of this name.
    pub fn owns_header(&self, name: &str) -> bool {
        matches!(self, Self::Apicurio(converter) if converter.owns_header(name))
    }

    /// Returns true if the schema registry's last response showed that its URL or login is wrong.
    /// A [`DataError::RegistryRefused`] is then no fault of the record, and the next one fails too.
    pub fn has_misconfigured_registry(&self) -> bool {
        let registry = match self {
            Self::Plain(_) => None,
            Self::Avro(converter) => Some(converter.registry()),
            Self::CloudEvents(converter) => converter.registry(),
            Self::Apicurio(converter) => Some(converter.registry()),
        };
        registry.is_some_and(Registry::is_misconfigured)
    }

    /// Returns the name of the option that holds the address of the converter's schema registry.
    pub const fn registry_option(&self) -> &'static str {
        match self {
            Self::Apicurio(_) => apicurio::options::URL,
            _ => avro_converter::URL,
        }
    }

    /// Deserializes a value.
    ///
    /// # Errors
    /// Fails if this converter cannot read the bytes, or if the registry does not know their
    /// schema.
    pub async fn read(&self, bytes: Option<&Bytes>) -> Result<SchemaAndValue, DataError> {
        self.read_record(bytes, &[]).await
    }

    /// Deserializes a record's key or value, given the record's headers, which may hold the schema
    /// id.
    ///
    /// # Errors
    /// Fails if this converter cannot read the bytes, or if the registry does not know their
    /// schema.
    pub async fn read_record(
        &self,
        bytes: Option<&Bytes>,
        headers: &[(String, Bytes)],
    ) -> Result<SchemaAndValue, DataError> {
        match self {
            Self::Apicurio(converter) => {
                Box::pin(converter.read(bytes.map(AsRef::as_ref), headers)).await
            }
            Self::Plain(converter) => converter.to_connect(bytes),
            Self::Avro(converter) => converter.to_connect(bytes.map(AsRef::as_ref)).await,
            Self::CloudEvents(_) => Err(DataError::unfit(
                "CloudEventsConverter cannot read records; use JsonConverter with \
                 schemas.enable=false, or AvroConverter",
            )),
        }
    }
}

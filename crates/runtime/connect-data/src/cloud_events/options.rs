//! The options of the CloudEvents converter.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use highwater_config::Importance::{High, Low, Medium};
use highwater_config::KeyType::{self, Boolean, Choice, List};
use highwater_config::{Config, ConfigKey, Problem, keys};

use crate::{avro_converter, plain};

pub(super) const FORMAT: &str = "serializer.type";
pub(super) const DATA_FORMAT: &str = "data.serializer.type";
pub(super) const EXTENSIONS: &str = "extension.attributes.enable";
pub(super) const TRACING: &str = "opentelemetry.tracing.attributes.enable";
pub(super) const SCHEMA_NAME: &str = "schema.cloudevents.name";
pub(super) const ADJUSTMENT: &str = "schema.name.adjustment.mode";
const METADATA: &str = "metadata.source";
const DATA_NAME_HEADER: &str = "schema.data.name.source.header.enable";

pub(super) const JSON_PREFIX: &str = "json.";
pub(super) const AVRO_PREFIX: &str = "avro.";

const DEFAULT_METADATA: &str =
    "value,id:generate,type:generate,traceparent:header,dataSchemaName:generate";

pub(super) fn own_keys() -> Vec<ConfigKey> {
    keys! {
        /// Format of the event.
        FORMAT: Choice(&["json", "avro"]), Some("json"), High;
        /// Format of the event's data attribute. An Avro event requires avro.
        DATA_FORMAT: Choice(&["json", "avro"]), Some("json"), High;
        /// Location of the source, op and transaction metadata (value or header), followed by
        /// NAME:generate or NAME:header for id, type, traceparent and dataSchemaName.
        METADATA: List, Some(DEFAULT_METADATA), Medium;
        /// Whether to write the operation, source and transaction as iodebezium attributes.
        EXTENSIONS: Boolean, Some("true"), Medium;
        /// Whether to copy the traceparent header to an attribute.
        TRACING: Boolean, Some("false"), Low;
        /// Name of the event's Avro schema. If empty, PREFIX.DATABASE.CloudEvents.Envelope is used.
        SCHEMA_NAME: KeyType::String, Some(""), Low;
        /// Whether the dataSchemaName header may name the schema of the data attribute.
        DATA_NAME_HEADER: Boolean, Some("false"), Low;
        /// Replacement for characters that Avro does not allow in the name of the event's schema.
        ADJUSTMENT: Choice(&["none", "avro", "avro_unicode"]), Some("avro"), Low;
    }
    .into()
}

/// The prefixed names of the options that are passed to the JSON and Avro converters.
static NESTED: LazyLock<Vec<String>> = LazyLock::new(|| {
    let json = plain::json_keys().into_iter().map(|key| format!("{JSON_PREFIX}{}", key.name));
    json.chain(avro_converter::options().map(|name| format!("{AVRO_PREFIX}{name}"))).collect()
});

/// Returns the configuration keys of the CloudEvents converter and of its nested JSON and Avro
/// converters. Nested keys keep their types, so that passwords are masked.
pub(crate) fn all_keys() -> Vec<ConfigKey> {
    let nested = |prefix: &'static str, keys: Vec<ConfigKey>| {
        keys.into_iter().filter_map(move |key| {
            let name = NESTED.iter().find(|name| name.strip_prefix(prefix) == Some(key.name))?;
            // The registry URL is required only with Avro.
            Some(ConfigKey { name, default: key.default.or(Some("")), ..key })
        })
    };
    let json = nested(JSON_PREFIX, plain::json_keys());
    own_keys().into_iter().chain(json).chain(nested(AVRO_PREFIX, avro_converter::keys())).collect()
}

/// Returns the names of all accepted options.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    own_keys().into_iter().map(|key| key.name).chain(NESTED.iter().map(String::as_str))
}

/// Builds a nested converter from the options with `prefix`, and reports problems by their full keys.
pub(super) fn nested<T>(
    options: &BTreeMap<String, String>,
    prefix: &str,
    build: impl FnOnce(&BTreeMap<String, String>) -> Result<T, Vec<Problem>>,
) -> Result<T, Vec<Problem>> {
    let own = options
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())));
    build(&own.collect()).map_err(|mut problems| {
        for problem in &mut problems {
            problem.key.insert_str(0, prefix);
        }
        problems
    })
}

/// Flags that select which parts of a CloudEvent are taken from record headers.
#[derive(Debug)]
pub(super) struct FromHeaders {
    /// Whether the `source`, `op` and `transaction` metadata is read from record headers instead of
    /// the record value.
    pub(super) envelope: bool,
    pub(super) id: bool,
    pub(super) event_type: bool,
    pub(super) data_name: bool,
}

impl FromHeaders {
    pub(super) fn parse(config: &Config) -> Result<Self, Vec<Problem>> {
        let invalid = |message: &str| vec![Problem::new(METADATA, message)];
        let items = config.list(METADATA);
        let is_keyword = |text: &str, word: &str| text.trim().eq_ignore_ascii_case(word);
        let (envelope, overrides) = match items.split_first() {
            Some((first, rest)) if is_keyword(first, "value") => (false, rest),
            Some((first, rest)) if is_keyword(first, "header") => (true, rest),
            _ => return Err(invalid("must start with value or header")),
        };

        // `Some(true)` means "from a header", `Some(false)` "generated", and `None` not set. A leading
        // `header` sets all four.
        let [mut id, mut event_type, mut trace, mut data_name] = [envelope.then_some(true); 4];
        for item in overrides {
            let (name, origin) = item.split_once(':').unwrap_or((item, ""));
            let from_header = match name {
                "id" => &mut id,
                "type" => &mut event_type,
                "traceparent" => &mut trace,
                "dataSchemaName" => &mut data_name,
                _ => return Err(invalid("can set only id, type, traceparent and dataSchemaName")),
            };
            if !is_keyword(origin, "header") && !is_keyword(origin, "generate") {
                return Err(invalid(&format!("must have {name}:header or {name}:generate")));
            }
            *from_header = Some(is_keyword(origin, "header"));
        }

        // Debezium accepts the next two cases, and then fails on every change event.
        let (Some(id), Some(event_type)) = (id, event_type) else {
            return Err(invalid("must set id and type, as in value,id:generate,type:generate"));
        };
        if config.flag(TRACING) && trace != Some(true) {
            return Err(invalid(&format!("must have traceparent:header if {TRACING} is true")));
        }
        let data_name = data_name == Some(true) && config.flag(DATA_NAME_HEADER);
        Ok(Self { envelope, id, event_type, data_name })
    }
}

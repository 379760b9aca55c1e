//! Translates Debezium's settings into those of a Kafka destination. No I/O.
//!
//! A destination encodes its own records, so it reads neither Kafka Connect's converters nor its source's
//! settings. The plan stores the equivalents, and so a stored destination changes only with a plan.
//!
//! `source` has the settings of the source connector, and `sink` those of the destination. An
//! *equivalent* is the destination's setting that has the effect of one of Debezium's. A record's
//! *role* is `key` or `value`.

use std::collections::BTreeMap;

use highwater_connector::Problem;

type Settings = BTreeMap<String, String>;

/// The destination's setting for the encoding of keys.
pub const KEY_FORMAT: &str = "kafka.key.format";
/// The destination's setting for the encoding of values.
pub const VALUE_FORMAT: &str = "kafka.value.format";
/// The setting that decides whether a tombstone follows a delete.
pub const TOMBSTONES: &str = "tombstones.on.delete";
/// The setting that has the text of an omitted value.
pub const PLACEHOLDER: &str = "unavailable.value.placeholder";
/// The default of [`PLACEHOLDER`].
pub const DEFAULT_PLACEHOLDER: &str = "__debezium_unavailable_value";
/// The setting that has the time between two heartbeats.
pub const HEARTBEAT_INTERVAL: &str = "heartbeat.interval.ms";

const DELETE_HANDLING: &str = "delete.tombstone.handling.mode";
const NEW_PARTITIONS: &str = "topic.creation.default.partitions";
const PARTITIONS: &str = "kafka.topic.partitions";
const REGISTRY_URL: &str = "kafka.schema.registry.url";
const AUTO_REGISTER: &str = "kafka.schema.registry.auto.register";
const JSON: &str = "json";
const AVRO: &str = "avro";

/// The source's settings that its destinations inherit, with their defaults.
const INHERITED: [(&str, &str); 9] = [
    ("decimal.handling.mode", "precise"),
    ("time.precision.mode", "adaptive"),
    ("binary.handling.mode", "bytes"),
    (TOMBSTONES, "true"),
    (PLACEHOLDER, DEFAULT_PLACEHOLDER),
    (HEARTBEAT_INTERVAL, "0"),
    ("heartbeat.topics.prefix", "__debezium-heartbeat"),
    ("topic.heartbeat.prefix", ""),
    ("topic.heartbeat.name", ""),
];

/// The options of the Avro converter, with the destination's settings for them.
const AVRO_OPTIONS: [(&str, &str); 3] = [
    ("schema.registry.url", REGISTRY_URL),
    ("auto.register.schemas", AUTO_REGISTER),
    ("basic.auth.user.info", "kafka.schema.registry.user.info"),
];

fn text<'a>(settings: &'a Settings, key: &str) -> &'a str {
    settings.get(key).map_or("", |value| value.trim())
}

/// Returns the value that a destination uses for `key`.
fn effective<'a>(sink: &'a Settings, key: &str) -> &'a str {
    match (text(sink, key), key) {
        ("", KEY_FORMAT | VALUE_FORMAT) if text(sink, REGISTRY_URL).is_empty() => JSON,
        ("", KEY_FORMAT | VALUE_FORMAT) => AVRO,
        ("", AUTO_REGISTER) => "true",
        ("", _) if key.ends_with(".schemas.enable") => "false",
        ("", _) => inherited_default(key).unwrap_or_default(),
        (value, _) => value,
    }
}

/// The meaning of Debezium's settings for one destination.
#[derive(Default)]
pub struct Translation {
    /// The destination's equivalent settings.
    pub settings: Settings,
    /// The converters and options that have no equivalent.
    pub problems: Vec<Problem>,
}

impl Translation {
    /// Translates the destination's converters, and the settings that it inherits from `source`.
    pub fn of(source: &Settings, sink: &Settings) -> Self {
        let mut translation = Self::default();
        translation.add_converter(sink, "key");
        translation.add_converter(sink, "value");
        if !text(sink, "header.converter").is_empty() {
            let message = "has no effect, because the destination's headers are always text";
            translation.problems.push(Problem::new("header.converter", message));
        }

        translation.report_worker_settings(source, sink);

        // Without a format, a registry would turn the other half of each record into Avro too.
        if translation.adds_registry(sink) {
            for key in [KEY_FORMAT, VALUE_FORMAT] {
                translation.settings.entry(key.to_owned()).or_insert_with(|| JSON.to_owned());
            }
        }

        if matches!(&*text(sink, "kafka.format").to_ascii_lowercase(), "" | "debezium") {
            for (key, default) in INHERITED {
                let value = text(source, key);
                if !value.is_empty() && value != default {
                    translation.settings.insert(key.to_owned(), value.to_owned());
                }
            }
        } else if text(source, TOMBSTONES).eq_ignore_ascii_case("false")
            && [TOMBSTONES, DELETE_HANDLING].iter().all(|key| text(sink, key).is_empty())
        {
            let message = format!(
                "of the source applies only to the format debezium; this destination needs its own \
                 {TOMBSTONES}, or {DELETE_HANDLING}=rewrite in the format row"
            );
            translation.problems.push(Problem::new(TOMBSTONES, message));
        }
        translation
    }

    /// Returns the equivalents that `sink` does not obey. Its own value overrides its source's.
    pub fn missing_in(&self, sink: &Settings) -> Settings {
        let adds_registry = self.adds_registry(sink);

        let mut missing = self.settings.clone();
        missing.retain(|key, value| {
            let is_set = !text(sink, key).is_empty();
            if is_set && is_inherited(key) {
                return false;
            }
            // The added registry makes Avro the default, so each format must then be stated.
            let changes_default =
                adds_registry && !is_set && matches!(key.as_str(), KEY_FORMAT | VALUE_FORMAT);
            changes_default || !effective(sink, key).eq_ignore_ascii_case(value)
        });
        missing
    }

    /// Returns true if a converter names a registry, and the destination has none yet.
    fn adds_registry(&self, sink: &Settings) -> bool {
        self.settings.contains_key(REGISTRY_URL) && text(sink, REGISTRY_URL).is_empty()
    }

    /// Reports the settings of Kafka Connect that the worker accepts, but applies only to its own
    /// log.
    fn report_worker_settings(&mut self, source: &Settings, sink: &Settings) {
        let has_dead_letters = !text(sink, "errors.deadletterqueue.topic.name").is_empty();
        for key in sink.keys() {
            let equivalent = if key.starts_with("topic.creation.") {
                "kafka.topic.partitions, kafka.topic.replication.factor or kafka.topic.config.NAME"
            } else if key.starts_with("producer.override.") && !has_dead_letters {
                "kafka.compression.type, or the login's settings with the prefix kafka."
            } else {
                continue;
            };
            let message = format!("has no effect on the destination's topics; use {equivalent}");
            self.problems.push(Problem::new(key, message));
        }

        if !matches!(text(source, NEW_PARTITIONS), "" | "1") && text(sink, PARTITIONS).is_empty() {
            let message = format!(
                "of the source has no effect on the destination's topics; give it {PARTITIONS}"
            );
            self.problems.push(Problem::new(NEW_PARTITIONS, message));
        }
    }

    /// Translates the converter of a role, with its options.
    fn add_converter(&mut self, sink: &Settings, role: &str) {
        let key = format!("{role}.converter");
        let format_key = format!("kafka.{role}.format");
        let format = match text(sink, &key).trim_end_matches("Converter") {
            "" => return,
            "org.apache.kafka.connect.json.Json" | "Json" => JSON,
            "io.confluent.connect.avro.Avro" | "Avro" => AVRO,
            "org.apache.kafka.connect.storage.String" | "String" if role == "key" => "string",
            _ => {
                let message = format!(
                    "has no equivalent in a Kafka destination, where {format_key} is json or avro"
                );
                self.problems.push(Problem::new(&key, message));
                return;
            }
        };

        self.settings.insert(format_key, format.to_owned());
        let prefix = format!("{key}.");
        if format == JSON {
            let has_schemas =
                !text(sink, &format!("{prefix}schemas.enable")).eq_ignore_ascii_case("false");
            self.settings.insert(format!("kafka.{role}.schemas.enable"), has_schemas.to_string());
        }

        for (name, value) in sink {
            if let Some(option) = name.strip_prefix(&prefix) {
                self.add_option(name, option, value.trim(), format);
            }
        }
    }

    /// Translates the setting `name`, whose part after the converter's prefix is `option`.
    fn add_option(&mut self, name: &str, option: &str, value: &str, format: &str) {
        let message = match AVRO_OPTIONS.iter().find(|it| it.0 == option) {
            Some((_, key)) if format == AVRO => {
                // The key converter is translated first, and the value converter must agree with
                // it.
                let first_value =
                    self.settings.entry((*key).to_owned()).or_insert_with(|| value.to_owned());
                if first_value.as_str() == value {
                    return;
                }
                format!("differs from the key converter's, but a destination has only one {key}")
            }
            // The worker reports an option that the converter itself ignores.
            Some(_) => return,
            None if needs_no_equivalent(option, value) => return,
            None => "has no equivalent in a Kafka destination".to_owned(),
        };
        self.problems.push(Problem::new(name, message));
    }
}

/// Returns a warning for each of Debezium's settings that the sink does not obey. It quotes no converter's
/// option, because that can be a secret.
pub fn ignored_settings(source: &Settings, sink: &Settings) -> Vec<String> {
    let translation = Translation::of(source, sink);
    let problems = translation.problems.iter();
    let mut warnings: Vec<_> = problems.map(|it| format!("{} {}", it.key, it.message)).collect();

    let mut equivalents = Vec::new();
    for (key, value) in translation.missing_in(sink) {
        if is_inherited(&key) {
            warnings.push(format!(
                "the source's {key} has no effect on this destination; set it there"
            ));
        } else if key.starts_with("kafka.schema.registry.") {
            equivalents.push(key);
        } else {
            equivalents.push(format!("{key}={value}"));
        }
    }

    if !equivalents.is_empty() {
        warnings.push(format!(
            "key.converter and value.converter have no effect without their equivalents: {}",
            equivalents.join(", ")
        ));
    }
    warnings
}

/// Returns true if a destination gets `key` from its source, unless it has its own value.
fn is_inherited(key: &str) -> bool {
    inherited_default(key).is_some()
}

fn inherited_default(key: &str) -> Option<&'static str> {
    INHERITED.into_iter().find(|(name, _)| *name == key).map(|(_, default)| default)
}

/// Returns true if the destination always behaves as this option of a converter demands.
fn needs_no_equivalent(option: &str, value: &str) -> bool {
    matches!(
        (option, &*value.to_ascii_lowercase()),
        ("schemas.enable" | "schemas.cache.size", _)
            | ("basic.auth.credentials.source", "user_info")
            | ("replace.null.with.default", "false")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const AVRO_VALUES: [(&str, &str); 2] = [
        ("value.converter", "io.confluent.connect.avro.AvroConverter"),
        ("value.converter.schema.registry.url", "http://registry"),
    ];

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn missing(source: &Settings, sink: &Settings) -> Settings {
        Translation::of(source, sink).missing_in(sink)
    }

    #[test]
    fn avro_values_leave_the_keys_in_json() {
        let mut sink = settings(&AVRO_VALUES);
        let added = missing(&Settings::new(), &sink);
        let expected =
            [(KEY_FORMAT, JSON), (VALUE_FORMAT, AVRO), (REGISTRY_URL, "http://registry")];
        assert_eq!(added, settings(&expected));

        sink.extend(added);
        assert!(missing(&Settings::new(), &sink).is_empty());
    }

    #[test]
    fn a_destination_overrides_its_source() {
        let source = settings(&[(TOMBSTONES, "false")]);
        assert_eq!(missing(&source, &Settings::new()), source);
        assert!(missing(&source, &settings(&[(TOMBSTONES, "true")])).is_empty());
    }

    #[test]
    fn another_format_names_the_setting_that_it_does_not_inherit() {
        let source = settings(&[(TOMBSTONES, "false")]);
        let row = ("kafka.format", "row");
        assert_eq!(ignored_settings(&source, &settings(&[row])).len(), 1);
        assert!(
            ignored_settings(&source, &settings(&[row, (DELETE_HANDLING, "rewrite")])).is_empty()
        );
    }

    #[test]
    fn keys_of_the_workers_own_log_name_their_equivalents() {
        let keys = settings(&[(NEW_PARTITIONS, "3")]);
        for (source, sink) in [(&keys, &Settings::new()), (&Settings::new(), &keys)] {
            let warnings = ignored_settings(source, sink);
            assert!(warnings.len() == 1 && warnings[0].contains(PARTITIONS), "{warnings:?}");
        }
        assert!(ignored_settings(&keys, &settings(&[(PARTITIONS, "3")])).is_empty());
    }

    #[test]
    fn whatever_has_no_equivalent_is_named() {
        let option = "value.converter.use.latest.version";
        let sink =
            settings(&[AVRO_VALUES[0], (option, "true"), ("key.converter", "ByteArrayConverter")]);
        let problems = Translation::of(&Settings::new(), &sink).problems;
        let keys: Vec<_> = problems.iter().map(|it| it.key.as_str()).collect();
        assert_eq!(keys, ["key.converter", option]);
    }
}

//! Translates the keys that decide Debezium's topics and records.
//!
//! Each step takes its keys out of `Translator::rest`, and the source gets those that remain. A key without an
//! equivalent is listed as untranslated, and becomes a comment that the user must resolve.

use std::collections::BTreeMap;

use highwater_cdc::debezium::destination::{HEARTBEAT_INTERVAL, Translation};
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_cdc::rules::events::BEGIN;
use highwater_pipeline_traits::connector::has_snapshot_rows;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use serde_json::json;

use super::Translator;
use super::source::{Product, SourceAddress};
use crate::file::{DestinationSpec, PartSpec, Text};
use crate::plan::debezium::equivalent_of_transform;

const REGISTRY_URL: &str = "kafka.schema.registry.url";
const REGISTRY_LOGIN: &str = "kafka.schema.registry.user.info";
const NEW_TOPICS: &str = "topic.creation.default.";
const SKIPPED_OPERATIONS: &str = "skipped.operations";

/// The keys that a Kafka destination has under the same name.
const SAME_KEYS: [&str; 16] = [
    "binary.handling.mode",
    "decimal.handling.mode",
    "field.name.adjustment.mode",
    HEARTBEAT_INTERVAL,
    "heartbeat.topics.prefix",
    "interval.handling.mode",
    "message.key.columns",
    "provide.transaction.metadata",
    "schema.name.adjustment.mode",
    SKIPPED_OPERATIONS,
    "time.precision.mode",
    "tombstones.on.delete",
    "topic.heartbeat.name",
    "topic.heartbeat.prefix",
    "topic.transaction",
    "unavailable.value.placeholder",
];

/// Kafka Connect's keys, each with the destination's.
const RENAMED_KEYS: [(&str, &str); 3] = [
    ("producer.override.compression.type", "kafka.compression.type"),
    ("topic.creation.default.partitions", "kafka.topic.partitions"),
    ("topic.creation.default.replication.factor", "kafka.topic.replication.factor"),
];

const NO_TRANSFORMS: &str =
    "a pipeline runs no transforms; use when, where, mask, rename or exclude_columns";

impl Translator<'_> {
    pub(super) fn destination(
        &mut self,
        address: &SourceAddress,
    ) -> Result<DestinationSpec, CommandError> {
        let brokers = self.choices.brokers.trim().trim_start_matches("kafka://");
        if brokers.is_empty() || brokers.contains(['@', '/', '?']) {
            return Err(CommandError::usage(
                "--brokers must be a list of brokers, without a login",
            )
            .remedy("write it as HOST:9092,HOST:9092"));
        }
        let url = format!("kafka://{brokers}");

        let mut values = self.take_record_settings();
        self.take_converters(&mut values);
        self.list_transforms();

        // A new trail begins exactly at Debezium's offset, so the destination needs all of it.
        // Without the offset, it also gets the existing rows if `snapshot.mode` reads them.
        let reads_rows = !self.choices.takes_offset && has_snapshot_rows(&json!(self.rest));
        let begin = if reads_rows { "snapshot" } else { "earliest" };
        values.insert(BEGIN.to_owned(), begin.to_owned());

        let mut settings = BTreeMap::new();
        if let Some(urls) = values.get_mut(REGISTRY_URL).filter(|urls| urls.contains('@')) {
            *urls = without_logins(urls);
            settings.insert(REGISTRY_LOGIN.to_owned(), self.variable_for(REGISTRY_LOGIN));
        }
        for (key, value) in values {
            let text = self.written(&key, value);
            settings.insert(key, text);
        }

        let SourceAddress { prefix, database, .. } = address;
        let topics = match address.product {
            Product::SqlServer => format!("{prefix}.{database}.{{schema}}.{{table}}"),
            _ => format!("{prefix}.{{schema}}.{{table}}"),
        };
        Ok(DestinationSpec {
            key: "kafka".to_owned(),
            part: PartSpec { url: Some(url.into()), settings, ..PartSpec::default() },
            mode: Some("events".into()),
            of_kind: BTreeMap::from([("topics", Text::from(topics))]),
            ..DestinationSpec::default()
        })
    }

    /// Takes the keys about records and topics, and returns them under the destination's names.
    fn take_record_settings(&mut self) -> Settings {
        // Debezium leaves out truncates by default.
        let mut values = Settings::from([(SKIPPED_OPERATIONS.to_owned(), "t".to_owned())]);
        for (old, new) in SAME_KEYS.map(|key| (key, key)).into_iter().chain(RENAMED_KEYS) {
            values.extend(self.take(old).map(|value| (new.to_owned(), value)));
        }

        for (key, value) in self.take_all(NEW_TOPICS) {
            values.insert(format!("kafka.topic.config.{}", &key[NEW_TOPICS.len()..]), value);
        }

        // The source runs the heartbeat query, so it needs the interval too.
        if self.rest.contains_key("heartbeat.action.query")
            && let Some(interval) = values.get(HEARTBEAT_INTERVAL)
        {
            self.rest.insert(HEARTBEAT_INTERVAL.to_owned(), interval.clone());
        }
        values
    }

    /// Adds the settings that replace the key and value converters to `values`.
    fn take_converters(&mut self, values: &mut Settings) {
        let mut converters = Settings::new();
        for role in ["key", "value"] {
            let key = format!("{role}.converter");
            if !self.rest.contains_key(&key) {
                let advice = format!(
                    "Kafka Connect does not reveal its worker's converter; check that it is JSON, \
                     and kafka.{role}.schemas.enable"
                );
                self.list_untranslated(&key, &advice);
                converters.insert(key.clone(), JSON_CONVERTER.to_owned());
            }
            // This key tells where the login is. The destination always has it in `REGISTRY_LOGIN`.
            self.rest.remove(&format!("{key}.basic.auth.credentials.source"));
            converters.extend(self.take_all(&key));
        }

        // `Translation` maps the converters to a destination's settings. The empty arguments stand
        // for a source and a destination that set nothing else.
        let translation = Translation::of(&Settings::new(), &converters);
        for problem in &translation.problems {
            self.list_untranslated(&problem.key, &problem.message);
        }

        let equivalents = translation.missing_in(&Settings::new());
        if equivalents.values().any(|it| it == "avro") && !equivalents.contains_key(REGISTRY_URL) {
            let advice = format!("give the destination {REGISTRY_URL}");
            self.list_untranslated("schema.registry.url", &advice);
        }
        values.extend(equivalents);
    }

    /// Discards the keys of all transforms and predicates, and lists each transform as
    /// untranslated.
    fn list_transforms(&mut self) {
        let options = self.take_all("transforms");
        self.take_all("predicates");

        let names = options.get("transforms").map_or("", String::as_str);
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let class = options.get(&format!("transforms.{name}.type")).map_or("", String::as_str);
            let advice = equivalent_of_transform(class.trim()).unwrap_or(NO_TRANSFORMS);
            self.list_untranslated(&format!("transforms.{name}"), advice);
        }
    }
}

/// Removes the login from each URL of a list. A password may contain a comma.
fn without_logins(urls: &str) -> String {
    let parts = urls.split("://").map(|part| part.rsplit_once('@').map_or(part, |(_, rest)| rest));
    parts.collect::<Vec<_>>().join("://")
}

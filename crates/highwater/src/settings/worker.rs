//! Settings of the worker: its REST API, connector files, topic handling and default converters.

use std::path::PathBuf;
use std::time::Duration;

use highwater_connector::{AllowedPaths, Config, ConfigKey, Importance, KeyType, Problem};
use highwater_pipeline_traits::host::{ALLOWED_ENV, ALLOWED_PATHS};
use highwater_worker::{
    ConverterSetting, DefaultConverters, Role, SecretProviders, TopicTracking, WorkerConfig,
};

use super::backup;

const REQUEST_TIMEOUT: &str = "Timeout of a connector REST request, in milliseconds. After the timeout, the response is REQUEST_NOT_DONE and the operation continues in the background.";
const HEALTH_TIMEOUT: &str = "Timeout of the worker's health check, in milliseconds. The check verifies that a connector change could start and that the log responds. After the timeout, GET /health returns 500.";
const ALLOWED_ENV_TEXT: &str = "Server environment variables that connector configurations may reference as ${env:NAME}. Anyone who can create connectors can read them. Empty: none. Flag --allow-env.";
const CREATION: &str = "Whether a source connector's missing topics are created according to its topic.creation keys. If false, the connector stops with TOPIC_MISSING. A trail and its schema topic are always created. Kafka Connect's topic.creation.enable.";
const CONNECTORS_DIR: &str = "worker.connectors_dir";
const CONNECTORS_DIR_TEXT: &str = "Folder of connector definitions: one NAME.json, NAME.yaml, NAME.yml or NAME.properties file per connector. These connectors are created, updated and deleted through their files, not through REST. Must be separate from worker.allowed_paths and the data folder. Empty: none.";
const CONNECTORS_INTERVAL: &str = "How often worker.connectors_dir is scanned, in milliseconds. A file is applied once it is unchanged between two scans, or for 2 s.";
const TRACKING: &str = "Whether the topics that each connector uses are tracked, for GET /connectors/NAME/topics. Kafka Connect's topic.tracking.enable.";
const RESET: &str = "Whether a connector's tracked topics may be reset with PUT /connectors/NAME/topics/reset. Kafka Connect's topic.tracking.allow.reset.";

/// The configuration keys of one default converter: for record keys, values or headers.
struct ConverterKeys {
    role: Role,
    class: &'static str,
    options: &'static str,
}

const KEY: ConverterKeys = ConverterKeys {
    role: Role::Key,
    class: "worker.key_converter",
    options: "worker.key_converter_options",
};
const VALUE: ConverterKeys = ConverterKeys {
    role: Role::Value,
    class: "worker.value_converter",
    options: "worker.value_converter_options",
};
const HEADER: ConverterKeys = ConverterKeys {
    role: Role::Header,
    class: "worker.header_converter",
    options: "worker.header_converter_options",
};

const DEBEZIUM: &str = "Whether a new connector with a Debezium class name gets debezium.defaults=true, unless it sets that key. Existing connectors keep their choice.";

const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const SIMPLE: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";

fn converter_keys() -> Vec<ConfigKey> {
    let text = KeyType::String;
    let key = |name, key_type, default, documentation| {
        ConfigKey::new(name, key_type, Some(default), Importance::Medium, documentation)
    };
    let of_key = "Default key converter for connectors. Kafka Connect's key.converter.";
    let of_value = "Default value converter for connectors. Kafka Connect's value.converter.";
    let of_header = "Default header converter for connectors. Kafka Connect's header.converter.";
    let options = "Options of this default converter, such as [\"schemas.enable=false\"]. A connector that sets its own converter does not inherit them.";
    vec![
        key(KEY.class, text, JSON, of_key),
        key(KEY.options, KeyType::List, "", options),
        key(VALUE.class, text, JSON, of_value),
        key(VALUE.options, KeyType::List, "", options),
        key(HEADER.class, text, SIMPLE, of_header),
        key(HEADER.options, KeyType::List, "", options),
    ]
}

impl ConverterKeys {
    fn read(&self, config: &Config) -> Result<ConverterSetting, Vec<Problem>> {
        let mut options = std::collections::BTreeMap::new();
        for option in config.list(self.options) {
            let Some((key, value)) = option.split_once('=') else {
                let message = "has an option that is not NAME=VALUE".to_owned();
                return Err(vec![Problem::new(self.options, message)]);
            };
            options.insert(key.trim().to_owned(), value.trim().to_owned());
        }

        let with_server_key = |problem: Problem| match problem.key.as_str() {
            "" => Problem { key: self.class.to_owned(), ..problem },
            option => Problem {
                key: self.options.to_owned(),
                message: format!("{option} {}", problem.message),
            },
        };
        ConverterSetting::new(config.text(self.class).trim(), options, self.role)
            .map_err(|problems| problems.into_iter().map(with_server_key).collect())
    }
}

fn converters(config: &Config) -> Result<DefaultConverters, Vec<Problem>> {
    let key = KEY.read(config)?;
    let value = VALUE.read(config)?;
    Ok(DefaultConverters { key, value, header: HEADER.read(config)? })
}

/// Returns the worker's configuration keys.
pub(crate) fn keys() -> Vec<ConfigKey> {
    let millis = KeyType::Int { min: 100, max: 3_600_000 };
    let key = |name, key_type, default, text| {
        ConfigKey::new(name, key_type, Some(default), Importance::Low, text)
    };
    let mut keys = converter_keys();
    keys.extend([
        key(ALLOWED_ENV, KeyType::List, "", ALLOWED_ENV_TEXT),
        key(CONNECTORS_DIR, KeyType::Path, "", CONNECTORS_DIR_TEXT),
        key("worker.connectors_interval_ms", millis, "5000", CONNECTORS_INTERVAL),
        key("worker.request_timeout_ms", millis, "90000", REQUEST_TIMEOUT),
        key("worker.health_timeout_ms", millis, "10000", HEALTH_TIMEOUT),
        key("worker.debezium_defaults", KeyType::Boolean, "false", DEBEZIUM),
        key("worker.topic_creation_enable", KeyType::Boolean, "true", CREATION),
        key("worker.topic_tracking_enable", KeyType::Boolean, "true", TRACKING),
        key("worker.topic_tracking_allow_reset", KeyType::Boolean, "true", RESET),
    ]);
    keys
}

/// The parsed settings of the worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WorkerSettings {
    request_timeout: Duration,
    health_timeout: Duration,
    creates_topics: bool,
    debezium_defaults: bool,
    topic_tracking: TopicTracking,
    /// Environment variables that configurations may refer to.
    allowed_env: Vec<String>,
    converters: DefaultConverters,
    /// Folder of connector files.
    connectors_dir: Option<PathBuf>,
    connectors_interval: Duration,
}

impl WorkerSettings {
    /// Returns the folder of connector files, if one is configured.
    pub(crate) const fn connectors_dir(&self) -> Option<&PathBuf> {
        self.connectors_dir.as_ref()
    }

    /// Reads the settings from a parsed configuration.
    ///
    /// # Errors
    /// Fails if a converter is invalid, or if the connectors folder overlaps the data folder or an
    /// allowed path.
    pub(crate) fn of(config: &Config) -> Result<Self, Vec<Problem>> {
        let enabled = config.flag("worker.topic_tracking_enable");
        let topic_tracking = match (enabled, config.flag("worker.topic_tracking_allow_reset")) {
            (true, true) => TopicTracking::On,
            (true, false) => TopicTracking::WithoutReset,
            (false, _) => TopicTracking::Off,
        };
        let allowed_env = config.list(ALLOWED_ENV).into_iter().map(str::to_owned).collect();
        Ok(Self {
            connectors_dir: connectors_dir(config).map_err(|problem| vec![problem])?,
            connectors_interval: config.millis("worker.connectors_interval_ms"),
            allowed_env,
            request_timeout: config.millis("worker.request_timeout_ms"),
            health_timeout: config.millis("worker.health_timeout_ms"),
            debezium_defaults: config.flag("worker.debezium_defaults"),
            creates_topics: config.flag("worker.topic_creation_enable"),
            topic_tracking,
            converters: converters(config)?,
        })
    }

    /// Applies the settings to the worker's configuration. Secret references may read files inside
    /// `paths`.
    pub(crate) fn apply(&self, paths: AllowedPaths, config: &mut WorkerConfig) {
        config.secrets = SecretProviders::new(paths, ALLOWED_ENV, self.allowed_env.clone());
        config.connectors_dir.clone_from(&self.connectors_dir);
        config.connectors_interval = self.connectors_interval;
        config.request_timeout = self.request_timeout;
        config.health_timeout = self.health_timeout;
        config.debezium_defaults = self.debezium_defaults;
        config.creates_topics = self.creates_topics;
        config.topic_tracking = self.topic_tracking;
        config.converters = self.converters.clone();
    }
}

/// Reads the connectors folder, which must not overlap the data folder or an allowed path.
/// Otherwise a file source could read the passwords in connector files, and a file sink could
/// create a connector.
fn connectors_dir(config: &Config) -> Result<Option<PathBuf>, Problem> {
    let text = config.text(CONNECTORS_DIR).trim();
    if text.is_empty() {
        return Ok(None);
    }
    backup::check_outside_data_dir(CONNECTORS_DIR, text, config)?;
    for allowed in config.list(ALLOWED_PATHS) {
        backup::check_no_overlap(CONNECTORS_DIR, text, allowed, ALLOWED_PATHS)?;
    }
    Ok(Some(PathBuf::from(text)))
}

#[cfg(test)]
mod tests {
    use highwater_connector::ConfigDef;

    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<DefaultConverters, Vec<Problem>> {
        let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let config = ConfigDef::new(keys()).parse(&pairs.iter().map(pair).collect(), &[]).unwrap();
        converters(&config)
    }

    #[test]
    fn converters_default_to_those_of_kafka_connect() {
        assert_eq!(read(&[]), Ok(DefaultConverters::default()));
        let set = read(&[(VALUE.class, "Json"), (VALUE.options, "schemas.enable=false")]).unwrap();
        assert_eq!(
            (set.value.class.as_str(), &set.value.options["schemas.enable"][..]),
            ("Json", "false")
        );
        assert_eq!(set.key, DefaultConverters::default().key);
    }

    #[test]
    fn converter_problem_is_reported_under_its_key() {
        for (pairs, key) in [
            (&[(KEY.class, "no.Such")][..], KEY.class),
            (&[(KEY.options, "schemas.enable")], KEY.options),
            (&[(VALUE.options, "schemas.enable=perhaps")], VALUE.options),
            (&[(HEADER.class, "Avro")], HEADER.class),
        ] {
            assert_eq!(read(pairs).unwrap_err()[0].key, key, "{pairs:?}");
        }
    }
}

//! The sink's configuration: `keys` defines it, `template` names the topics, and `access` applies
//! the server's allow-lists. `debezium` and `route` read the settings that Debezium has too.

pub(crate) mod access;
pub(crate) mod debezium;
pub(crate) mod keys;
pub(crate) mod route;
pub(crate) mod template;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cdc::debezium::destination::{KEY_FORMAT, VALUE_FORMAT};
use highwater_cdc::decode::Operation;
use highwater_cdc::encode::{JSON_CONVERTER, NameMode, ValueModes};
use highwater_cdc::rules::events::outbox::Outbox;
use highwater_cdc::rules::events::{BEGIN, MESSAGE_KEY, MessageKeys, SIMPLE, WHEN, When};
use highwater_connect_data::{AvroConverter, Role};
use highwater_connector::{Config, Problem};
use highwater_kafka_client::{Bootstrap, Compression, NewTopic, TOPIC_NAME_RULE, is_topic_name};
use highwater_sink_task::selection::Selection;

use self::access::{Caller, read_bootstrap, read_registry};
use self::debezium::{RecordOptions, SideTopicNames};
use self::keys::{
    ADOPTED_TOPICS, COMPRESSION, DEBEZIUM_KEYS, DELIVERY, FORMAT, KEY_SCHEMAS, MODE, PARTITIONS,
    REGISTRY_URL, REPLICATION, ROUTE_KEY_FIELD, ROUTE_REGEX, STATE_TOPIC, TOPIC_CONFIG_PREFIX,
    TOPICS, TRANSACTION_TIMEOUT, VALUE_SCHEMAS,
};
use self::route::TopicRoute;
use self::template::TopicTemplate;

pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";

/// Kafka never compacts the active segment, and each start reads the whole state topic.
const STATE_SEGMENT_BYTES: usize = 50 << 20;

const PROBE_OPTIONS: [(&str, &str); 3] =
    [("max.retries", "1"), ("http.connect.timeout.ms", "10000"), ("http.read.timeout.ms", "10000")];

/// The encoding of keys or of values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartFormat {
    Json,
    Avro,
    /// The text of Kafka Connect's string converter.
    Text,
}

pub(crate) struct KafkaSinkSettings {
    pub(crate) connector: String,
    pub(crate) caller: Caller,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) template: TopicTemplate,
    pub(crate) selection: Selection,
    /// Whether the topics get the application's changes, and are not a copy of the tables.
    pub(crate) is_events: bool,
    /// Whether the events of each table follow its current rows.
    pub(crate) sends_first_rows: bool,
    pub(crate) outbox: Option<Outbox>,
    pub(crate) is_simple: bool,
    pub(crate) message_keys: MessageKeys,
    /// Debezium's representation of values. `None` in the other formats.
    pub(crate) modes: Option<ValueModes>,
    /// `None` for at-least-once delivery.
    pub(crate) transaction_timeout: Option<Duration>,
    pub(crate) compression: Compression,
    pub(crate) adopted_topics: Vec<String>,
    pub(crate) records: RecordOptions,
    /// The field that names the table in the keys of a shared topic.
    pub(crate) table_field: Option<String>,
    pub(crate) key_format: PartFormat,
    pub(crate) value_format: PartFormat,
    route: Option<TopicRoute>,
    /// The source of the settings that depend on the trail's name.
    config: Config,
    registry: Option<BTreeMap<String, String>>,
    state_topic: Option<String>,
    new_topic: NewTopic,
}

impl KafkaSinkSettings {
    pub(crate) fn read(config: &Config, caller: Caller) -> Result<Self, Problem> {
        for key in [STATE_TOPIC, ADOPTED_TOPICS] {
            if !config.list(key).into_iter().all(is_topic_name) {
                return Err(Problem::new(key, format!("has an invalid name; {TOPIC_NAME_RULE}")));
            }
        }

        let is_transactional = config.text(DELIVERY) == "exactly_once";
        let settings = Self {
            connector: config.connector().to_owned(),
            bootstrap: read_bootstrap(config, &caller)?,
            template: TopicTemplate::parse(config.text(TOPICS))?,
            selection: read_selection(config)?,
            is_events: is_events(config),
            outbox: Outbox::read(config, is_events(config))?,
            sends_first_rows: is_events(config) && config.text(BEGIN) == "snapshot",
            is_simple: config.text(FORMAT) == SIMPLE,
            message_keys: read_message_keys(config)?,
            modes: read_modes(config)?,
            transaction_timeout: is_transactional.then(|| config.millis(TRANSACTION_TIMEOUT)),
            compression: match config.text(COMPRESSION) {
                "gzip" => Compression::Gzip,
                "snappy" => Compression::Snappy,
                "lz4" => Compression::Lz4,
                "zstd" => Compression::Zstd,
                _ => Compression::None,
            },
            adopted_topics: config.list(ADOPTED_TOPICS).into_iter().map(str::to_owned).collect(),
            records: RecordOptions::read(config)?,
            table_field: config.given(ROUTE_KEY_FIELD).map(str::to_owned),
            key_format: read_format(config, KEY_FORMAT)?,
            value_format: read_format(config, VALUE_FORMAT)?,
            route: TopicRoute::read(config)?,
            config: config.clone(),
            registry: read_registry(config, &caller)?,
            state_topic: config.given(STATE_TOPIC).map(str::to_owned),
            new_topic: read_new_topic(config)?,
            caller,
        };
        settings.check()?;
        Ok(settings)
    }

    /// Rejects the settings that are valid alone, but not together.
    fn check(&self) -> Result<(), Problem> {
        let converters = [self.avro(Role::Key)?, self.avro(Role::Value)?];
        if self.is_avro() && converters.iter().all(Option::is_none) {
            let message = format!("has no effect unless {KEY_FORMAT} or {VALUE_FORMAT} is avro");
            return Err(Problem::new(REGISTRY_URL, message));
        }
        self.side_topics("trail")?;
        if self.template.is_shared() && self.route.is_some() {
            return Err(Problem::new(ROUTE_REGEX, format!("needs {{table}} in {TOPICS}")));
        }

        let Some(key) = self.lossy_setting() else { return Ok(()) };
        if !self.is_events && !self.adopted_topics.is_empty() {
            let message = format!("has no effect with {key}, because no keys are removed");
            return Err(Problem::new(ADOPTED_TOPICS, message));
        }
        if !self.is_events && self.new_topic.configs[CLEANUP_POLICY].contains("compact") {
            let subject = if key == TOPICS { "without {table} " } else { "" };
            let message = format!(
                "{subject}needs mode: events or {TOPIC_CONFIG_PREFIX}{CLEANUP_POLICY}=delete, because \
                 a compacted copy would lose rows or keep deleted ones"
            );
            return Err(Problem::new(key, message));
        }
        Ok(())
    }

    /// Returns the first setting with which a topic, replayed by key, differs from its table.
    pub(crate) fn lossy_setting(&self) -> Option<&'static str> {
        let others = [
            (MESSAGE_KEY, !self.message_keys.is_empty()),
            (TOPICS, self.template.is_shared()),
            (ROUTE_REGEX, self.route.is_some()),
        ];
        self.records.lossy_setting.or_else(|| others.into_iter().find(|it| it.1).map(|it| it.0))
    }

    /// Returns true if the topics are a log of changes, from which the sink removes no vanished keys.
    pub(crate) fn is_log(&self) -> bool {
        self.is_events || self.lossy_setting().is_some()
    }

    pub(crate) fn is_adopted(&self, topic: &str) -> bool {
        self.adopted_topics.iter().any(|it| it == route::target_of(topic))
    }

    /// Fails if compaction in the existing `topic` would make a copy differ from its table.
    pub(crate) fn admit_compaction(&self, topic: &str) -> crate::error::Result<()> {
        match self.lossy_setting() {
            Some(key) if !self.is_events => Err(crate::error::unusable_topic(
                format!(
                    "topic {topic} is compacted, so with {key} it would lose rows or keep deleted ones"
                ),
                &format!("set the topic's {CLEANUP_POLICY} to delete, or remove {key}"),
            )),
            _ => Ok(()),
        }
    }

    /// Returns true if a key change is a delete and a create. Only simple events keep it an update.
    pub(crate) const fn splits_key_changes(&self) -> bool {
        !(self.is_simple && self.is_events)
    }

    /// Returns the number of events of a change after `skipped.operations`.
    pub(crate) fn event_count(&self, operation: Operation, is_key_changed: bool) -> u64 {
        if is_key_changed && self.splits_key_changes() {
            return u64::from(!self.records.skips(Operation::Delete))
                + u64::from(!self.records.skips(Operation::Insert));
        }
        u64::from(!self.records.skips(operation))
    }

    /// Returns the topic of a table, as `TOPIC/ORIGIN` if it is shared.
    pub(crate) fn topic_of(&self, trail: &str, table: &str) -> crate::error::Result<String> {
        let topic = self.template.topic(trail, table)?;
        match &self.route {
            Some(route) => route.apply(topic),
            None => Ok(topic),
        }
    }

    pub(crate) fn side_topics(&self, trail: &str) -> Result<SideTopicNames, Problem> {
        let names = SideTopicNames::read(&self.config, &self.template.server_name(trail))?;
        match names.collision(&self.state_topic(trail).name) {
            Some(rival) => Err(Problem::new(STATE_TOPIC, format!("collides with {rival}"))),
            None => Ok(names),
        }
    }

    /// Returns true if the keys or the values are Avro.
    pub(crate) const fn is_avro(&self) -> bool {
        self.registry.is_some()
    }

    /// Returns the converter of keys or values, or `None` unless they are Avro.
    pub(crate) fn avro(&self, role: Role) -> Result<Option<AvroConverter>, Problem> {
        let format = if role == Role::Key { self.key_format } else { self.value_format };
        match (&self.registry, format) {
            (Some(options), PartFormat::Avro) => new_converter(options, role).map(Some),
            _ => Ok(None),
        }
    }

    /// Returns a converter that does not keep a plan waiting, or `None` without a registry.
    pub(crate) fn registry_probe(&self) -> Result<Option<AvroConverter>, Problem> {
        let Some(mut options) = self.registry.clone() else { return Ok(None) };
        options.extend(PROBE_OPTIONS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        new_converter(&options, Role::Value).map(Some)
    }

    /// Returns the state topic. By default it has the prefix of the other topics, so that one grant
    /// covers them all.
    pub(crate) fn state_topic(&self, trail: &str) -> NewTopic {
        let name = self.state_topic.clone().unwrap_or_else(|| {
            let connector =
                self.connector.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
            format!("{}highwater-state.{connector}", self.template.prefix(trail))
        });
        let configs = [
            (CLEANUP_POLICY.to_owned(), "compact".to_owned()),
            ("segment.bytes".to_owned(), STATE_SEGMENT_BYTES.to_string()),
        ];
        NewTopic {
            name,
            partitions: 1,
            replication: self.new_topic.replication,
            configs: configs.into(),
        }
    }

    pub(crate) fn table_topic(&self, name: &str, has_key: bool) -> NewTopic {
        let mut topic = NewTopic { name: name.to_owned(), ..self.new_topic.clone() };
        if !has_key {
            topic.configs.insert(CLEANUP_POLICY.to_owned(), "delete".to_owned());
        }
        topic
    }
}

fn new_converter(options: &BTreeMap<String, String>, role: Role) -> Result<AvroConverter, Problem> {
    AvroConverter::new(options, role).map(AvroConverter::continuing_subjects).map_err(|problems| {
        let messages: Vec<_> = problems.into_iter().map(|it| it.message).collect();
        Problem::new(REGISTRY_URL, messages.join("; "))
    })
}

pub(crate) fn is_events(config: &Config) -> bool {
    config.text(MODE) == "events"
}

fn read_selection(config: &Config) -> Result<Selection, Problem> {
    let selection = Selection::read(config)?;
    let when = When::read(config)?;
    if is_events(config) {
        Ok(selection.for_events(when, config.text(BEGIN) == "snapshot"))
    } else if when.is_empty() {
        Ok(selection)
    } else {
        Err(Problem::new(WHEN, format!("needs {MODE}=events, because a copy needs every change")))
    }
}

fn read_message_keys(config: &Config) -> Result<MessageKeys, Problem> {
    let keys = MessageKeys::read(config)?;
    if keys.is_empty() {
        return Ok(keys);
    }

    let why = if config.given(keys::KEY_COLUMNS).is_some() {
        "cannot be combined with message.key.columns"
    } else if config.text(FORMAT) == "row" {
        "needs the format simple or debezium, because in the format row only the key names a deleted row"
    } else {
        return Ok(keys);
    };
    Err(Problem::new(MESSAGE_KEY, why))
}

fn read_new_topic(config: &Config) -> Result<NewTopic, Problem> {
    if let Some(key) = [PARTITIONS, REPLICATION].iter().find(|key| config.int(key) == 0) {
        return Err(Problem::new(key, "must be positive, or -1 for the cluster's default"));
    }

    let given = config.below(TOPIC_CONFIG_PREFIX);
    let policy = if is_events(config) { "delete" } else { "compact" };
    let mut configs = BTreeMap::from([(CLEANUP_POLICY.to_owned(), policy.to_owned())]);
    configs.extend(given.keys().map(|key| (key.to_owned(), given.text(key).to_owned())));
    Ok(NewTopic {
        name: String::new(),
        partitions: config.int(PARTITIONS).try_into().unwrap_or(-1),
        replication: config.int(REPLICATION).try_into().unwrap_or(-1),
        configs,
    })
}

fn read_format(config: &Config, key: &str) -> Result<PartFormat, Problem> {
    match (config.text(key), config.given(REGISTRY_URL)) {
        ("avro", None) => Err(Problem::new(key, format!("needs {REGISTRY_URL}"))),
        ("avro" | "", Some(_)) => Ok(PartFormat::Avro),
        ("string", _) => Ok(PartFormat::Text),
        _ => Ok(PartFormat::Json),
    }
}

fn read_modes(config: &Config) -> Result<Option<ValueModes>, Problem> {
    if config.text(FORMAT) == SIMPLE && config.given(REGISTRY_URL).is_some() {
        return Err(Problem::new(
            REGISTRY_URL,
            "does not apply to the format simple, which is JSON",
        ));
    }
    if matches!(config.text(FORMAT), "row" | SIMPLE) {
        return match DEBEZIUM_KEYS.iter().find(|key| key.default != Some(config.text(key.name))) {
            Some(key) => Err(Problem::new(key.name, "applies only to the format debezium")),
            None => Ok(None),
        };
    }

    let stated = config
        .clone()
        .with("key.converter", JSON_CONVERTER)
        .with("value.converter", JSON_CONVERTER);
    let modes = ValueModes::read(&stated, true).map_err(|what| Problem::new(FORMAT, what))?;
    let mut modes = modes.unwrap_or_default();
    modes.key_schema = config.flag(KEY_SCHEMAS);
    modes.value_schema = config.flag(VALUE_SCHEMAS);

    for (key, format) in [(KEY_SCHEMAS, KEY_FORMAT), (VALUE_SCHEMAS, VALUE_FORMAT)] {
        if config.flag(key) && read_format(config, format)? != PartFormat::Json {
            return Err(Problem::new(key, format!("applies only to JSON; set {format}=json")));
        }
    }
    if config.given(REGISTRY_URL).is_some() {
        for names in [&mut modes.schema_names, &mut modes.field_names] {
            if *names == NameMode::None {
                *names = NameMode::Avro;
            }
        }
    }
    Ok(Some(modes))
}

//! Configuration keys that the worker defines only for sinks, with Kafka Connect's names.

use highwater_connector::{Begin, Config, ConfigKey, Importance, KeyType, Problem};
use highwater_kafka_client::{ConsumerSettings, OffsetReset, Subscription};

use super::keys::{number, parse_only};
use super::ownership::{RESERVED, misnamed};
use crate::plugins::Properties;

const TOPICS: &str = "topics";
const TOPICS_REGEX: &str = "topics.regex";
pub(crate) const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
pub(crate) const DEAD_LETTER_REPLICAS: &str = "errors.deadletterqueue.topic.replication.factor";
const DEAD_LETTER_HEADERS: &str = "errors.deadletterqueue.context.headers.enable";
const BEGIN: &str = "begin";
pub(crate) const KEEP: &str = "keep";
const GROUP: &str = "consumer.override.group.id";
const INSTANCE: &str = "consumer.override.group.instance.id";
const RESET: &str = "consumer.override.auto.offset.reset";
const ISOLATION: &str = "consumer.override.isolation.level";
const MAX_POLL_RECORDS: &str = "consumer.override.max.poll.records";
const MAX_POLL_INTERVAL: &str = "consumer.override.max.poll.interval.ms";
const FETCH_BYTES: &str = "consumer.override.fetch.max.bytes";
const PARTITION_BYTES: &str = "consumer.override.max.partition.fetch.bytes";
const SESSION: &str = "consumer.override.session.timeout.ms";
const HEARTBEAT: &str = "consumer.override.heartbeat.interval.ms";
const METADATA_AGE: &str = "consumer.override.metadata.max.age.ms";

/// Returns the configuration keys that the worker defines only for sinks, in documentation order.
/// Sinks also accept [`crate::worker_keys`].
pub fn sink_keys() -> Vec<ConfigKey> {
    [TOPIC_KEYS, DEAD_LETTER_KEYS, GROUP_KEYS, FETCH_KEYS].concat()
}

const TOPIC_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        TOPICS,
        KeyType::List,
        Some(""),
        Importance::High,
        "Comma-separated list of topics to read. Either this key or `topics.regex` is required.",
    ),
    ConfigKey::new(
        TOPICS_REGEX,
        KeyType::String,
        Some(""),
        Importance::High,
        "Regular expression matched against the entire names of the topics to read, including topics created \
         later. Internal topics are never read. Look-around and backreferences are not supported.",
    ),
    ConfigKey::new(
        BEGIN,
        KeyType::Choice(&["auto", "snapshot", "earliest", "now"]),
        Some("auto"),
        Importance::Medium,
        "Where a sink without an offset starts. `snapshot`: the current rows of a trail's tables, then their \
         changes. `earliest`: the retained history. `now`: the end of the topic. `auto`: `snapshot` for a SQL or \
         Iceberg sink on a trail that has lost records, and for any sink on a trail that may hold values which \
         its source hides today; otherwise `earliest`.",
    ),
    ConfigKey::new(
        KEEP,
        KeyType::Choice(&["auto", "always", "retention"]),
        Some("auto"),
        Importance::Medium,
        "How long the embedded log keeps the records of a trail that the sink has not confirmed. `always`: \
         until it confirms them. `retention`: as the trail's retention says. `auto`: `retention` for a copy that \
         can read its tables again; otherwise until the WAL of a source exceeds `trail.wal.budget.bytes`.",
    ),
];

pub(crate) const DEAD_LETTER_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        DEAD_LETTERS,
        KeyType::String,
        Some(""),
        Importance::Medium,
        "Dead-letter topic for records that cannot be processed. Empty: none. The topic is created with one \
         partition if it does not exist. Used only with `errors.tolerance=all`.",
    ),
    ConfigKey::new(
        DEAD_LETTER_REPLICAS,
        number(-1, 32_767),
        Some("-1"),
        Importance::Medium,
        "Replication factor used when the dead-letter topic is created; -1: the cluster default.",
    ),
    ConfigKey::new(
        DEAD_LETTER_HEADERS,
        KeyType::Boolean,
        Some("false"),
        Importance::Medium,
        "Whether dead-letter records have `__connect.errors.` headers that describe their origin and the error.",
    ),
];

const GROUP_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        GROUP,
        KeyType::String,
        Some(""),
        Importance::Medium,
        "Consumer group. Empty: `connect-` followed by the connector name.",
    ),
    ConfigKey::new(
        INSTANCE,
        KeyType::String,
        Some(""),
        Importance::Low,
        "Static member name, to which `-` and the task ID are appended. Empty: no static membership. A task \
         that returns within its session timeout keeps its partitions. The offsets of a stopped connector \
         cannot be changed until that timeout expires.",
    ),
    ConfigKey::new(
        RESET,
        KeyType::Choice(&["earliest", "latest", "none"]),
        Some("earliest"),
        Importance::Medium,
        "Where to start reading a partition if the group has no offset or the offset is out of range. `none`: \
         the task fails.",
    ),
    ConfigKey::new(
        ISOLATION,
        KeyType::Choice(&["read_committed", "read_uncommitted"]),
        Some("read_committed"),
        Importance::Low,
        "Records of open and aborted transactions are never read, regardless of this setting.",
    ),
    ConfigKey::new(
        SESSION,
        number(1_000, 1_800_000),
        Some("45000"),
        Importance::Low,
        "Time in milliseconds without a heartbeat after which a task's partitions are reassigned. Must be at \
         least the brokers' `group.min.session.timeout.ms` (6000), or the task fails.",
    ),
    ConfigKey::new(
        HEARTBEAT,
        number(100, 600_000),
        Some("3000"),
        Importance::Low,
        "Time in milliseconds between heartbeats; at most a third of `session.timeout.ms`.",
    ),
    ConfigKey::new(
        METADATA_AGE,
        number(100, 86_400_000),
        Some("300000"),
        Importance::Low,
        "Time in milliseconds between checks for new topics and partitions.",
    ),
];

const FETCH_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        MAX_POLL_RECORDS,
        number(1, 1_000_000),
        Some("500"),
        Importance::Medium,
        "Maximum number of records passed to the sink at a time.",
    ),
    ConfigKey::new(
        MAX_POLL_INTERVAL,
        number(1_000, 86_400_000),
        Some("300000"),
        Importance::Low,
        "Maximum time in milliseconds that the sink may spend on a batch before its partitions are \
         reassigned. Also how long a rebalance waits for the task to release them.",
    ),
    ConfigKey::new(
        FETCH_BYTES,
        number(1_024, 1 << 30),
        Some("52428800"),
        Importance::Low,
        "Approximate maximum bytes of records that a task buffers for the sink, and that it passes to the \
         sink at a time.",
    ),
    ConfigKey::new(
        PARTITION_BYTES,
        number(1_024, 1 << 30),
        Some("1048576"),
        Importance::Low,
        "Maximum bytes per fetch. A larger record batch is still returned in full.",
    ),
];

/// The `errors.deadletterqueue.` settings of a sink or a source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeadLetterSettings {
    /// Name of the dead-letter topic (`errors.deadletterqueue.topic.name`).
    pub(crate) topic: String,
    /// Replication factor with which the dead-letter topic is created.
    pub(crate) replication: i16,
    /// Whether dead letters have headers that describe the error (`context.headers.enable`).
    pub(crate) headers: bool,
}

impl DeadLetterSettings {
    /// Reads the settings from a source's properties.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn of_source(properties: &Properties) -> Result<Option<Self>, Vec<Problem>> {
        let config = parse_only(DEAD_LETTER_KEYS.to_vec(), properties.clone())?;
        Self::of(&config).map_err(|problem| vec![problem])
    }

    fn of(config: &Config) -> Result<Option<Self>, Problem> {
        let topic = config.text(DEAD_LETTERS);
        if let Some(message) = misnamed(topic).filter(|_| !topic.is_empty()) {
            return Err(Problem::new(DEAD_LETTERS, message));
        }
        Ok((!topic.is_empty()).then(|| Self {
            topic: topic.to_owned(),
            replication: i16::try_from(config.int(DEAD_LETTER_REPLICAS)).unwrap_or(-1),
            headers: config.flag(DEAD_LETTER_HEADERS),
        }))
    }
}

/// The worker's settings for one sink task.
pub(crate) struct SinkSettings {
    pub(crate) consumer: ConsumerSettings,
    /// The start of a sink without an offset. `None` leaves the choice to the sink.
    pub(crate) begin: Option<Begin>,
    /// The dead-letter queue for records that cannot be processed, if one is configured.
    pub(crate) dead_letters: Option<DeadLetterSettings>,
}

impl SinkSettings {
    /// Reads the sink keys from the properties of task `task` of connector `name`.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn read(
        name: &str,
        task: u32,
        properties: &Properties,
    ) -> Result<Self, Vec<Problem>> {
        let config = parse_only(sink_keys(), properties.clone())?;
        let subscription = subscription(&config)?;
        let dead_letters = dead_letters(&config).map_err(|problem| vec![problem])?;
        let consumer = consumer(name, task, &config, subscription);
        if consumer.heartbeat_interval * 3 > consumer.session_timeout {
            return Err(vec![Problem::new(
                HEARTBEAT,
                "is more than a third of session.timeout.ms",
            )]);
        }

        let begin = match config.text(BEGIN) {
            "snapshot" => Some(Begin::Snapshot),
            "earliest" => Some(Begin::Earliest),
            "now" if config.given(TOPICS_REGEX).is_some() => {
                let what = "cannot be now with topics.regex, because a topic that is created while \
                            the sink is stopped would lose its first records; list the topics";
                return Err(vec![Problem::new(BEGIN, what)]);
            }
            "now" => Some(Begin::Now),
            _ if config.given(TOPICS_REGEX).is_some()
                && properties
                    .get("http.mode")
                    .is_some_and(|it| it.trim().eq_ignore_ascii_case("events")) =>
            {
                let what = "must be earliest with topics.regex and http.mode=events, which would \
                            otherwise start now; or list the topics";
                return Err(vec![Problem::new(BEGIN, what)]);
            }
            _ => None,
        };
        Ok(Self { consumer, begin, dead_letters })
    }
}

/// Builds the subscription from `topics` or `topics.regex`. If both or neither are set, reports the
/// problem under both keys, as Kafka Connect does.
fn subscription(config: &Config) -> Result<Subscription, Vec<Problem>> {
    let names = config.list(TOPICS);
    let pattern = config.text(TOPICS_REGEX);
    let fail_both_keys = |topics_message: &str, regex_message: &str| {
        Err(vec![Problem::new(TOPICS, topics_message), Problem::new(TOPICS_REGEX, regex_message)])
    };
    match (names.is_empty(), pattern.is_empty()) {
        (true, true) => fail_both_keys(
            "is required unless topics.regex is set",
            "is required unless topics is set",
        ),
        (false, false) => fail_both_keys(
            "and topics.regex are mutually exclusive",
            "and topics are mutually exclusive",
        ),
        (true, false) => Subscription::pattern(pattern, RESERVED).map_err(|error| {
            vec![Problem::new(TOPICS_REGEX, format!("is not a valid regular expression: {error}"))]
        }),
        (false, true) => match names.iter().find_map(|name| misnamed(name)) {
            Some(message) => Err(vec![Problem::new(TOPICS, message)]),
            None => Ok(Subscription::Topics(names.into_iter().map(str::to_owned).collect())),
        },
    }
}

fn dead_letters(config: &Config) -> Result<Option<DeadLetterSettings>, Problem> {
    let settings = DeadLetterSettings::of(config)?;
    if config.list(TOPICS).contains(&config.text(DEAD_LETTERS)) {
        return Err(Problem::new(TOPICS, "includes the dead-letter topic"));
    }
    Ok(settings)
}

fn consumer(
    name: &str,
    task: u32,
    config: &Config,
    subscription: Subscription,
) -> ConsumerSettings {
    let size = |key| usize::try_from(config.int(key)).unwrap_or(usize::MAX);
    let given = |key| Some(config.text(key)).filter(|text| !text.is_empty());
    let group = given(GROUP).map_or_else(|| sink_group(name), str::to_owned);
    ConsumerSettings {
        instance_id: given(INSTANCE).map(|instance| format!("{instance}-{task}")),
        reset: match config.text(RESET) {
            "latest" => OffsetReset::Latest,
            "none" => OffsetReset::None,
            _ => OffsetReset::Earliest,
        },
        session_timeout: config.millis(SESSION),
        heartbeat_interval: config.millis(HEARTBEAT),
        max_poll_interval: config.millis(MAX_POLL_INTERVAL),
        metadata_max_age: config.millis(METADATA_AGE),
        max_poll_records: size(MAX_POLL_RECORDS),
        max_poll_bytes: size(FETCH_BYTES),
        max_fetch_bytes: u32::try_from(config.int(PARTITION_BYTES)).unwrap_or(u32::MAX),
        ..ConsumerSettings::new(&group, subscription)
    }
}

/// Returns the default consumer group of a sink connector.
fn sink_group(connector: &str) -> String {
    format!("connect-{connector}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    fn read(pairs: &[(&str, &str)]) -> Result<SinkSettings, Vec<Problem>> {
        SinkSettings::read("s", 2, &properties(pairs))
    }

    #[test]
    fn the_defaults_are_those_of_kafka_connect() {
        let settings = read(&[(TOPICS, "a, b")]).unwrap();
        let consumer = settings.consumer;
        assert_eq!((consumer.group.as_str(), consumer.reset), ("connect-s", OffsetReset::Earliest));
        assert_eq!((consumer.max_poll_records, consumer.instance_id), (500, None));
        assert!(settings.dead_letters.is_none());
    }

    #[test]
    fn overrides_apply_and_instance_id_includes_the_task_id() {
        let settings = read(&[
            (TOPICS_REGEX, "shop\\..*"),
            (GROUP, "g"),
            (INSTANCE, "node"),
            (RESET, "none"),
            (MAX_POLL_RECORDS, "7"),
            (DEAD_LETTERS, "dead"),
            (DEAD_LETTER_REPLICAS, "3"),
        ]);
        let SinkSettings { consumer, dead_letters, .. } = settings.unwrap();
        assert_eq!((consumer.group.as_str(), consumer.reset), ("g", OffsetReset::None));
        assert_eq!(consumer.instance_id.as_deref(), Some("node-2"));
        assert_eq!(consumer.max_poll_records, 7);
        let letters =
            DeadLetterSettings { topic: "dead".to_owned(), replication: 3, headers: false };
        assert_eq!(dead_letters, Some(letters));
    }

    #[test]
    fn invalid_setting_is_rejected_under_its_key() {
        for (pairs, key) in [
            (&[][..], TOPICS),
            (&[(TOPICS, "a"), (TOPICS_REGEX, "b")], TOPICS),
            (&[(TOPICS, "a,highwater.configs")], TOPICS),
            (&[(TOPICS, "__consumer_offsets")], TOPICS),
            (&[(TOPICS, "a,b/c")], TOPICS),
            (&[(TOPICS, "..")], TOPICS),
            (&[(TOPICS, "a"), (DEAD_LETTERS, "a/b")], DEAD_LETTERS),
            (&[(TOPICS_REGEX, "(")], TOPICS_REGEX),
            (&[(TOPICS_REGEX, "a(?=b)")], TOPICS_REGEX),
            (&[(TOPICS, "a"), (DEAD_LETTERS, "a")], TOPICS),
            (&[(TOPICS, "a"), (DEAD_LETTERS, "highwater.offsets")], DEAD_LETTERS),
            (&[(TOPICS, "a"), (SESSION, "6000"), (HEARTBEAT, "2001")], HEARTBEAT),
            (&[(TOPICS, "a"), (ISOLATION, "read_some")], ISOLATION),
        ] {
            let problems = read(pairs).err().unwrap();
            assert_eq!(problems[0].key, key, "{pairs:?}");
        }
    }
}

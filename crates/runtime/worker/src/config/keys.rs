//! Configuration keys that the worker defines for every connector.

use highwater_connector::{
    Config, ConfigDef, ConfigKey, Importance, KeyType, Problem, RECOVERY_POLICY,
};

use super::topic_creation;
use crate::plugins::Properties;

/// Key of the connector's name.
pub(crate) const NAME: &str = "name";
/// Key of the connector's class.
pub(crate) const CLASS: &str = "connector.class";
/// Configuration key for the required version of the connector class.
pub(crate) const PLUGIN_VERSION: &str = "connector.plugin.version";
const RELOAD: &str = "config.action.reload";
/// Key of the maximum number of tasks.
pub(crate) const TASKS_MAX: &str = "tasks.max";
pub(crate) const TASKS_MAX_ENFORCE: &str = "tasks.max.enforce";
/// Configuration key for the maximum delay between Kafka's acknowledgement of a record and the
/// commit of its source offset. The delay limits how many records a crash repeats.
pub(crate) const FLUSH_INTERVAL: &str = "offset.flush.interval.ms";
pub(crate) const DRAIN_TIMEOUT: &str = "task.shutdown.graceful.timeout.ms";
pub(crate) const RETRY_TIMEOUT: &str = "errors.retry.timeout";
pub(crate) const RETRY_DELAY_MAX: &str = "errors.retry.delay.max.ms";
/// Key of a connector's separate offsets topic.
pub(crate) const OFFSETS_TOPIC: &str = "offsets.storage.topic";
/// Key that requests or requires exactly-once delivery.
pub(crate) const EXACTLY_ONCE: &str = "exactly.once.support";
/// Key that selects where exactly-once transactions end.
pub(crate) const TRANSACTION_BOUNDARY: &str = "transaction.boundary";
pub(crate) const TRANSACTION_INTERVAL: &str = "transaction.boundary.interval.ms";
pub(crate) const TRANSACTION_TIMEOUT: &str = "producer.override.transaction.timeout.ms";
/// Key of the maximum record size.
pub(crate) const MAX_RECORD: &str = "producer.override.max.request.size";
pub(crate) const BUFFER_MEMORY: &str = "producer.override.buffer.memory";
pub(crate) const LINGER: &str = "producer.override.linger.ms";
pub(crate) const DELIVERY_TIMEOUT: &str = "producer.override.delivery.timeout.ms";
pub(crate) const RETENTION_MS: &str = "trail.retention.ms";
pub(crate) const RETENTION_BYTES: &str = "trail.retention.bytes";
const RETENTION_POLICY: &str = "trail.retention.policy";
pub(crate) const WAL_BUDGET: &str = "trail.wal.budget.bytes";
pub(crate) const FRESHNESS_INTERVAL: &str = "trail.freshness.interval.ms";

pub(crate) const TOLERANCE: &str = "errors.tolerance";
pub(crate) const LOG: &str = "errors.log.enable";
pub(crate) const LOG_RECORDS: &str = "errors.log.include.messages";

/// Key of the partition count in the default topic group, which applies to topics that match no
/// other group. See `topic_creation`.
const TABLE_PARTITIONS: &str = "topic.creation.default.partitions";
const TABLE_REPLICATION: &str = "topic.creation.default.replication.factor";
const TABLE_CLEANUP: &str = "topic.creation.default.cleanup.policy";
const TABLE_RETENTION_MS: &str = "topic.creation.default.retention.ms";
const TABLE_RETENTION_BYTES: &str = "topic.creation.default.retention.bytes";

/// Returns the configuration keys that the worker defines for every connector, in documentation
/// order.
pub fn worker_keys() -> Vec<ConfigKey> {
    [RUN_KEYS, SENDING_KEYS, ERROR_KEYS, TRANSACTION_KEYS, TOPIC_KEYS].concat()
}

/// The key which tells a source that its first snapshots replace changes that were lost.
pub(crate) const RECOVERY_GAP: &str = "recovery.gap.enabled";

/// Prefixes of the keys that apply only to sources.
const SOURCE_KEY_PREFIXES: [&str; 8] = [
    RECOVERY_POLICY,
    RECOVERY_GAP,
    EXACTLY_ONCE,
    "transaction.boundary",
    OFFSETS_TOPIC,
    "producer.override.",
    "trail.",
    "topic.creation.",
];

/// Returns true if the key applies only to sources. Sinks still accept such keys.
pub(crate) fn is_source_only(key: &str) -> bool {
    SOURCE_KEY_PREFIXES.iter().any(|head| key.starts_with(head))
}

/// Returns true if the sinks of a source's trail drive its retention.
pub(crate) fn follows_readers(properties: &Properties) -> bool {
    properties.get(RETENTION_POLICY).is_some_and(|it| it.trim().eq_ignore_ascii_case("readers"))
}

/// Parses the properties that `keys` define, and ignores the others.
pub(super) fn parse_only(
    keys: Vec<ConfigKey>,
    mut given: Properties,
) -> Result<Config, Vec<Problem>> {
    given.retain(|name, _| keys.iter().any(|key| key.name == name));
    ConfigDef::new(keys).parse(&given, &[])
}

pub(super) const fn number(min: i64, max: i64) -> KeyType {
    KeyType::Int { min, max }
}

const RUN_KEYS: &[ConfigKey] = &[
    ConfigKey::new(NAME, KeyType::String, Some(""), Importance::High, "Name of the connector."),
    ConfigKey::new(
        CLASS,
        KeyType::String,
        None,
        Importance::High,
        "Class of the connector, or its short name.",
    ),
    ConfigKey::new(
        PLUGIN_VERSION,
        KeyType::String,
        Some(""),
        Importance::Medium,
        "Required version of the connector class. Empty: this server's version, which is the only one \
         available.",
    ),
    ConfigKey::new(
        RELOAD,
        KeyType::Choice(&["none", "restart"]),
        Some("restart"),
        Importance::Low,
        "Accepted for compatibility with Kafka Connect. External references in a configuration are resolved \
         when a task starts and are not watched for changes.",
    ),
    ConfigKey::new(
        TASKS_MAX,
        number(1, 1000),
        Some("1"),
        Importance::High,
        "Maximum number of tasks. A sink runs this many; a source runs as many as it can divide its work among.",
    ),
    ConfigKey::new(
        TASKS_MAX_ENFORCE,
        KeyType::Boolean,
        Some("true"),
        Importance::Low,
        "Whether to reject a source that generates more than `tasks.max` tasks.",
    ),
    ConfigKey::new(
        FLUSH_INTERVAL,
        number(10, 3_600_000),
        Some("1000"),
        Importance::Medium,
        "Maximum time in milliseconds between the acknowledgement of a record and the commit of its offset. \
         Records in this window are delivered again after a crash.",
    ),
    ConfigKey::new(
        OFFSETS_TOPIC,
        KeyType::String,
        Some(""),
        Importance::Low,
        "Separate topic for this connector's offsets. Empty: the server's offsets topic. The topic is created \
         if it does not exist. An offset that is missing from it is read from the server's topic.",
    ),
    ConfigKey::new(
        DRAIN_TIMEOUT,
        number(0, 600_000),
        Some("5000"),
        Importance::Low,
        "Time in milliseconds that a stopping task has to reach the end of a transaction.",
    ),
    ConfigKey::new(
        RETRY_TIMEOUT,
        number(-1, i64::MAX),
        Some("-1"),
        Importance::Medium,
        "Time in milliseconds during which a task is retried after a transient error; -1: forever. An error \
         that requires operator action stops the task immediately.",
    ),
    ConfigKey::new(
        RETRY_DELAY_MAX,
        number(1, 86_400_000),
        Some("60000"),
        Importance::Medium,
        "Maximum delay in milliseconds between retries. The delay starts at 300 and doubles with each retry.",
    ),
    ConfigKey::new(
        RECOVERY_POLICY,
        KeyType::Choice(&["manual", "safe", "always"]),
        Some("manual"),
        Importance::Medium,
        "When a database source's pipeline recovers from a lost position by itself, at most three times a \
         day. `safe`, which new pipelines get: if changes expired and the source's history is proven intact. \
         `always`: also after a restore or a missing slot, which can remove rows that only a copy has. \
         If the key is absent, only a copy that retention has overtaken recovers by itself.",
    ),
    ConfigKey::new(
        RECOVERY_GAP,
        KeyType::Boolean,
        Some("false"),
        Importance::Low,
        "Whether a gap record precedes a source's first snapshots. `--recover` sets it until they end.",
    ),
];

/// Keys for the handling of records that cannot be processed.
const ERROR_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        TOLERANCE,
        KeyType::Choice(&["none", "all"]),
        Some("none"),
        Importance::Medium,
        "`none`: the task fails at a record that cannot be converted or transformed, that a sink \
         reports as bad, or that a PostgreSQL, MySQL or SQL Server source cannot deliver. `all`: the \
         record is skipped.",
    ),
    ConfigKey::new(
        LOG,
        KeyType::Boolean,
        Some("false"),
        Importance::Medium,
        "Whether to log each record that cannot be processed.",
    ),
    ConfigKey::new(
        LOG_RECORDS,
        KeyType::Boolean,
        Some("false"),
        Importance::Medium,
        "Whether the log line includes the record's location (for a source, its destination). Record contents \
         are never logged.",
    ),
];

/// The `producer.override.*` configuration keys that the worker implements.
const SENDING_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        MAX_RECORD,
        number(1024, 1 << 30),
        Some("10485760"),
        Importance::Medium,
        "Maximum record size in bytes, including key and headers. A larger record stops the task. A new \
         value cannot exceed 104857600, and no record can exceed 104726528 bytes.",
    ),
    ConfigKey::new(
        BUFFER_MEMORY,
        number(0, i64::MAX),
        Some("33554432"),
        Importance::Low,
        "Maximum bytes of unacknowledged records per task. A single record of the maximum size is always \
         allowed.",
    ),
    ConfigKey::new(
        LINGER,
        number(0, 60_000),
        Some("5"),
        Importance::Low,
        "Time in milliseconds to wait for more records before a batch is sent. At 5 or less, an at-least-once \
         task with a light flow sends earlier: a short burst at once, and a steady flow every 3.5 ms. At 0, \
         it never waits.",
    ),
    ConfigKey::new(
        DELIVERY_TIMEOUT,
        number(1_000, i32::MAX as i64),
        Some("120000"),
        Importance::Low,
        "Time in milliseconds that a record may remain unacknowledged before the task fails and restarts.",
    ),
];

/// Configuration keys for exactly-once transactions. They take effect only if exactly-once support
/// is enabled on the worker.
const TRANSACTION_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        EXACTLY_ONCE,
        KeyType::Choice(&["requested", "required"]),
        Some("requested"),
        Importance::Medium,
        "required: the connector is rejected unless it can run exactly-once. requested: exactly-once is used \
         where possible. The server's worker.exactly_once_source_support enables exactly-once delivery.",
    ),
    ConfigKey::new(
        TRANSACTION_BOUNDARY,
        KeyType::Choice(&["poll", "interval", "connector"]),
        Some("poll"),
        Importance::Medium,
        "Where log transactions end in exactly-once mode: after each poll (poll), after the first poll once \
         transaction.boundary.interval.ms has elapsed (interval), or with each source transaction \
         (connector). Poll and interval do not split a source transaction unless it takes longer than half of \
         producer.override.transaction.timeout.ms.",
    ),
    ConfigKey::new(
        TRANSACTION_INTERVAL,
        number(1, 3_600_000),
        Some("1000"),
        Importance::Low,
        "Time in milliseconds between transaction commits when the boundary is interval. Defaults to \
         offset.flush.interval.ms.",
    ),
    ConfigKey::new(
        TRANSACTION_TIMEOUT,
        number(1000, 900_000),
        Some("60000"),
        Importance::Low,
        "Time in milliseconds after which the log aborts an open transaction in exactly-once mode. After a \
         crash, read_committed consumers wait this long unless the task restarts.",
    ),
];

const TOPIC_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        RETENTION_MS,
        number(-1, i64::MAX),
        Some("604800000"),
        Importance::High,
        "How long the trail retains records after they are appended, in milliseconds; -1: forever. Used when \
         the trail is created.",
    ),
    ConfigKey::new(
        RETENTION_BYTES,
        number(-1, i64::MAX),
        Some("-1"),
        Importance::Medium,
        "Maximum bytes that the trail retains; -1: no limit. Used when the trail is created.",
    ),
    ConfigKey::new(
        RETENTION_POLICY,
        KeyType::Choice(&["time", "readers"]),
        Some("time"),
        Importance::High,
        "With `readers`, the embedded log keeps a copy's unconfirmed records beyond the retention time while it \
         has space. When it is nearly full, it deletes the records that all sinks have confirmed, unless a \
         stream, a hold or another group reads the trail. New pipelines set `readers`. Undelivered events are \
         kept under either policy.",
    ),
    ConfigKey::new(
        WAL_BUDGET,
        number(-1, i64::MAX),
        Some("-1"),
        Importance::Medium,
        "Bytes of WAL that PostgreSQL may retain while the source waits for a full log. Beyond that, the log \
         gives up its oldest reader, except a sink with `keep=always`. -1: 80 % of `max_slot_wal_keep_size`, or \
         10 GiB if the server has no limit.",
    ),
    ConfigKey::new(
        FRESHNESS_INTERVAL,
        number(-1, 86_400_000),
        Some("-1"),
        Importance::Low,
        "Time in milliseconds between the checks that the trail has every change, which measure freshness. \
         0: never; -1: 30 seconds, for Oracle 2 minutes, for ServiceNow 5 and for SQL Server 6.",
    ),
    ConfigKey::new(
        topic_creation::GROUPS,
        KeyType::List,
        Some(""),
        Importance::Low,
        "Comma-separated names of up to 64 topic groups in addition to default. Each group has the keys of \
         the default group, plus topic.creation.GROUP.include and .exclude, which are regular expressions \
         matched against entire topic names. A topic is created with the settings of the first matching \
         group.",
    ),
    ConfigKey::new(
        TABLE_PARTITIONS,
        topic_creation::count(10_000),
        Some("1"),
        Importance::Medium,
        "Number of partitions of a per-table topic, 1 to 10000; -1: the cluster default. Like the other \
         topic.creation keys, which can set any topic option, it is used only when the topic is created. \
         Existing topics are not changed.",
    ),
    ConfigKey::new(
        TABLE_REPLICATION,
        topic_creation::count(100),
        Some("-1"),
        Importance::Low,
        "Replication factor of a per-table topic; -1: the cluster default.",
    ),
    ConfigKey::new(
        TABLE_CLEANUP,
        KeyType::Choice(&["delete", "compact", "compact,delete", "delete,compact"]),
        Some("delete"),
        Importance::Medium,
        "cleanup.policy of a per-table topic. A compacted topic rejects records without a key, so a TRUNCATE \
         or a table without a key stops the connector.",
    ),
    ConfigKey::new(
        TABLE_RETENTION_MS,
        number(-1, i64::MAX),
        Some("604800000"),
        Importance::Medium,
        "How long a per-table topic retains records after they are appended, in milliseconds; -1: forever.",
    ),
    ConfigKey::new(
        TABLE_RETENTION_BYTES,
        number(-1, i64::MAX),
        Some("-1"),
        Importance::Low,
        "Maximum bytes that each partition of a per-table topic retains; -1: no limit.",
    ),
];

//! Classifies the keys that Debezium's connectors share: implemented, restricted or ignored.
//!
//! A key that affects which data is delivered is never ignored.

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem, keys};

/// A configuration key of which only some values are supported: `(name, supported values,
/// explanation)`.
///
/// The explanation tells the user why other values are rejected and what to use instead. An empty
/// value is always accepted.
pub type Restricted = (&'static str, &'static [&'static str], &'static str);

/// A group of configuration keys that are accepted but have no effect: `(names, reason)`. The
/// reason starts with `Ignored: `.
pub type Ignored = (&'static [&'static str], &'static str);

/// The defaults of every source under `debezium.defaults=true`.
pub const DEFAULTS: [(&str, &str); 5] = [
    ("decimal.handling.mode", "precise"),
    ("time.precision.mode", "adaptive"),
    ("binary.handling.mode", "bytes"),
    ("skipped.operations", "t"),
    ("extended.headers.enabled", "true"),
];

const JAVA: &str =
    "Java code cannot be loaded. Remove the key, and use a built-in transform instead.";
const CUSTOM_SNAPSHOT: &str =
    "Custom and configuration-based snapshots do not exist. Use snapshot.mode.";

/// Rejects any value of the `converters` setting. It is used by sources for which Debezium has no
/// built-in type converter.
pub const NO_CONVERTERS: Restricted = ("converters", &[], JAVA);

/// The supported values of `topic.naming.strategy` for a database that has schemas.
pub const SCHEMA_NAMING: &[&str] = &[
    "io.debezium.schema.SchemaTopicNamingStrategy",
    "io.debezium.schema.SchemaUnicodeTopicNamingStrategy",
];

/// The Debezium configuration keys for which every source supports only some values.
pub const RESTRICTED: &[Restricted] = &[
    (
        "post.processors",
        &[],
        "Post processors do not exist. For unchanged large values, have the database log whole rows.",
    ),
    (
        "topic.naming.strategy",
        SCHEMA_NAMING,
        "Topics are named prefix.schema.table. Rename them with RegexRouter.",
    ),
    (
        "topic.delimiter",
        &["."],
        "Topics are named prefix.schema.table. Rename them with RegexRouter.",
    ),
    (
        "transaction.metadata.factory",
        &["io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory"],
        JAVA,
    ),
    (
        "event.processing.failure.handling.mode",
        &["fail"],
        "To skip rows that cannot be delivered, set errors.tolerance=all, which also reports them.",
    ),
    ("snapshot.mode.custom.name", &[], CUSTOM_SNAPSHOT),
    ("snapshot.query.mode.custom.name", &[], CUSTOM_SNAPSHOT),
    ("snapshot.locking.mode.custom.name", &[], CUSTOM_SNAPSHOT),
    ("snapshot.mode.configuration.based.<choice>", &["false"], CUSTOM_SNAPSHOT),
    (
        "snapshot.query.mode",
        &["select_all"],
        "To select rows, use snapshot.select.statement.overrides.",
    ),
    (
        "snapshot.locking.mode",
        &["none", "shared"],
        "Snapshots never block writers. Remove the key.",
    ),
    (
        "internal.log.position.check.enable",
        &["true"],
        "The check prevents silent loss. To replace a lost position, use snapshot.mode=when_needed.",
    ),
    ("openlineage.integration.enabled", &["false"], "Lineage events are not sent. Remove the key."),
    (
        "guardrail.collections.limit.action",
        &["warn"],
        "The number of tables is not limited. Select tables with table.include.list.",
    ),
    ("table.ignore.builtin", &["true"], "System tables are never captured. Remove the key."),
    (
        "include.schema.comments",
        &["false"],
        "Schemas have no comments. Read them from the database's catalog.",
    ),
    (
        "database.initial.statements",
        &[],
        "Sessions have fixed settings, on which the value formats depend. Use ALTER ROLE or a login trigger for others.",
    ),
    ("table.whitelist", &[], "This is Debezium 1's name. Use table.include.list."),
    ("table.blacklist", &[], "This is Debezium 1's name. Use table.exclude.list."),
    ("schema.whitelist", &[], "This is Debezium 1's name. Use schema.include.list."),
    ("schema.blacklist", &[], "This is Debezium 1's name. Use schema.exclude.list."),
    ("column.whitelist", &[], "This is Debezium 1's name. Use column.include.list."),
    ("column.blacklist", &[], "This is Debezium 1's name. Use column.exclude.list."),
];

/// The Debezium configuration keys that every source accepts and ignores.
pub const IGNORED: &[Ignored] = &[
    (
        &[
            "max.batch.size",
            "max.queue.size",
            "max.queue.size.in.bytes",
            "poll.interval.ms",
            "query.fetch.size",
            "executor.shutdown.timeout.ms",
            "memory.management.schemas.class",
            "memory.management.tables.class",
            "topic.cache.size",
            "signal.poll.interval.ms",
        ],
        "Ignored: it tunes Debezium's threads, queues or caches.",
    ),
    (
        &["internal.advanced.metrics.enable", "statistics.metrics.enabled", "custom.metric.tags"],
        "Ignored: there is no JMX; the server has Prometheus metrics.",
    ),
    (
        &[
            "errors.max.retries",
            "retriable.restart.connector.wait.ms",
            "connection.validation.timeout.ms",
        ],
        "Ignored: an error that can clear is retried without limit, with a growing pause.",
    ),
    (
        &["snapshot.delay.ms", "streaming.delay.ms"],
        "Ignored: streaming starts when the snapshot's offset is stored, and nothing else waits.",
    ),
    (
        &[
            "snapshot.max.threads.multiplier",
            "legacy.snapshot.max.threads",
            "internal.legacy.snapshot.max.threads",
            "internal.snapshot.scan.all.columns.force",
            "snapshot.tables.order.by.row.count",
            "snapshot.lock.timeout.ms",
        ],
        "Ignored: snapshots read tables in name order and in chunks, and block no writer.",
    ),
    (
        &[
            "incremental.snapshot.watermarking.strategy",
            "incremental.snapshot.allow.schema.changes",
            "read.only",
        ],
        "Ignored: incremental snapshots write nothing to the database, and follow schema changes.",
    ),
    (&["guardrail.collections.max"], "Ignored: the number of tables is not limited."),
    (&["custom.sanitize.pattern"], "Ignored: passwords are always masked."),
    (&["openlineage.integration.<setting>"], "Ignored: lineage events are not sent."),
    (
        &[
            "signal.kafka.bootstrap.servers",
            "signal.kafka.groupId",
            "signal.kafka.poll.timeout.ms",
            "signal.consumer.<setting>",
        ],
        "Ignored: the signal topic is read from the server's own log, so send signals there.",
    ),
    (
        &[
            "database.server.id",
            "database.server.name",
            "include.schema.changes",
            "schema.history.internal.<setting>",
            "database.history.<setting>",
        ],
        "Ignored: it belongs to another connector or an older release of Debezium.",
    ),
];

/// Returns definitions for the Debezium configuration keys that are only partly supported
/// (`restricted`) or have no effect (`ignored`).
pub fn unimplemented(restricted: &[Restricted], ignored: &[Ignored]) -> Vec<ConfigKey> {
    let key = |name: &'static str, text| {
        // The settings of a Kafka client may hold a login.
        let is_secret =
            name.contains("password") || name.contains("history") || name.contains("consumer");
        let kind = if is_secret { KeyType::Password } else { KeyType::String };
        ConfigKey::new(name, kind, Some(""), Importance::Low, text)
    };
    let ignored =
        ignored.iter().flat_map(|(names, text)| names.iter().map(|name| key(name, *text)));
    restricted.iter().map(|(name, _, text)| key(name, text)).chain(ignored).collect()
}

/// Returns a problem for each restricted key that has an unsupported value.
pub fn problems(restricted: &[Restricted], config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (key, (_, accepted, explanation)) in unimplemented(restricted, &[]).iter().zip(restricted) {
        for name in config.keys().filter(|name| key.covers(name)) {
            let value = config.text(name).trim();
            if !value.is_empty() && !accepted.iter().any(|it| it.eq_ignore_ascii_case(value)) {
                let what = match accepted {
                    [] => "is not supported".to_owned(),
                    _ => format!("must be {}", accepted.join(" or ")),
                };
                problems.push(Problem::new(
                    name,
                    format!("{what}. {}", explanation.trim_end_matches('.')),
                ));
            }
        }
    }
    problems
}

/// Returns the definitions of the Debezium configuration keys that every source implements.
/// [`Options`](super::Options) and `ValueModes` read their values.
pub fn common() -> Vec<ConfigKey> {
    [format_keys(), column_keys(), side_keys()].concat()
}

fn format_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low};
    use KeyType::{Boolean, Choice, String};
    const NAMES: &[&str] = &["", "none", "avro", "avro_unicode"];
    const TIMES: &[&str] = &[
        "",
        "adaptive",
        "adaptive_time_microseconds",
        "connect",
        "isostring",
        "microseconds",
        "nanoseconds",
    ];
    keys! {
        /// Whether Debezium's defaults apply: a topic per table, its value formats, the server's converters,
        /// no TRUNCATE records and its publication mode. The choice is stored, and cannot change once an
        /// offset exists. Empty: the stored choice, or for a new connector the server's
        /// worker.debezium_defaults.
        "debezium.defaults": Choice(&["", "true", "false"]), Some(""), High;
        /// Converter for keys; its options use the prefix key.converter. Without debezium.defaults, it
        /// requires both converters, topic.routing=table and the decimal, time and binary modes. Empty: the
        /// server's converter with debezium.defaults, otherwise JSON with the database's own text.
        "key.converter": String, Some(""), Low;
        /// Whether JSON keys include their schema. Used with key.converter.
        "key.converter.schemas.enable": Boolean, Some("true"), Low;
        /// Same as key.converter, for values.
        "value.converter": String, Some(""), Low;
        /// Whether JSON values include their schema. Used with value.converter.
        "value.converter.schemas.enable": Boolean, Some("true"), Low;
        /// With converters, as in Debezium. Without them, must be string or empty: decimals are the
        /// database's text.
        "decimal.handling.mode": Choice(&["", "precise", "string", "double"]), Some(""), Low;
        /// With converters, as in Debezium. Without them, must be isostring or empty: dates and times are the
        /// database's ISO text, in UTC for types with a time zone.
        "time.precision.mode": Choice(TIMES), Some(""), Low;
        /// With converters, as in Debezium. Without them, must be hex or empty: binary values are the
        /// database's text.
        "binary.handling.mode": Choice(&["", "bytes", "base64", "base64-url-safe", "hex"]), Some(""), Low;
        /// With converters, as in Debezium, and empty means numeric. Without them, must be empty.
        "interval.handling.mode": Choice(&["", "numeric", "string"]), Some(""), Low;
        /// With converters: how characters that Avro rejects are replaced in the names of schemas. avro: by
        /// _. avro_unicode: by _u and four hexadecimal digits.
        "schema.name.adjustment.mode": Choice(NAMES), Some(""), Low;
        /// Like schema.name.adjustment.mode, for the names of columns.
        "field.name.adjustment.mode": Choice(NAMES), Some(""), Low;
        /// Whether changes have Debezium's four __debezium.context headers.
        "extended.headers.enabled": Boolean, Some("false"), Low;
    }
    .into()
}

fn column_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Choice, List, String};
    keys! {
        /// Columns to deliver, as comma-separated regular expressions. Each is matched case-insensitively
        /// against the entire schema.table.column name. Record keys keep their columns. Empty: all.
        "column.include.list": List, Some(""), Medium;
        /// Columns to leave out, in the same format. Their values never reach the log, an error or a dead
        /// letter, so key columns cannot be excluded.
        "column.exclude.list": List, Some(""), Medium;
        /// Columns to deliver, in the same format, although they may be copies of an excluded or masked
        /// column with the same name. Highwater withholds them otherwise. Debezium has no such setting.
        "column.reviewed.list": List, Some(""), Low;
        /// Text columns whose values, and NULL, become this many asterisks, at most 10000. Key columns cannot
        /// be masked.
        "column.mask.with.<length>.chars": List, Some(""), Medium;
        /// Text columns whose values become a hash. The rule is ALGORITHM.with.salt.SALT, optionally after
        /// v2. The algorithms are MD5, SHA-1 and the SHA-2 family. Anyone who can view the connector sees
        /// the salt.
        "column.mask.hash.<rule>": List, Some(""), Low;
        /// Text and binary columns whose values are cut to this length. Record keys are not cut.
        "column.truncate.to.<length>.chars": List, Some(""), Low;
        /// Columns whose schemas name their type in the database, with its length and scale, in the same format.
        /// Requires Debezium's value formats.
        "column.propagate.source.type": List, Some(""), Low;
        /// Like column.propagate.source.type, but the expressions are matched against schema.table.TYPE.
        "datatype.propagate.source.type": List, Some(""), Low;
        /// true: an update that changes no delivered column is left out. The database must log the old row. With
        /// SQL Server and Oracle, it requires a topic per table.
        "skip.messages.without.change": Choice(&["", "true", "false"]), Some(""), Low;
        /// Record keys other than the primary key, as schema.table:column,column;... with regular
        /// expressions. The database must log these columns for deletes. Requires a topic per table.
        "message.key.columns": String, Some(""), Low;
        /// Tables whose rows snapshots read, as regular expressions. Empty: all captured tables. Requires a
        /// topic per table.
        "snapshot.include.collection.list": List, Some(""), Low;
        /// Tables that have a statement in the next key. Requires a topic per table.
        "snapshot.select.statement.overrides": List, Some(""), Low;
        /// SELECT * FROM table WHERE condition: the rows that snapshots read, unless they are requested. An
        /// ORDER BY is accepted, but rows are read in key order.
        "snapshot.select.statement.overrides.<table>": String, Some(""), Low;
    }
    .into()
}

/// Returns the keys of heartbeats, transaction metadata, signals and notifications.
fn side_keys() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Boolean, Int, List, String};
    keys! {
        /// Time between two heartbeat records while changes are read, in milliseconds; at least 100 ms are
        /// used. 0: none.
        "heartbeat.interval.ms": Int { min: 0, max: 2_147_483_647 }, Some("0"), Low;
        /// SQL that runs on its own connection at each heartbeat.
        "heartbeat.action.query": String, Some(""), Low;
        /// The heartbeat topic is this name, a dot and topic.prefix.
        "heartbeat.topics.prefix": String, Some("__debezium-heartbeat"), Low;
        /// Newer name of heartbeat.topics.prefix, which it overrides.
        "topic.heartbeat.prefix": String, Some(""), Low;
        /// The whole name of the heartbeat topic, which overrides the prefix.
        "topic.heartbeat.name": String, Some(""), Low;
        /// Whether changes have a transaction block, and BEGIN and END records are written. Requires a topic
        /// per table.
        "provide.transaction.metadata": Boolean, Some("false"), Low;
        /// The topic of those records is topic.prefix, a dot and this name.
        "topic.transaction": String, Some("transaction"), Low;
        /// The channels that signals are read from: source (the table) and kafka (the topic).
        "signal.enabled.channels": List, Some("source"), Low;
        /// The signal table, as schema.table, with the columns id, type and data. It is always captured.
        "signal.data.collection": String, Some(""), Low;
        /// The signal topic, which you create with one partition. A signal's key must be topic.prefix. Empty:
        /// topic.prefix followed by -signal.
        "signal.kafka.topic": String, Some(""), Low;
        /// The channels that report snapshot progress: sink (a topic) and log.
        "notification.enabled.channels": List, Some(""), Low;
        /// The topic of the sink channel.
        "notification.sink.topic.name": String, Some(""), Low;
    }
    .into()
}

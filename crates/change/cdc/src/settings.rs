//! Settings that the database sources share, such as topic names, routing and skipped operations.

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{
    Config, ConfigKey, Importance, KeyType, Retention, Routing, SideTopic, Topics, Writers, advice,
    keys, schema_topic,
};

use crate::debezium::Options;

/// The name of the setting that limits the size of a record. The worker enforces it. Sources also
/// check it, so that their error can identify the oversized row.
pub const RECORD_LIMIT: &str = "producer.override.max.request.size";

/// Returns advice on raising the record size limit so that a row of `size` bytes fits into `topic`.
pub fn raise_record_limit(topic: &str, size: usize) -> Advice {
    // The size excludes headers and the batch, and may have been measured before encoding.
    let limit = size + size / 8 + 4_096;
    advice!(
        "to deliver the row: {}; {}",
        Action::set_topic(topic, "max.message.bytes", limit + 1_024),
        Action::set(RECORD_LIMIT, limit)
    )
}

/// The retention of the signal topics, which limits how long a snapshot request waits for a stopped
/// connector.
const SIGNAL_RETENTION: std::time::Duration = std::time::Duration::from_secs(30 * 86_400);

/// The action to take when a table's contents change without row events in the database's log (rule
/// R7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the values of table.change.handling.mode")]
pub enum ChangeHandling {
    Snapshot,
    Warn,
    Fail,
}

/// The kinds of operation that the `skipped.operations` setting leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[expect(missing_docs, reason = "one flag for each operation")]
pub struct Skipped {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

impl Skipped {
    /// Reads `skipped.operations`.
    pub fn of(config: &Config) -> Self {
        let has = |letter| {
            config.list("skipped.operations").iter().any(|it| it.eq_ignore_ascii_case(letter))
        };
        Self { insert: has("c"), update: has("u"), delete: has("d"), truncate: has("t") }
    }
}

/// Returns the name of the topic that stores the state of each table (rule P9).
pub fn state_topic(prefix: &str) -> String {
    format!("{prefix}.state")
}

/// Returns the name of the topic that carries snapshot requests to the task.
pub fn signals_topic(prefix: &str) -> String {
    format!("{prefix}.signals")
}

/// Returns true if each table has its own topic.
pub fn is_per_table(config: &Config) -> bool {
    matches!(routing(config), Routing::Tables(_))
}

/// Returns the configured topic routing: a single topic for all tables, or one topic for each
/// table.
pub fn routing(config: &Config) -> Routing {
    let prefix = config.text("topic.prefix").to_owned();
    match config.text("topic.routing") {
        "table" => Routing::Tables(prefix),
        _ => Routing::Trail(prefix),
    }
}

/// Returns the topics that a source writes to, including its schema, state and signals topics.
pub fn topics(config: &Config) -> Topics {
    let prefix = config.text("topic.prefix");
    let side_topic = |name, keeps| SideTopic { name, keeps, writers: Writers::Connector };
    let mut side = vec![
        side_topic(state_topic(prefix), Retention::Newest),
        side_topic(signals_topic(prefix), Retention::For(SIGNAL_RETENTION)),
    ];
    // For a source with a trail, the worker creates only the declared topics, so these must be listed.
    if !is_per_table(config)
        && let Ok(options) = Options::read(config, prefix, false)
    {
        let topics = options.heartbeat.map(|it| it.0).into_iter().chain(options.notification_topic);
        side.extend(
            topics.map(|name| side_topic(name.to_string(), Retention::For(SIGNAL_RETENTION))),
        );
    }
    Topics { routing: routing(config), schema: Some(schema_topic(prefix)), side }
}

/// Validates the settings `topic.prefix`, `tombstones.on.delete` and `skipped.operations`.
///
/// # Errors
/// A message about the first invalid setting.
pub fn check(config: &Config) -> Result<(), String> {
    let prefix = config.text("topic.prefix");
    let is_valid_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if prefix.is_empty() || prefix.len() > 200 || !prefix.bytes().all(is_valid_byte) {
        return Err(format!(
            "topic.prefix {prefix:?} must be a valid topic name of at most 200 bytes"
        ));
    }
    if !is_per_table(config) && config.text("tombstones.on.delete") == "true" {
        return Err("tombstones.on.delete=true requires topic.routing=table".to_owned());
    }

    let is_known = |it: &&str| ["c", "u", "d", "t", "none"].contains(&&*it.to_ascii_lowercase());
    match config.list("skipped.operations").into_iter().find(|it| !is_known(it)) {
        Some(other) => Err(format!(
            "skipped.operations contains {other:?}; valid values are c, u, d, t and none"
        )),
        None => Ok(()),
    }
}

/// Returns the definitions of the settings `topic.routing` and `tombstones.on.delete`.
pub(crate) fn topic_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low};
    use KeyType::Choice;
    keys! {
        /// trail: one single-partition topic for all tables, in commit order. table: one topic per
        /// table, named prefix.schema.table as in Debezium and partitioned by record key.
        "topic.routing": Choice(&["trail", "table"]), Some("trail"), High;
        /// Whether a DELETE on a per-table topic is followed by a tombstone (same key, null value),
        /// so that compaction can remove the row. Empty: true. A trail is never compacted and has
        /// no tombstones.
        "tombstones.on.delete": Choice(&["", "true", "false"]), Some(""), Low;
    }
    .into()
}

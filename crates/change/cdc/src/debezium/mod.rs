//! Debezium compatibility that all database sources share: configuration keys, signals, heartbeats,
//! transaction metadata and notifications.

pub mod destination;
pub mod driver;
pub mod keys;
mod overrides;
pub mod side;
mod signal;

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Config, DEBEZIUM_DEFAULTS, Problem, RecordPath};

use crate::columns::ColumnRules;
use crate::skip::{SKIP_ROWS, SkipList};
pub use overrides::SnapshotFilter;
pub use signal::{Action, Signal};

/// The minimum heartbeat interval. It limits the load on the database, because each heartbeat may
/// run a query (rule R8).
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// The name of the setting that drops updates in which no delivered column changed.
pub const SKIP_UNCHANGED: &str = "skip.messages.without.change";

const TOPIC_NAMING: &str = "topic.naming.strategy";

/// Returns a fingerprint of the settings that decide which updates [`SKIP_UNCHANGED`] drops, or an
/// empty string if that setting is off.
///
/// A source needs it if dropping an update changes the numbers of the later events in a
/// transaction.
pub fn skipping_fingerprint(config: &Config) -> String {
    if !config.flag(SKIP_UNCHANGED) {
        return String::new();
    }

    let is_counted = |key: &&str| {
        [SKIP_UNCHANGED, "message.key.columns", "include.unknown.datatypes"].contains(key)
            || key.starts_with("column.")
    };
    let keys = config.keys().filter(is_counted);
    keys.map(|key| format!("\0{key}={}", config.text(key))).collect::<Vec<_>>().concat()
}

/// The parsed values of the Debezium configuration keys that all sources share.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Whether `debezium.defaults` is on.
    pub has_defaults: bool,
    /// Whether records are encoded directly as JSON, or pass through converters or transforms.
    pub path: RecordPath,
    /// Whether changes have the `__debezium.context` headers.
    pub has_context_headers: bool,
    /// The rules for columns and record keys.
    pub columns: ColumnRules,
    /// Whether an update that changes no delivered column is left out.
    pub skips_unchanged: bool,
    /// Whether topic names are escaped as in Debezium's Unicode naming strategies.
    pub escapes_topics: bool,
    /// The configured limits on which tables and rows snapshots read.
    pub snapshot: SnapshotFilter,
    /// The heartbeat topic and the heartbeat interval. `None` if heartbeats are disabled.
    pub heartbeat: Option<(Arc<str>, Duration)>,
    /// The topic for transaction `BEGIN` and `END` records. `None` if they are disabled.
    pub transaction_topic: Option<Arc<str>>,
    /// The topic for notifications about snapshot progress. `None` if they are not written to a
    /// topic.
    pub notification_topic: Option<Arc<str>>,
    /// Whether notifications are logged.
    pub logs_notifications: bool,
    /// The database table into which users insert Debezium signals, such as snapshot requests.
    pub signal_table: Option<String>,
    /// The topic to which users send Debezium signals. Only records whose key equals `topic.prefix`
    /// are for this connector.
    pub signal_topic: Option<String>,
    /// The rows that an operator has allowed the source to skip.
    pub skips: SkipList,
}

impl Options {
    /// Parses the settings that [`keys::common`] defines. `prefix` is the connector's
    /// `topic.prefix`.
    ///
    /// # Errors
    /// When a setting is invalid, or requires one topic per table while `is_per_table` is false.
    pub fn read(config: &Config, prefix: &str, is_per_table: bool) -> Result<Self, Problem> {
        let signals = channels(config, "signal.enabled.channels", &["source", "kafka"])?;
        let notifications = channels(config, "notification.enabled.channels", &["sink", "log"])?;
        let has_signal_channel = |channel: &str| signals.iter().any(|it| it == channel);
        let has_notification_channel = |channel: &str| notifications.iter().any(|it| it == channel);
        let columns = ColumnRules::read(config)?;
        let snapshot = SnapshotFilter::read(config)?;
        let heartbeat = heartbeat_setting(config, prefix)?;

        let transaction_topic = if config.flag("provide.transaction.metadata") {
            let name = format!("{prefix}.{}", config.text("topic.transaction"));
            Some(checked_topic("topic.transaction", name)?)
        } else {
            None
        };
        let notification_topic = if has_notification_channel("sink") {
            let key = "notification.sink.topic.name";
            Some(checked_topic(key, config.text(key).into())?)
        } else {
            None
        };

        let signal_table = if has_signal_channel("source") {
            config.given("signal.data.collection").map(|it| it.trim().to_owned())
        } else {
            None
        };
        let signal_topic = if has_signal_channel("kafka") {
            Some(config.given("signal.kafka.topic").map_or(format!("{prefix}-signal"), Into::into))
        } else {
            None
        };

        let options = Self {
            has_defaults: config.flag(DEBEZIUM_DEFAULTS),
            path: RecordPath::of(config),
            has_context_headers: config.flag("extended.headers.enabled"),
            columns,
            skips_unchanged: config.flag(SKIP_UNCHANGED),
            escapes_topics: config.text(TOPIC_NAMING).to_ascii_lowercase().contains("unicode"),
            snapshot,
            heartbeat,
            transaction_topic,
            notification_topic,
            logs_notifications: has_notification_channel("log"),
            signal_table,
            signal_topic,
            skips: SkipList::parse(config.text(SKIP_ROWS))?,
        };

        let has_converters =
            ["key.converter", "value.converter"].iter().any(|key| config.given(key).is_some());
        if let Some(key) = options.columns.types.key()
            && !has_converters
        {
            let message = "requires debezium.defaults=true, or key.converter and value.converter";
            return Err(Problem::new(key, message));
        }

        // Each of these settings requires a topic per table. Its flag is true if the setting is in use.
        let per_table_settings = [
            (TOPIC_NAMING, options.escapes_topics),
            ("message.key.columns", options.columns.has_keys()),
            ("provide.transaction.metadata", options.transaction_topic.is_some()),
        ];
        let mut used = per_table_settings
            .into_iter()
            .filter(|it| it.1)
            .map(|it| it.0)
            .chain(options.snapshot.key());
        if let Some(key) = used.next()
            && !is_per_table
        {
            return Err(Problem::new(key, "requires a topic per table (topic.routing=table)"));
        }
        Ok(options)
    }

    /// Returns true if each record's key is the table's own key, encoded as JSON by the source.
    ///
    /// It is false if a converter, a transform or `message.key.columns` can change the key.
    pub fn has_row_keys(&self) -> bool {
        self.path == RecordPath::Direct && !self.columns.has_keys()
    }
}

/// Returns the heartbeat topic and interval, or `None` if heartbeats are disabled.
///
/// # Errors
/// If the topic's name is invalid.
pub fn heartbeat_setting(
    config: &Config,
    prefix: &str,
) -> Result<Option<(Arc<str>, Duration)>, Problem> {
    let interval = config.millis("heartbeat.interval.ms");
    if interval.is_zero() {
        return Ok(None);
    }

    let name = config.given("topic.heartbeat.name").map(str::to_owned).unwrap_or_else(|| {
        let head = config.given("topic.heartbeat.prefix");
        format!("{}.{prefix}", head.unwrap_or(config.text("heartbeat.topics.prefix")))
    });
    let topic = checked_topic("topic.heartbeat.prefix", name)?;
    Ok(Some((topic, interval.max(MIN_INTERVAL))))
}

/// Checks the topic name that results from the setting `key`.
fn checked_topic(key: &str, name: String) -> Result<Arc<str>, Problem> {
    if !is_topic_name(&name) {
        let message = format!("results in {name:?}, which is not a valid topic name");
        return Err(Problem::new(key, message));
    }
    Ok(Arc::from(name))
}

fn is_topic_name(name: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..250).contains(&name.len()) && name.bytes().all(is_valid) && !name.starts_with("highwater.")
}

/// Parses the list of signal or notification channels in the setting `key`, and rejects names that
/// are not `known`. `jmx` is accepted but has no effect.
fn channels(config: &Config, key: &str, known: &[&str]) -> Result<Vec<String>, Problem> {
    let channels: Vec<String> = config.list(key).into_iter().map(str::to_ascii_lowercase).collect();
    match channels.iter().find(|it| *it != "jmx" && !known.contains(&it.as_str())) {
        Some(other) => Err(Problem::new(
            key,
            format!("contains {other}, which is not supported; use {}", known.join(" or ")),
        )),
        None => Ok(channels),
    }
}

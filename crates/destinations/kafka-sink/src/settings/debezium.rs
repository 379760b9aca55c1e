//! Debezium's settings of the records and of the topics that belong to no table. No I/O.

use std::time::Duration;

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::debezium::destination::{DEFAULT_PLACEHOLDER, PLACEHOLDER, TOMBSTONES};
use highwater_cdc::debezium::heartbeat_setting;
use highwater_cdc::decode::Operation;
use highwater_cdc::rules::events::SIMPLE;
use highwater_cdc::settings::Skipped;
use highwater_connector::{Config, Problem, name_parts};
use highwater_kafka_client::{TOPIC_NAME_RULE, is_topic_name};

use super::keys::{
    DELETE_HANDLING, FORMAT, KEY_COLUMNS, SKIPPED, TRANSACTION_METADATA, TRANSACTION_TOPIC,
};
use super::template::collision_key;

/// The settings that decide which records a change becomes.
pub(crate) struct RecordOptions {
    skipped: Skipped,
    pub(crate) has_tombstones: bool,
    /// Whether each plain row states if it is deleted.
    pub(crate) marks_deletes: bool,
    /// The text that stands for an unchanged value which the source has omitted.
    pub(crate) placeholder: String,
    /// The rules of `message.key.columns`.
    pub(crate) key_columns: ColumnRules,
    /// The first setting with which a compacted topic would differ from its table.
    pub(crate) lossy_setting: Option<&'static str>,
}

impl RecordOptions {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        // In the format `row`, a delete becomes:
        // - `tombstone`: a tombstone.
        // - `rewrite`: the old row, marked as deleted.
        // - `rewrite-with-tombstone`: both.
        // - `drop`: nothing.
        let handling = config.text(DELETE_HANDLING);
        let marks_deletes = handling.starts_with("rewrite");
        check_format(config, marks_deletes)?;

        let mut skipped = read_skipped(config)?;
        // This precedes `drop`, so that `lossy_setting` names the setting that the user wrote.
        let is_skipping = skipped != Skipped::default();
        skipped.delete |= handling == "drop";

        // Of the source's rules for columns, only this one applies to the sink.
        let key_columns =
            ColumnRules::read(&Config::default().with(KEY_COLUMNS, config.text(KEY_COLUMNS)))?;

        let lossy_settings = [
            (TOMBSTONES, !config.flag(TOMBSTONES)),
            (DELETE_HANDLING, matches!(handling, "rewrite" | "drop")),
            (SKIPPED, is_skipping),
            (KEY_COLUMNS, key_columns.has_keys()),
        ];
        let lossy_setting =
            lossy_settings.into_iter().find_map(|(key, is_lossy)| is_lossy.then_some(key));

        Ok(Self {
            skipped,
            has_tombstones: config.flag(TOMBSTONES) && handling != "rewrite",
            marks_deletes,
            placeholder: config.given(PLACEHOLDER).unwrap_or(DEFAULT_PLACEHOLDER).to_owned(),
            key_columns,
            lossy_setting,
        })
    }

    pub(crate) const fn skips(&self, operation: Operation) -> bool {
        match operation {
            Operation::Insert => self.skipped.insert,
            Operation::Update => self.skipped.update,
            Operation::Delete => self.skipped.delete,
            Operation::Truncate => self.skipped.truncate,
            _ => false,
        }
    }
}

/// Returns the indexes of the columns that `message.key.columns` names in a table, if any.
pub(crate) fn chosen_key(
    rules: &ColumnRules,
    table: &str,
    columns: &[String],
) -> Option<Vec<usize>> {
    let mut names = pattern_names(table).into_iter();
    names.find_map(|name| rules.key(&name, columns.iter().map(String::as_str)))
}

/// Returns the names under which a pattern can match a table: with and without its database.
pub(crate) fn pattern_names(table: &str) -> [String; 2] {
    let parts = name_parts(table);
    [parts.join("."), parts[parts.len().saturating_sub(2)..].join(".")]
}

fn read_skipped(config: &Config) -> Result<Skipped, Problem> {
    for item in config.list(SKIPPED) {
        if !["c", "u", "d", "t", "none"].iter().any(|it| it.eq_ignore_ascii_case(item)) {
            return Err(Problem::new(SKIPPED, "must be a list of c, u, d and t, or none"));
        }
    }
    Ok(Skipped::of(config))
}

/// Rejects a setting that the format would ignore, and names its equivalent.
fn check_format(config: &Config, marks_deletes: bool) -> Result<(), Problem> {
    let format = config.text(FORMAT);
    if format != "row" && config.text(DELETE_HANDLING) != "tombstone" {
        let message = format!(
            "applies only to the format row; in the others, use {TOMBSTONES} and {SKIPPED}"
        );
        return Err(Problem::new(DELETE_HANDLING, message));
    }
    if format == "row" && !config.flag(TOMBSTONES) && !marks_deletes {
        let message = format!(
            "cannot be false in the format row, where a tombstone is the only record of a delete; set \
             {DELETE_HANDLING}=rewrite"
        );
        return Err(Problem::new(TOMBSTONES, message));
    }
    if format == SIMPLE && config.given(KEY_COLUMNS).is_some() {
        return Err(Problem::new(
            KEY_COLUMNS,
            "does not apply to the format simple; use message_key",
        ));
    }
    Ok(())
}

/// The settings that name the heartbeat and transaction topics, for a remedy.
pub(crate) const SIDE_TOPIC_SETTINGS: &str = "topic.transaction or topic.heartbeat.name";

/// The heartbeat and transaction topics. Their names depend on the trail's.
pub(crate) struct SideTopicNames {
    /// The topic, and the time between two heartbeats.
    pub(crate) heartbeat: Option<(String, Duration)>,
    pub(crate) transaction: Option<String>,
}

impl SideTopicNames {
    /// `server` is Debezium's `topic.prefix`.
    pub(super) fn read(config: &Config, server: &str) -> Result<Self, Problem> {
        let heartbeat = heartbeat_setting(config, server)?;
        let name = format!("{server}.{}", config.text(TRANSACTION_TOPIC));
        let transaction = config.flag(TRANSACTION_METADATA).then_some(name);
        if transaction.as_deref().is_some_and(|name| !is_topic_name(name)) {
            let message = format!("results in an invalid name; {TOPIC_NAME_RULE}");
            return Err(Problem::new(TRANSACTION_TOPIC, message));
        }

        let heartbeat = heartbeat.map(|(name, interval)| (String::from(&*name), interval));
        Ok(Self { heartbeat, transaction })
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.heartbeat.iter().map(|(name, _)| name).chain(&self.transaction)
    }

    /// Describes the heartbeat or transaction topic that Kafka cannot distinguish from `topic`, if any.
    pub(crate) fn collision(&self, topic: &str) -> Option<&'static str> {
        let key = collision_key(topic);
        if self.heartbeat.as_ref().is_some_and(|(name, _)| collision_key(name) == key) {
            Some("the heartbeat topic")
        } else if self.transaction.as_ref().is_some_and(|name| collision_key(name) == key) {
            Some("the transaction topic")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::KafkaSinkSettings;
    use super::super::access::Caller;
    use super::super::keys::{MODE, SERVERS, STATE_TOPIC, TOPICS, definition};
    use super::*;

    fn problem(pairs: &[(&str, &str)]) -> Option<Problem> {
        let values = pairs.iter().chain(&[(SERVERS, "broker:9092")]);
        let values = values.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let config = definition().parse(&values, &[]).unwrap();
        KafkaSinkSettings::read(&config, Caller::Command).err()
    }

    #[test]
    fn only_a_compacted_copy_rejects_the_settings_that_lose_rows() {
        for setting in
            [(TOMBSTONES, "false"), (SKIPPED, "u"), (KEY_COLUMNS, "s.t:a"), (TOPICS, "shop.all")]
        {
            assert_eq!(problem(&[setting]).unwrap().key, setting.0);
            assert_eq!(problem(&[setting, (MODE, "events")]), None);
            assert_eq!(problem(&[setting, ("kafka.topic.config.cleanup.policy", "delete")]), None);
        }
    }

    #[test]
    fn the_heartbeat_and_transaction_topics_reserve_their_names() {
        let names = SideTopicNames {
            heartbeat: Some(("shop.beat".to_owned(), Duration::from_secs(1))),
            transaction: Some("shop.transaction".to_owned()),
        };
        assert_eq!(names.collision("shop.beat"), Some("the heartbeat topic"));
        assert_eq!(names.collision("shop_transaction"), Some("the transaction topic"));
        assert_eq!(names.collision("shop.orders"), None);
    }

    #[test]
    fn the_state_topic_cannot_be_the_heartbeat_topic() {
        let pairs = [
            ("heartbeat.interval.ms", "1000"),
            ("topic.heartbeat.name", "shop.beat"),
            (STATE_TOPIC, "shop.beat"),
        ];
        assert_eq!(problem(&pairs).unwrap().key, STATE_TOPIC);
    }

    #[test]
    fn a_format_names_the_equivalent_of_a_setting_that_it_lacks() {
        let row = problem(&[(FORMAT, "row"), (TOMBSTONES, "false")]).unwrap();
        assert!(row.message.contains(DELETE_HANDLING));
        let envelope = problem(&[(DELETE_HANDLING, "rewrite")]).unwrap();
        assert!(envelope.message.contains(TOMBSTONES));
    }
}

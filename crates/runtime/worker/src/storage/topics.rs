//! Creates the topics that a worker needs, and rejects existing topics whose settings would break a
//! delivery guarantee.

use std::collections::BTreeMap;

use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{
    ConnectorError, ErrorKind, Retention, Routing, SideTopic, Writers, advice,
};
use highwater_kafka_client::{Admin, ErrorCode, KafkaError, NewTopic};

use super::clients::log_error;
use super::created_topics::CreatedTopics;
use crate::config::{REQUEST_OVERHEAD, TopicSettings};
use crate::plan::SourcePipeline;

/// Name of the embedded log's topic setting that determines when a write is durable.
const FLUSH: &str = "highwater.flush";
const DURABLE: &str = "durable";
/// Name of the embedded log's topic setting that identifies the only writer allowed on the topic.
const OWNER: &str = "highwater.owner";

/// Configuration of state topics. They are read in full at startup, and small segments let
/// compaction keep them small.
const STATE_TOPIC_CONFIG: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.bytes", "16777216"), ("segment.ms", "86400000")];

/// Creates a compacted, single-partition state topic unless it exists. Returns true if it was
/// created.
pub(crate) async fn ensure_internal(admin: &Admin, name: &str) -> Result<bool, KafkaError> {
    create(admin, name, &STATE_TOPIC_CONFIG).await
}

/// Creates a source's change topic, schema topic and auxiliary topics. Validates the settings of
/// those that already exist.
///
/// # Errors
/// Returns `TOPIC_UNFIT` if an existing topic's settings would break a guarantee. Also fails if a
/// Kafka request fails.
pub(crate) async fn ensure_connector(
    admin: &Admin,
    pipeline: &SourcePipeline,
    created: &CreatedTopics,
) -> Result<(), ConnectorError> {
    let connector = &*pipeline.name;
    if let Routing::Trail(trail) = &pipeline.topics.routing {
        if create_trail(admin, trail, pipeline).await? {
            created.note(connector, trail).await;
        }
        check(admin, trail, TopicPurpose::Trail).await?;
    }

    let schema = pipeline.topics.schema.clone().map(|name| SideTopic {
        name,
        keeps: Retention::Newest,
        writers: Writers::Connector,
    });
    for side in schema.iter().chain(&pipeline.topics.side) {
        ensure_side_topic(admin, side, connector, created).await?;
    }
    Ok(())
}

/// Creates a source's schema topic or auxiliary topic, or validates the topic if it exists.
async fn ensure_side_topic(
    admin: &Admin,
    side: &SideTopic,
    connector: &str,
    created: &CreatedTopics,
) -> Result<(), ConnectorError> {
    let name = side.name.as_str();
    let owner = (side.writers == Writers::Connector).then_some(connector);
    let retention = match side.keeps {
        Retention::Newest => None,
        Retention::For(time) => Some(time.as_millis().to_string()),
    };
    let policy: &[_] = match &retention {
        None => &STATE_TOPIC_CONFIG,
        Some(retention) => &[("cleanup.policy", "delete"), ("retention.ms", retention)],
    };
    let configs = [policy, owner.map(|owner| (OWNER, owner)).as_slice()].concat();
    if create(admin, name, &configs).await.map_err(|error| log_error(&error))? {
        created.note(connector, name).await;
    }

    // No source has a compacted topic that others write, so a state topic is never an inbox.
    let purpose = match (retention, owner) {
        (None, _) => TopicPurpose::State,
        (_, None) => TopicPurpose::Inbox,
        _ => TopicPurpose::Table,
    };
    check(admin, name, purpose).await
}

/// Creates a trail. Returns true if it did not exist.
async fn create_trail(
    admin: &Admin,
    trail: &str,
    pipeline: &SourcePipeline,
) -> Result<bool, ConnectorError> {
    let max_bytes =
        pipeline.settings.sending.max_record_bytes.saturating_add(REQUEST_OVERHEAD).to_string();
    let configs = [
        ("cleanup.policy", "delete"),
        // Retention counts from the append time, so that a snapshot of ten-year-old rows survives
        // (rule L5).
        ("message.timestamp.type", "LogAppendTime"),
        ("retention.ms", &pipeline.settings.retention_ms),
        ("retention.bytes", &pipeline.settings.retention_bytes),
        ("max.message.bytes", &max_bytes),
        (OWNER, &pipeline.name),
    ];
    create(admin, trail, &configs).await.map_err(|error| log_error(&error))
}

/// Creates the topic for one source table, or validates the topic if it exists. Returns true if it
/// was created.
///
/// # Errors
/// Returns `TOPIC_MISSING` if the topic does not exist and `settings` is `None`. Otherwise returns
/// the same errors as [`ensure_connector`].
pub(crate) async fn ensure_table(
    admin: &Admin,
    topic: &str,
    settings: Option<&TopicSettings>,
) -> Result<bool, ConnectorError> {
    let is_created = match settings {
        Some(settings) => create_table_topic(admin, topic, settings).await?,
        None => require_existing(admin, topic).await.map(|()| false)?,
    };
    check(admin, topic, TopicPurpose::Table).await?;
    Ok(is_created)
}

async fn create_table_topic(
    admin: &Admin,
    topic: &str,
    settings: &TopicSettings,
) -> Result<bool, ConnectorError> {
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: settings.partitions,
        replication: settings.replication,
        configs: settings.configs.clone(),
    };
    create_configured(admin, &new, &settings.replication_key).await
}

/// Creates a topic unless it exists. `key` is the connector key that set its replication factor,
/// for use in the error. Returns true if the topic was created.
///
/// # Errors
/// The log's error.
pub(crate) async fn create_configured(
    admin: &Admin,
    topic: &NewTopic,
    key: &str,
) -> Result<bool, ConnectorError> {
    let created = admin.create_durable_topic(topic).await;
    created.map_err(|error| creation_error(&error, topic.replication, key))
}

/// Converts a failed topic creation to a connector error.
///
/// A configured replication factor above the number of brokers stops the task, as in Kafka Connect.
/// With the cluster's default factor the error is retriable, because more brokers may still come
/// up.
fn creation_error(error: &KafkaError, replication: i16, key: &str) -> ConnectorError {
    if replication < 0 || !error.is(ErrorCode::INVALID_REPLICATION_FACTOR) {
        return log_error(error);
    }
    let remedy = advice!(
        "set {key}, which is {replication}, to at most the number of brokers, then {RESTART_CONNECTOR}"
    );
    ConnectorError::stop("LOG_REFUSED", ErrorKind::Log, error.to_string(), remedy)
}

async fn require_existing(admin: &Admin, topic: &str) -> Result<(), ConnectorError> {
    let described = admin.describe_topic(topic).await.map_err(|error| log_error(&error))?;
    described.map(drop).ok_or_else(|| {
        ConnectorError::stop(
            "TOPIC_MISSING",
            ErrorKind::Log,
            format!("topic {topic} does not exist, and this server does not create topics for connectors"),
            advice!("create the topic and {RESTART_CONNECTOR}, or set worker.topic_creation_enable=true"),
        )
    })
}

/// Returns the error for a connector that tries to write to the worker's configuration, offsets or
/// status topic. The worker would misread such a record as its own state.
pub(crate) fn internal_topic_error(topic: &str) -> ConnectorError {
    ConnectorError::stop(
        "TOPIC_UNFIT",
        ErrorKind::Log,
        format!("topic {topic} is an internal topic"),
        advice!(
            "use another topic in the connector's configuration or its transforms, then {RESTART_CONNECTOR}"
        ),
    )
}

/// Creates a single-partition topic. Returns true if it did not exist.
async fn create(admin: &Admin, name: &str, configs: &[(&str, &str)]) -> Result<bool, KafkaError> {
    let topic = NewTopic {
        configs: configs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        ..NewTopic::of_one(name)
    };
    admin.create_own_topic(&topic).await
}

/// The purpose of a topic, which determines the settings that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TopicPurpose {
    Trail,
    Table,
    State,
    /// A topic that others write and the connector reads.
    Inbox,
}

async fn check(admin: &Admin, name: &str, purpose: TopicPurpose) -> Result<(), ConnectorError> {
    let described = admin.describe_topic(name).await.map_err(|error| log_error(&error))?;
    let config = admin.topic_config(name).await.map_err(|error| log_error(&error))?;
    let partitions = described.map_or(0, |topic| topic.partitions);
    match find_unsuitable_setting(purpose, partitions, &config) {
        None => Ok(()),
        Some((what, remedy)) => Err(ConnectorError::stop(
            "TOPIC_UNFIT",
            ErrorKind::Log,
            format!("topic {name} {what}"),
            remedy,
        )),
    }
}

/// Returns the reason why a topic's settings are unsuitable, and the remedy.
///
/// An existing trail may have `CreateTime`. Like a short `retention.ms`, that only makes records
/// expire earlier.
fn find_unsuitable_setting(
    purpose: TopicPurpose,
    partitions: i32,
    config: &BTreeMap<String, String>,
) -> Option<(String, &'static str)> {
    let value = |key| config.get(key).map(String::as_str);
    // Apache Kafka has no such setting, because replication makes its acknowledged writes durable.
    if let Some(flush) = value(FLUSH).filter(|flush| *flush != DURABLE) {
        let what = format!("has {FLUSH}={flush}: an acknowledged record could be lost");
        return Some((what, "set highwater.flush=durable on the topic, or use another topic"));
    }

    if purpose == TopicPurpose::Trail && partitions != 1 {
        let what = format!(
            "has {partitions} partitions; a trail must have one partition to preserve order"
        );
        return Some((what, "use a topic that does not exist yet; it is created automatically"));
    }

    if purpose == TopicPurpose::Inbox && partitions != 1 {
        let what = format!("has {partitions} partitions, of which only the first would be read");
        return Some((what, "use a topic that does not exist yet; it is created automatically"));
    }

    let policy = value("cleanup.policy").unwrap_or_default();
    if purpose == TopicPurpose::Trail && policy.contains("compact") {
        let what = format!("has cleanup.policy={policy}; compaction would leave gaps in a trail");
        return Some((what, "set cleanup.policy=delete on the topic, or use another topic"));
    }

    if purpose == TopicPurpose::State && policy != "compact" {
        let what = format!(
            "has cleanup.policy={policy}; retention would delete records that are still needed"
        );
        return Some((what, "set cleanup.policy=compact on the topic"));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    #[test]
    fn excessive_replication_factor_stops_the_task_and_names_the_key() {
        use highwater_connector::Retry;

        let error = KafkaError::Refused {
            what: "make topic dead".to_owned(),
            code: ErrorCode::INVALID_REPLICATION_FACTOR.0,
            name: "INVALID_REPLICATION_FACTOR",
            detail: String::new(),
        };
        let said = creation_error(&error, 3, "the.key");
        assert_eq!((said.code, said.retry), ("LOG_REFUSED", Retry::Never));
        assert!(said.remedy.contains("set the.key, which is 3,"), "{said}");
        assert_eq!(
            creation_error(&error, -1, "the.key").retry,
            Retry::Backoff,
            "the cluster's own"
        );
    }

    #[test]
    fn inbox_topic_must_have_one_partition() {
        assert_eq!(find_unsuitable_setting(TopicPurpose::Inbox, 1, &properties(&[])), None);
        assert!(find_unsuitable_setting(TopicPurpose::Inbox, 3, &properties(&[])).is_some());
    }

    #[test]
    fn topics_with_highwaters_settings_are_accepted() {
        let trail = properties(&[(FLUSH, DURABLE), ("cleanup.policy", "delete")]);
        assert_eq!(find_unsuitable_setting(TopicPurpose::Trail, 1, &trail), None);
        let schema = properties(&[(FLUSH, DURABLE), ("cleanup.policy", "compact")]);
        assert_eq!(find_unsuitable_setting(TopicPurpose::State, 1, &schema), None);
    }

    #[test]
    fn apache_kafka_topic_without_the_flush_setting_is_accepted() {
        assert_eq!(
            find_unsuitable_setting(
                TopicPurpose::Trail,
                1,
                &properties(&[("cleanup.policy", "delete")])
            ),
            None
        );
    }

    #[test]
    fn non_durable_topic_is_rejected() {
        for (purpose, policy) in [
            (TopicPurpose::Trail, "delete"),
            (TopicPurpose::Table, "compact"),
            (TopicPurpose::State, "compact"),
        ] {
            let config = properties(&[(FLUSH, "interval"), ("cleanup.policy", policy)]);
            assert!(
                find_unsuitable_setting(purpose, 1, &config)
                    .unwrap()
                    .0
                    .contains("highwater.flush=interval")
            );
        }
    }

    #[test]
    fn table_topic_may_be_partitioned_and_compacted() {
        for policy in ["delete", "compact", "compact,delete"] {
            assert_eq!(
                find_unsuitable_setting(
                    TopicPurpose::Table,
                    7,
                    &properties(&[("cleanup.policy", policy)])
                ),
                None
            );
        }
    }

    #[test]
    fn a_trail_is_one_partition_and_never_compacted() {
        let fit = properties(&[("cleanup.policy", "delete")]);
        assert!(
            find_unsuitable_setting(TopicPurpose::Trail, 2, &fit)
                .unwrap()
                .0
                .contains("2 partitions")
        );
        let compacted = properties(&[("cleanup.policy", "delete,compact")]);
        assert!(
            find_unsuitable_setting(TopicPurpose::Trail, 1, &compacted)
                .unwrap()
                .0
                .contains("compact")
        );
    }
}

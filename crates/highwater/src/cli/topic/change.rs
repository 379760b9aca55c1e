//! `highwater topic create`, `set`, `delete`, `hold` and `release`.

use highwater_kafka_client::{
    ErrorCode, KafkaError, NewTopic, OffsetSpec, SettingChange, TopicSetting,
};
use highwater_pipeline_traits::cluster::{Cluster, change_failure, failure, topic_missing};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_storage::HOLD_PREFIX;
use serde_json::json;

use super::{is_internal, owner};
use crate::cli::args::{TopicCreate, TopicDelete, TopicHold};
use crate::output::{Report, shell_word};

/// A topic setting that only the embedded log has.
const EMBEDDED_LOG_SETTING: &str = "highwater.flush";

/// Runs `topic create`.
pub(crate) async fn create(
    cluster: &Cluster,
    arguments: &TopicCreate,
) -> Result<Report, CommandError> {
    let TopicCreate { topic: name, partitions, settings } = arguments;
    let configs =
        settings.iter().map(|setting| parse_setting(setting)).collect::<Result<_, _>>()?;
    let new = NewTopic { partitions: *partitions, configs, ..NewTopic::of_one(name) };
    cluster.reach().await?;
    // A user may be allowed to create a topic and not to describe it.
    let was_missing = matches!(cluster.admin.describe_topic(name).await, Ok(None));
    let is_created =
        cluster.admin.create_topic(&new).await.map_err(|error| creation_error(name, &error))?;
    if !is_created {
        let what = format!("topic {name} already exists");
        let error = CommandError::unchanged(Exit::Refused, "LOG_TOPIC_EXISTS", what)
            .remedy(show_command(name));
        // The client repeats a request whose response was lost.
        let unknown =
            "the topic did not exist when this command began, so this command may have created it";
        return Err(if was_missing { error.kept(unknown).exit(Exit::Failed) } else { error });
    }

    // The topic exists, even if its ID cannot be read now.
    let described = cluster.admin.describe_topic(name).await.ok().flatten();
    let id = described.map(|described| described.id.to_string());
    let document = json!({ "topic": name, "id": id, "partitions": partitions });
    let text = format!("topic {name}: created, partitions: {partitions}");
    Ok(Report::new(document, text))
}

/// Converts a Kafka error from creating a topic into a command error with a remedy. Uses the
/// embedded log's error codes, such as `LOG_INVALID_TOPIC`.
fn creation_error(topic: &str, error: &KafkaError) -> CommandError {
    let (code, remedy) = match error {
        error if error.is(ErrorCode::INVALID_CONFIG) => (
            "TOPIC_SETTING_REFUSED",
            "highwater topic show TOPIC --output json lists every setting",
        ),
        error if error.is(ErrorCode::INVALID_TOPIC_EXCEPTION) => {
            ("LOG_INVALID_TOPIC", "choose another name")
        }
        error if error.is(ErrorCode::INVALID_PARTITIONS) => {
            ("LOG_INVALID_PARTITIONS", "choose another value for --partitions")
        }
        // Other storage errors have the same Kafka code, and leave the outcome open.
        error if BrokerMessage::of(error).log_code == Some("LOG_NO_SPACE") => (
            "LOG_NO_SPACE",
            "free space, then retry; highwater topic list shows the size of each topic",
        ),
        error => return change_failure(error, &show_command(topic)),
    };
    let message = BrokerMessage::of(error);
    let what = if message.log_code == Some(code) { message.cause } else { message.whole };
    CommandError::unchanged(Exit::Refused, code, what).remedy(remedy)
}

/// The message of a broker's refusal. Kafka's protocol has no field for the embedded log's error
/// code, so the broker sends `CODE: cause`.
#[derive(PartialEq, Eq, Debug)]
struct BrokerMessage<'a> {
    whole: &'a str,
    log_code: Option<&'a str>,
    /// The message without the log's code.
    cause: &'a str,
}

impl<'a> BrokerMessage<'a> {
    fn of(error: &'a KafkaError) -> Self {
        // The client puts the same separator before the message.
        let split = |text: &'a str| text.split_once(": ");
        let whole = match error {
            KafkaError::Refused { detail, .. } => split(detail).map_or("", |(_, whole)| whole),
            _ => "",
        };
        let is_code = |code: &str| code.bytes().all(|it| it.is_ascii_uppercase() || it == b'_');
        match split(whole).filter(|(code, _)| is_code(code)) {
            Some((code, cause)) => Self { whole, log_code: Some(code), cause },
            None => Self { whole, log_code: None, cause: whole },
        }
    }
}

fn show_command(topic: &str) -> String {
    format!("highwater topic show {}", shell_word(topic))
}

fn parse_setting(setting: &str) -> Result<(String, String), CommandError> {
    match setting.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(CommandError::usage(format!("{setting:?} is not KEY=VALUE"))
            .remedy("use the form retention.ms=86400000")),
    }
}

/// Runs `topic set`.
pub(crate) async fn set(
    cluster: &Cluster,
    topic: &str,
    settings: &[String],
    unset: &[String],
) -> Result<Report, CommandError> {
    let mut changes = Vec::with_capacity(settings.len() + unset.len());
    for setting in settings {
        let (name, value) = parse_setting(setting)?;
        changes.push(SettingChange { name, value: Some(value) });
    }
    changes.extend(unset.iter().map(|name| SettingChange { name: name.clone(), value: None }));
    alter(cluster, topic, &changes).await?;
    let text = format!("topic {topic}: settings changed");
    change_report(topic, &changes, &text)
}

/// Runs `topic hold`.
pub(crate) async fn hold(cluster: &Cluster, arguments: &TopicHold) -> Result<Report, CommandError> {
    let TopicHold { topic, name, offset, until } = arguments;
    check_holds(cluster, topic).await?;
    let offsets =
        if offset.is_empty() { log_start_offsets(cluster, topic).await? } else { offset.clone() };
    let mut text = offsets.join(" ");
    if let Some(until) = until {
        let time: jiff::Timestamp = until.parse().map_err(|_| {
            CommandError::usage(format!("--until {until:?} is not a valid timestamp"))
                .remedy("use a timestamp with a time zone, such as 2026-12-01T00:00:00Z")
        })?;
        text.push_str(&format!(" until {time}"));
    }
    let key = format!("{HOLD_PREFIX}{name}");
    let change = [SettingChange { name: key, value: Some(text.clone()) }];
    alter(cluster, topic, &change).await?;
    change_report(topic, &change, &format!("topic {topic} is held by {name}: {text}"))
}

/// Runs `topic release`.
pub(crate) async fn release(
    cluster: &Cluster,
    topic: &str,
    name: &str,
) -> Result<Report, CommandError> {
    check_holds(cluster, topic).await?;
    let key = format!("{HOLD_PREFIX}{name}");
    let settings = cluster.admin.topic_settings(topic).await?;
    if !settings.iter().any(|setting| setting.name == key) {
        let what = format!("topic {topic} has no hold {name}");
        return Err(CommandError::unchanged(Exit::NotFound, "HOLD_NOT_FOUND", what)
            .remedy(format!("highwater topic show {topic}")));
    }
    let change = [SettingChange { name: key, value: None }];
    alter(cluster, topic, &change).await?;
    change_report(topic, &change, &format!("topic {topic}: hold {name} released"))
}

/// Runs `topic delete`.
pub(crate) async fn delete(
    cluster: &Cluster,
    arguments: &TopicDelete,
) -> Result<Report, CommandError> {
    let topic = &arguments.topic;
    let described = cluster.admin.describe_topic(topic).await?;
    let Some(described) = described else {
        return Err(topic_missing(topic, cluster.reader.bootstrap()));
    };

    let refused = |code, what: String| CommandError::unchanged(Exit::Refused, code, what);
    if is_internal(&described) {
        let what = format!("topic {topic} is an internal topic of the server or the cluster");
        return Err(refused("TOPIC_INTERNAL", what)
            .remedy("delete the connector, stream or group that is stored in the topic instead, with its own \
                 delete command"));
    }

    let settings = cluster.admin.topic_settings(topic).await?;
    let hold = settings.iter().find_map(|setting| setting.name.strip_prefix(HOLD_PREFIX));
    if let Some(hold) = hold {
        let what = format!("topic {topic} is held by {hold}");
        return Err(
            refused("TOPIC_HELD", what).remedy(format!("highwater topic release {topic} {hold}"))
        );
    }

    if !arguments.yes {
        let writer = owner(cluster, topic, &settings).await.map_or_else(String::new, |owner| {
            format!("; connector {owner} writes to this topic, and stops with LOG_BEHIND_OFFSETS if it is \
                 deleted")
        });
        let what =
            format!("deleting topic {topic} and all its records requires confirmation{writer}");
        return Err(refused("TOPIC_DELETE_UNCONFIRMED", what)
            .remedy(format!("highwater topic delete {topic} --yes")));
    }

    // The topic existed. If it is reported missing, the response to an earlier attempt was lost.
    let deleted = cluster.admin.delete_topic(topic).await;
    deleted.map_err(|error| change_failure(&error, "highwater topic list"))?;
    let document = json!({ "topic": topic, "id": described.id.to_string(), "deleted": true });
    Ok(Report::new(document, format!("topic {topic}: deleted")))
}

fn change_report(
    topic: &str,
    changes: &[SettingChange],
    text: &str,
) -> Result<Report, CommandError> {
    let changed: Vec<_> = changes
        .iter()
        .map(|change| json!({ "name": change.name, "value": change.value }))
        .collect();
    Ok(Report::new(json!({ "topic": topic, "changed": changed }), text))
}

async fn alter(
    cluster: &Cluster,
    topic: &str,
    changes: &[SettingChange],
) -> Result<(), CommandError> {
    cluster.reach().await?;
    cluster.admin.alter_topic(topic, changes).await.map_err(|error| match &error {
        KafkaError::Refused { .. } if error.is(ErrorCode::INVALID_CONFIG) => {
            let what = BrokerMessage::of(&error).whole;
            CommandError::unchanged(Exit::Refused, "TOPIC_SETTING_REFUSED", what)
                .remedy(format!("highwater topic show {topic} --output json lists every setting"))
        }
        error if error.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            topic_missing(topic, cluster.reader.bootstrap())
        }
        error => change_failure(error, &show_command(topic)),
    })
}

fn topic_failure(cluster: &Cluster, topic: &str, error: &KafkaError) -> CommandError {
    let is_missing = error.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    if is_missing { topic_missing(topic, cluster.reader.bootstrap()) } else { failure(error) }
}

/// Fails if the cluster does not support retention holds (rule L7), because such a cluster would
/// delete the held records.
async fn check_holds(cluster: &Cluster, topic: &str) -> Result<(), CommandError> {
    let settings = cluster
        .admin
        .topic_settings(topic)
        .await
        .map_err(|error| topic_failure(cluster, topic, &error))?;
    if supports_holds(&settings) {
        return Ok(());
    }
    let what = format!("the cluster at {} does not support holds", cluster.reader.bootstrap());
    Err(CommandError::unchanged(Exit::Refused, "HOLD_UNSUPPORTED", what)
        .remedy("set a long enough retention.ms instead: highwater topic set TOPIC retention.ms=…"))
}

fn supports_holds(settings: &[TopicSetting]) -> bool {
    settings.iter().any(|setting| setting.name == EMBEDDED_LOG_SETTING)
}

/// Returns each partition's log start offset as `PARTITION:OFFSET`, the format of a retention hold.
/// A topic with one partition gives only `OFFSET`.
async fn log_start_offsets(cluster: &Cluster, topic: &str) -> Result<Vec<String>, CommandError> {
    let partitions = cluster.partitions(topic).await?;
    let mut starts = Vec::with_capacity(partitions.len());
    for partition in &partitions {
        let spec = OffsetSpec::Earliest;
        let found = cluster.reader.list_offset(topic, partition.index, spec).await?;
        starts.push((partition.index, found.map_or(0, |found| found.offset)));
    }
    Ok(match starts.as_slice() {
        [(_, start)] => vec![start.to_string()],
        starts => starts.iter().map(|(index, start)| format!("{index}:{start}")).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brokers_message_is_split_only_at_a_code() {
        for (whole, log_code, cause) in [
            ("LOG_NO_SPACE: the log: full", Some("LOG_NO_SPACE"), "the log: full"),
            ("Invalid value: x", None, "Invalid value: x"),
        ] {
            let detail = format!(": {whole}");
            let error = KafkaError::Refused { what: String::new(), code: 56, name: "", detail };
            assert_eq!(BrokerMessage::of(&error), BrokerMessage { whole, log_code, cause });
        }
    }

    #[test]
    fn only_the_embedded_log_supports_holds() {
        let setting = |name: &str| TopicSetting {
            name: name.to_owned(),
            value: Some("x".to_owned()),
            own: false,
        };
        assert!(supports_holds(&["cleanup.policy", "highwater.flush"].map(setting)));
        assert!(!supports_holds(&["cleanup.policy", "retention.ms"].map(setting)));
    }
}

//! Chooses the topic that stores an installation's streams on an external Kafka cluster.
//!
//! An installation is known by its configs topic. Earlier releases kept the streams of all
//! installations in one topic, and an installation that has used that topic keeps it. Any other gets
//! a topic of its own, whose existence records the choice for later starts and for other servers.

use highwater_kafka_client::{Admin, Bootstrap, KafkaError, OffsetSpec, Reader};
use highwater_pipeline_traits::cluster::is_denied;
use highwater_streams::create_state_topic;

const COMMON_TOPIC: &str = "highwater.streams";
const DEFAULT_CONFIGS_TOPIC: &str = "highwater.configs";

/// The settings that the worker gives a configs topic that it creates.
const WORKER_SETTINGS: [(&str, &str); 2] =
    [("segment.bytes", "16777216"), ("segment.ms", "86400000")];

/// The state of the configs topic before the worker starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConfigsTopic {
    Missing,
    /// An operator has created it, and it has never had a record.
    Prepared,
    Used,
}

/// Returns the topic for the streams. It must run before the worker creates the configs topic.
pub(super) async fn choose(
    bootstrap: &Bootstrap,
    configs_topic: &str,
) -> Result<String, KafkaError> {
    let reader = Reader::new(bootstrap);
    let admin = Admin::new(reader.clone());
    let own_topic = format!("{COMMON_TOPIC}-{configs_topic}");

    // A server creates its own topic, then the configs topic, then the common one. Looking in the
    // opposite order gives servers that start together the same result.
    let has_common = exists(&admin, COMMON_TOPIC).await?;
    let configs = state_of(&admin, &reader, configs_topic).await?;
    let has_own = exists(&admin, &own_topic).await?;

    let has_default_name = configs_topic == DEFAULT_CONFIGS_TOPIC;
    if !has_own && uses_common(has_default_name, has_common, configs) {
        return Ok(COMMON_TOPIC.to_owned());
    }
    create_state_topic(bootstrap, &own_topic).await?;
    Ok(own_topic)
}

/// Returns true if an installation without a topic of its own stores its streams in the common one.
fn uses_common(has_default_name: bool, has_common: bool, configs: ConfigsTopic) -> bool {
    if has_default_name {
        // A common topic that is older than this installation is another's.
        !has_common || configs != ConfigsTopic::Missing
    } else {
        has_common && configs == ConfigsTopic::Used
    }
}

/// Returns true if the topic exists and the login may use it.
async fn exists(admin: &Admin, topic: &str) -> Result<bool, KafkaError> {
    match admin.describe_topic(topic).await {
        Err(error) if is_denied(&error) => Ok(false),
        described => Ok(described?.is_some()),
    }
}

async fn state_of(admin: &Admin, reader: &Reader, topic: &str) -> Result<ConfigsTopic, KafkaError> {
    if admin.describe_topic(topic).await?.is_none() {
        return Ok(ConfigsTopic::Missing);
    }

    let end = reader.list_offset(topic, 0, OffsetSpec::Latest).await?;
    if end.is_some_and(|end| end.offset > 0) {
        return Ok(ConfigsTopic::Used);
    }

    // An installation can have streams without ever having had a connector. An empty topic therefore counts as
    // used if it has the settings with which the worker creates it.
    let settings = match admin.topic_config(topic).await {
        Err(error) if is_denied(&error) => return Ok(ConfigsTopic::Used),
        settings => settings?,
    };
    let is_set = |(key, value): (&str, &str)| settings.get(key).is_some_and(|own| own == value);
    let is_created_by_worker = WORKER_SETTINGS.into_iter().all(is_set);
    Ok(if is_created_by_worker { ConfigsTopic::Used } else { ConfigsTopic::Prepared })
}

#[cfg(test)]
mod tests {
    use super::ConfigsTopic::{Missing, Prepared, Used};
    use super::*;

    #[test]
    fn only_an_existing_or_the_first_default_installation_uses_the_common_streams_topic() {
        for (has_default_name, has_common, configs, expected) in [
            (true, false, Missing, true),
            (true, true, Used, true),
            (true, true, Prepared, true),
            (true, true, Missing, false),
            (false, true, Used, true),
            (false, false, Used, false),
            (false, true, Prepared, false),
            (false, true, Missing, false),
            (false, false, Missing, false),
        ] {
            let chosen = uses_common(has_default_name, has_common, configs);
            assert_eq!(chosen, expected, "{has_default_name} {has_common} {configs:?}");
        }
    }
}

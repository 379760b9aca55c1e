//! Detects misspelt topic settings in `topic.creation.` groups, which the broker would otherwise
//! reject only at the first record. A name that resembles no known setting is passed to the broker,
//! which may support it.

use highwater_connector::nearest;

/// Kafka's topic settings (`TopicConfig` of 4.2, plus those of older brokers) and the embedded
/// log's own.
const SETTINGS: &[&str] = &[
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "highwater.archive",
    "highwater.flush",
    "highwater.owner",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.downconversion.enable",
    "message.format.version",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "remote.copy.disable",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];

/// Returns an error message if `name` resembles a topic setting but is not one. `others` are the
/// group options that are not topic settings.
pub(crate) fn misspelt(name: &str, others: &[&str]) -> Option<String> {
    if SETTINGS.contains(&name) {
        return None;
    }
    let right = nearest(name, SETTINGS.iter().chain(others).copied())?;
    Some(format!("is not a topic setting; did you mean {right}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_setting_of_the_embedded_log_is_known() {
        for setting in highwater_storage::TOPIC_SETTINGS {
            assert_eq!(misspelt(setting.name, &[]), None, "{}", setting.name);
        }
    }

    #[test]
    fn unknown_settings_are_left_to_the_broker() {
        for name in
            ["confluent.placement.constraints", "errors.deadletterqueue.group.enable", "colour"]
        {
            assert_eq!(misspelt(name, &["partitions"]), None, "{name}");
        }
    }

    #[test]
    fn misspelt_setting_is_reported_with_a_suggestion() {
        let said = |name| misspelt(name, &["partitions"]).unwrap();
        assert!(said("partitons").ends_with("did you mean partitions?"));
        assert!(said("retention.mss").ends_with("did you mean retention.ms?"));
    }
}

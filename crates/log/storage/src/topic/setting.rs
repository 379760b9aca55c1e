//! The supported topic settings and their defaults: Kafka's (as of 4.2), and Highwater's with the
//! prefix `highwater.`.
//!
//! Kafka's settings for features that this log lacks are accepted only with their default values.

/// The type that Kafka gives a setting's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigKind {
    /// `true` or `false`.
    Boolean,
    /// A string.
    String,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list of strings.
    List,
}

/// The definition of a topic setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicSetting {
    /// The setting's name.
    pub name: &'static str,
    /// The value when nothing is set.
    pub default: &'static str,
    /// The type of the value.
    pub kind: ConfigKind,
    /// The setting's description in the reference manual.
    pub about: &'static str,
}

const fn setting(
    name: &'static str,
    default: &'static str,
    kind: ConfigKind,
    about: &'static str,
) -> TopicSetting {
    TopicSetting { name, default, kind, about }
}

/// `i64::MAX`, the default of settings without a limit.
const NO_BOUND: &str = "9223372036854775807";

use ConfigKind::{Boolean, Double, Int, List, Long, String as Text};

/// All supported topic settings, sorted by name.
#[rustfmt::skip]
pub const TOPIC_SETTINGS: &[TopicSetting] = &[
    setting("cleanup.policy", "delete", List, "`delete`: retention deletes old segments. `compact`: compaction retains the latest record for each key. The two can be combined. If empty, records are deleted only by DeleteRecords."),
    setting("compression.gzip.level", "-1", Int, "Compression level when `compression.type` is `gzip`: 1 to 9, or -1 for the codec's default."),
    setting("compression.lz4.level", "9", Int, "Accepted (1 to 17) but has no effect; Highwater has one LZ4 level."),
    setting("compression.type", "producer", Text, "`producer`: batches are stored as received. `uncompressed`, `gzip`, `snappy`, `lz4`, `zstd`: a batch that uses a different codec is recompressed on append."),
    setting("compression.zstd.level", "3", Int, "Compression level when `compression.type` is `zstd`: -131072 to 22."),
    setting("delete.retention.ms", "86400000", Long, "How long compaction retains tombstones and transaction markers, measured from the pass that found no earlier records left for them. A consumer that reads from the beginning has this long to see that a key was deleted."),
    setting("file.delete.delay.ms", "0", Long, "Accepted but has no effect; files are deleted immediately."),
    setting("flush.messages", NO_BOUND, Long, "When `highwater.flush` is `interval` or `os`: the number of unsynced records that triggers a sync."),
    setting("flush.ms", NO_BOUND, Long, "When `highwater.flush` is `interval` or `os`: how long records can remain unsynced before a sync starts. Checked once per second."),
    setting("follower.replication.throttled.replicas", "", List, "Accepted but has no effect; a single node does not replicate."),
    setting("highwater.archive", "default", Text, "`true`: a closed segment is copied to `archive.dir` before retention or DeleteRecords deletes it. `default`: use the server's `archive.by_default`. Compacted topics are not archived."),
    setting("highwater.flush", "durable", Text, "`durable`: records become visible, and `acks=all` writes are acknowledged, only after fsync. `interval` (sync every second) and `os` are faster but can lose acknowledged records if the machine loses power."),
    setting("highwater.owner", "", Text, "The connector that writes the topic, such as a trail's connector. When set, only that connector and administrators can write to the topic or change this setting."),
    setting("index.interval.bytes", "4096", Int, "Bytes of records between index entries."),
    setting("leader.replication.throttled.replicas", "", List, "Accepted but has no effect; a single node does not replicate."),
    setting("max.compaction.lag.ms", NO_BOUND, Long, "Maximum time from when a record arrives until it is compacted, regardless of how little space is reclaimed. The active segment is rolled in time to meet this limit."),
    setting("max.message.bytes", "1048588", Int, "Maximum size of a batch as stored, after compression."),
    setting("message.timestamp.after.max.ms", "3600000", Long, "With `CreateTime`: how far in the future a record's timestamp can be. A batch that exceeds this limit is rejected with INVALID_TIMESTAMP."),
    setting("message.timestamp.before.max.ms", NO_BOUND, Long, "With `CreateTime`: how far in the past a record's timestamp can be."),
    setting("message.timestamp.type", "CreateTime", Text, "`CreateTime`: records carry the producer's timestamp. `LogAppendTime`: records carry the time of the append."),
    setting("min.cleanable.dirty.ratio", "0.5", Double, "Compaction starts when the uncompacted fraction of the bytes in closed segments exceeds this ratio, from 0 to 1."),
    setting("min.compaction.lag.ms", "0", Long, "Minimum time after a record's timestamp before the record can be compacted. Applies to whole segments."),
    setting("min.insync.replicas", "1", Int, "Accepted but has no effect; the effective value never exceeds the number of replicas, which is one."),
    setting("preallocate", "false", Boolean, "Accepted but has no effect; disk space is always preallocated in increments."),
    setting("remote.storage.enable", "false", Boolean, "Must be `false`; tiered storage is not supported."),
    setting("retention.bytes", "-1", Long, "Partition size in bytes above which the oldest segments are deleted. -1 means no limit."),
    setting("retention.ms", "604800000", Long, "Milliseconds after the timestamp of its newest record at which a segment is deleted. -1 means no limit."),
    setting("segment.bytes", "1073741824", Int, "Size in bytes at which a segment is rolled."),
    setting("segment.index.bytes", "10485760", Int, "Index size in bytes at which a segment is rolled."),
    setting("segment.jitter.ms", "0", Long, "Maximum jitter subtracted from `segment.ms`. It differs per segment, so that segments do not all roll at once."),
    setting("segment.ms", "604800000", Long, "Milliseconds after its first append at which a segment is rolled."),
    setting("unclean.leader.election.enable", "false", Boolean, "Accepted but has no effect; a single node has no other leader to elect."),
];

/// Kafka topic settings that Highwater accepts only with their default values, as pairs of name and
/// default.
///
/// The defaults are those of Kafka 4.4, or of Kafka 3.9 for settings that 4.0 removed.
const DEFAULT_ONLY: &[(&str, &str)] = &[
    ("errors.deadletterqueue.group.enable", "false"),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.decompressed.message.bytes", "2147483639"),
    ("message.downconversion.enable", "true"),
    ("message.format.version", "3.0-IV1"),
    ("message.timestamp.difference.max.ms", NO_BOUND),
    ("remote.copy.lag.bytes", "-1"),
    ("remote.copy.lag.ms", "0"),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
];

/// Returns the default of a Kafka setting that Highwater accepts only with its default value.
/// Returns `None` for other names.
pub(super) fn only_value(name: &str) -> Option<&'static str> {
    DEFAULT_ONLY.iter().find(|(known, _)| *known == name).map(|(_, default)| *default)
}

/// Returns the definition of the setting `name`.
pub(crate) fn find(name: &str) -> Option<&'static TopicSetting> {
    TOPIC_SETTINGS.iter().find(|setting| setting.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_sorted_and_unique() {
        assert!(TOPIC_SETTINGS.is_sorted_by(|one, other| one.name < other.name));
    }
}

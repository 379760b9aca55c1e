//! Parsing and validation of topic settings.

use std::collections::BTreeMap;

use highwater_protocol::records::{Compression, DECOMPRESSED_MAX, TimestampType};

use super::hold::{FORM, HOLD_PREFIX, Hold, MAX_HOLDS};
use super::setting::{self, ConfigKind, TOPIC_SETTINGS};
use crate::LogError;

/// The settings explicitly set for one topic, by their Kafka names.
pub type Overrides = BTreeMap<String, String>;

/// The flush policy, which determines when an append becomes durable and visible (rule L1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flush {
    /// Records become visible and are acknowledged only after they are fsynced.
    Durable,
    /// Records are visible immediately, and are fsynced periodically (every second by default).
    Interval,
    /// Records are visible immediately. The operating system decides when to write them to disk, as
    /// in Kafka.
    Os,
}

/// A topic's cleanup policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cleanup {
    /// True if old segments are deleted when they exceed the retention time or size.
    pub delete: bool,
    /// True if the topic is compacted by key. Records without a key are then rejected.
    pub compact: bool,
}

/// The compression that a topic applies to stored batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredAs {
    /// The codec.
    pub codec: Compression,
    /// The compression level, or `None` for the codec's default.
    pub level: Option<i32>,
}

/// The limits at which the active segment rolls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Roll {
    /// Maximum size of a segment, in bytes (`segment.bytes`).
    pub bytes: u64,
    /// Maximum age of the active segment, in milliseconds (`segment.ms`). For a compacted topic, it
    /// is capped at `max.compaction.lag.ms`.
    pub ms: i64,
    /// Maximum random variation of the age at which a segment rolls, in milliseconds
    /// (`segment.jitter.ms`).
    pub jitter_ms: i64,
    /// Maximum size of a segment's index file, in bytes (`segment.index.bytes`).
    pub index_bytes: u64,
}

/// A topic's compaction settings.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Compaction {
    /// Fraction of uncompacted bytes above which a partition is compacted
    /// (`min.cleanable.dirty.ratio`).
    pub min_dirty_ratio: f64,
    /// Minimum age of a record before it may be compacted, in milliseconds
    /// (`min.compaction.lag.ms`).
    pub min_lag_ms: i64,
    /// Age at which an uncompacted record triggers compaction, in milliseconds
    /// (`max.compaction.lag.ms`).
    pub max_lag_ms: i64,
    /// Time for which compaction retains tombstones, in milliseconds (`delete.retention.ms`).
    pub delete_retention_ms: i64,
}

/// The limits that trigger a sync under a flush policy other than `durable`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FlushBound {
    /// Number of unsynced records that triggers a sync (`flush.messages`).
    pub messages: i64,
    /// Time after which unsynced records trigger a sync, in milliseconds (`flush.ms`).
    pub ms: i64,
}

/// The allowed difference between a record's timestamp and the current time, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampBound {
    /// Maximum time by which a record's timestamp may be in the past
    /// (`message.timestamp.before.max.ms`).
    pub before_ms: i64,
    /// Maximum time by which a record's timestamp may be in the future
    /// (`message.timestamp.after.max.ms`).
    pub after_ms: i64,
}

/// The parsed and validated settings of a topic.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicConfig {
    overrides: Overrides,
    /// Selects whether old records are deleted, compacted or both (`cleanup.policy`).
    pub cleanup: Cleanup,
    /// The compaction settings, which apply if the topic is compacted.
    pub compaction: Compaction,
    /// Time for which records are retained, in milliseconds (`retention.ms`). `None` means no time
    /// limit.
    pub retention_ms: Option<i64>,
    /// Size limit for retention, in bytes per partition (`retention.bytes`). `None` means no size
    /// limit.
    pub retention_bytes: Option<u64>,
    /// The limits at which the active segment rolls.
    pub roll: Roll,
    /// `max.message.bytes`: the maximum size of a batch after compression.
    pub max_message_bytes: usize,
    /// The compression of stored batches (`compression.type`). `None` keeps the compression that
    /// the producer used.
    pub stored_as: Option<StoredAs>,
    /// Selects whether records carry the producer's timestamp or the log append time
    /// (`message.timestamp.type`).
    pub timestamp_type: TimestampType,
    /// The allowed range of record timestamps around the current time.
    pub timestamp_bound: TimestampBound,
    /// Bytes of record data between index entries (`index.interval.bytes`).
    pub index_interval_bytes: u64,
    /// The policy that decides when appended records are synced and become visible
    /// (`highwater.flush`).
    pub flush: Flush,
    /// The limits that trigger a sync.
    pub flush_bound: FlushBound,
    /// Whether the topic's closed segments are archived (`highwater.archive`). `None` uses the
    /// server's default.
    pub archive: Option<bool>,
    /// The topic's retention holds, one for each `highwater.hold.NAME` setting.
    pub holds: Vec<Hold>,
}

/// A topic setting and its effective value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigEntry {
    /// The setting's name.
    pub name: String,
    /// The effective value.
    pub value: String,
    /// The default value, if the setting has one.
    pub default: Option<&'static str>,
    /// The type of the value.
    pub kind: ConfigKind,
    /// True if set for this topic.
    pub overridden: bool,
}

impl TopicConfig {
    /// Parses and validates topic settings.
    ///
    /// # Errors
    /// [`LogError::InvalidConfig`] for an unknown name or an invalid value.
    pub fn parse(mut overrides: Overrides) -> Result<Self, LogError> {
        // Drop the settings that are accepted only with their default value. They change nothing, and
        // an earlier release could not open a topic that stored them.
        overrides.retain(|name, value| {
            !setting::only_value(name).is_some_and(|only| only.eq_ignore_ascii_case(value.trim()))
        });
        let holds = check_names(&overrides)?;
        let parser = SettingParser(&overrides);
        parser.check_ignored_settings()?;
        let cleanup = parser.choose("cleanup.policy", parse_cleanup)?;
        let compaction = parser.compaction()?;
        Ok(Self {
            cleanup,
            compaction,
            retention_ms: parser.number("retention.ms", -1, i64::MAX)?.into_limit(),
            retention_bytes: parser
                .number("retention.bytes", -1, i64::MAX)?
                .into_limit()
                .map(i64::unsigned_abs),
            roll: parser.roll(cleanup, compaction)?,
            max_message_bytes: size(parser.number("max.message.bytes", 0, INT_MAX)?),
            stored_as: parser.stored_as()?,
            timestamp_type: parser.choose("message.timestamp.type", parse_timestamp_type)?,
            timestamp_bound: TimestampBound {
                before_ms: parser.number("message.timestamp.before.max.ms", 0, i64::MAX)?,
                after_ms: parser.number("message.timestamp.after.max.ms", 0, i64::MAX)?,
            },
            index_interval_bytes: parser.number("index.interval.bytes", 0, INT_MAX)?.unsigned_abs(),
            flush: parser.choose("highwater.flush", parse_flush)?,
            flush_bound: FlushBound {
                messages: parser.number("flush.messages", 1, i64::MAX)?,
                ms: parser.number("flush.ms", 0, i64::MAX)?,
            },
            archive: parser.archive(cleanup)?,
            holds,
            overrides,
        })
    }

    /// Rejects a change that sets `max.message.bytes` above the maximum request size. `before` is
    /// the previous configuration.
    ///
    /// [`Self::parse`] accepts such a value, so that an existing topic with that value can still be
    /// opened.
    ///
    /// # Errors
    /// [`LogError::InvalidConfig`].
    pub fn check_new(&self, before: &Self) -> Result<(), LogError> {
        let bytes = self.max_message_bytes;
        if bytes <= DECOMPRESSED_MAX || bytes == before.max_message_bytes {
            return Ok(());
        }
        let reason =
            format!("must be at most {DECOMPRESSED_MAX}, the largest request that the log accepts");
        Err(invalid_setting("max.message.bytes", &bytes.to_string(), &reason))
    }

    /// Returns the settings that are explicitly set for this topic.
    pub fn overrides(&self) -> &Overrides {
        &self.overrides
    }

    /// Returns `highwater.owner`, the connector that has exclusive write access to the topic.
    pub fn owner(&self) -> Option<&str> {
        self.overrides.get("highwater.owner").map(String::as_str).filter(|owner| !owner.is_empty())
    }

    /// Returns all settings with their effective values.
    pub fn entries(&self) -> Vec<ConfigEntry> {
        let entry = |setting: &setting::TopicSetting| {
            let set = self.overrides.get(setting.name);
            ConfigEntry {
                name: setting.name.to_owned(),
                value: set.cloned().unwrap_or_else(|| setting.default.to_owned()),
                default: Some(setting.default),
                kind: setting.kind,
                overridden: set.is_some(),
            }
        };
        let holds = self.overrides.iter().filter(|(name, _)| name.starts_with(HOLD_PREFIX));
        let holds = holds.map(|(name, value)| ConfigEntry {
            name: name.clone(),
            value: value.clone(),
            default: None,
            kind: ConfigKind::String,
            overridden: true,
        });
        TOPIC_SETTINGS.iter().map(entry).chain(holds).collect()
    }
}

impl Default for TopicConfig {
    /// Returns Kafka's defaults, with `highwater.flush=durable`.
    fn default() -> Self {
        #[expect(clippy::expect_used, reason = "a test reads the defaults")]
        Self::parse(Overrides::new()).expect("the defaults are values of their settings")
    }
}

/// Rejects unknown setting names and returns the parsed holds.
fn check_names(overrides: &Overrides) -> Result<Vec<Hold>, LogError> {
    let mut holds = Vec::new();
    for (name, value) in overrides {
        if let Some(hold) = name.strip_prefix(HOLD_PREFIX) {
            holds.push(Hold::parse(hold, value).ok_or_else(|| invalid_setting(name, value, FORM))?);
            if holds.len() > MAX_HOLDS {
                return Err(invalid_setting(name, value, "a topic can have at most 100 holds"));
            }
        } else if let Some(only) = setting::only_value(name) {
            let reason = format!("only Kafka's default, {only}, is supported");
            return Err(invalid_setting(name, value, &reason));
        } else if setting::find(name).is_none() {
            return Err(invalid_setting(name, value, "unknown setting"));
        }
    }
    Ok(holds)
}

const INT_MAX: i64 = i32::MAX as i64;

/// Parses settings by name, using the default for a setting without an override.
struct SettingParser<'a>(&'a Overrides);

impl SettingParser<'_> {
    fn text(&self, name: &str) -> &str {
        let default = || setting::find(name).map_or("", |setting| setting.default);
        self.0.get(name).map_or_else(default, String::as_str)
    }

    fn number(&self, name: &str, least: i64, most: i64) -> Result<i64, LogError> {
        let text = self.text(name);
        text.trim().parse().ok().filter(|number| (least..=most).contains(number)).ok_or_else(|| {
            invalid_setting(name, text, &format!("must be a number from {least} to {most}"))
        })
    }

    fn choose<T>(&self, name: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, LogError> {
        let text = self.text(name);
        parse(text.trim()).ok_or_else(|| invalid_setting(name, text, "unsupported value"))
    }

    fn compaction(&self) -> Result<Compaction, LogError> {
        let compaction = Compaction {
            min_dirty_ratio: self.choose("min.cleanable.dirty.ratio", |text| {
                text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio))
            })?,
            min_lag_ms: self.number("min.compaction.lag.ms", 0, i64::MAX)?,
            max_lag_ms: self.number("max.compaction.lag.ms", 1, i64::MAX)?,
            delete_retention_ms: self.number("delete.retention.ms", 0, i64::MAX)?,
        };
        if compaction.min_lag_ms > compaction.max_lag_ms {
            let name = "min.compaction.lag.ms";
            let text = self.text("min.compaction.lag.ms");
            return Err(invalid_setting(name, text, "must not exceed max.compaction.lag.ms"));
        }
        Ok(compaction)
    }

    fn archive(&self, cleanup: Cleanup) -> Result<Option<bool>, LogError> {
        let archive = self.choose("highwater.archive", |text| match text {
            "default" => Some(None),
            "true" => Some(Some(true)),
            "false" => Some(Some(false)),
            _ => None,
        })?;
        if cleanup.compact && archive == Some(true) {
            let reason = "compacted topics cannot be archived; set cleanup.policy=delete";
            return Err(invalid_setting("highwater.archive", "true", reason));
        }
        Ok(archive)
    }

    fn roll(&self, cleanup: Cleanup, compaction: Compaction) -> Result<Roll, LogError> {
        let ms = self.number("segment.ms", 1, i64::MAX)?;
        Ok(Roll {
            // A position in a segment is a signed 32-bit number in Kafka's index.
            bytes: self.number("segment.bytes", 1024, INT_MAX)?.unsigned_abs(),
            ms: if cleanup.compact { ms.min(compaction.max_lag_ms) } else { ms },
            jitter_ms: self.number("segment.jitter.ms", 0, i64::MAX)?,
            index_bytes: self.number("segment.index.bytes", 4, INT_MAX)?.unsigned_abs(),
        })
    }

    fn stored_as(&self) -> Result<Option<StoredAs>, LogError> {
        // A level is valid if it is the codec's default or within its range.
        let level = |name: &str, default_level: i32, least: i32, most: i32| {
            self.choose(name, |text| {
                let level = text.parse().ok();
                level.filter(|level| *level == default_level || (least..=most).contains(level))
            })
        };
        let gzip = level("compression.gzip.level", -1, 1, 9)?;
        level("compression.lz4.level", 9, 1, 17)?;
        let zstd = level("compression.zstd.level", 3, -131_072, 22)?;
        self.choose("compression.type", |text| {
            let stored = |codec, level| Some(Some(StoredAs { codec, level }));
            match text {
                "producer" => Some(None),
                "uncompressed" => stored(Compression::None, None),
                "gzip" => stored(Compression::Gzip, Some(gzip).filter(|level| *level > 0)),
                "snappy" => stored(Compression::Snappy, None),
                "lz4" => stored(Compression::Lz4, None),
                "zstd" => stored(Compression::Zstd, Some(zstd)),
                _ => None,
            }
        })
    }

    /// Validates the Kafka topic settings that this log accepts but ignores. Their values must
    /// still be ones that Kafka accepts.
    fn check_ignored_settings(&self) -> Result<(), LogError> {
        self.number("file.delete.delay.ms", 0, i64::MAX)?;
        self.number("min.insync.replicas", 1, INT_MAX)?;
        for name in ["preallocate", "unclean.leader.election.enable"] {
            self.choose(name, |text| matches!(text, "true" | "false").then_some(()))?;
        }
        self.choose("remote.storage.enable", |text| (text == "false").then_some(()))?;
        for side in ["follower", "leader"] {
            let name = format!("{side}.replication.throttled.replicas");
            self.choose(&name, |text| is_replicas(text).then_some(()))?;
        }
        Ok(())
    }
}

/// Returns true if `text` is a valid list of throttled replicas: empty, `*`, or `partition:broker`
/// pairs such as `0:1,1:1`.
fn is_replicas(text: &str) -> bool {
    let is_pair = |pair: &str| {
        let numbers = pair.trim().split_once(':');
        numbers
            .is_some_and(|(one, other)| one.parse::<u32>().is_ok() && other.parse::<u32>().is_ok())
    };
    text.is_empty() || text == "*" || text.split(',').all(is_pair)
}

/// Conversion of a setting in which -1 means no limit.
trait Limit {
    fn into_limit(self) -> Option<i64>;
}

impl Limit for i64 {
    fn into_limit(self) -> Option<i64> {
        (self >= 0).then_some(self)
    }
}

fn size(number: i64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn invalid_setting(name: &str, value: &str, reason: &str) -> LogError {
    let shortened = |text: &str| match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.to_owned(),
    };
    LogError::InvalidConfig {
        name: shortened(name),
        value: shortened(value),
        reason: reason.to_owned(),
    }
}

fn parse_cleanup(text: &str) -> Option<Cleanup> {
    let mut cleanup = Cleanup { delete: false, compact: false };
    // An empty policy list retains all records (KIP-1161).
    let policies = text.split(',').map(str::trim).filter(|_| !text.is_empty());
    for policy in policies {
        match policy {
            "delete" => cleanup.delete = true,
            "compact" => cleanup.compact = true,
            _ => return None,
        }
    }
    Some(cleanup)
}

fn parse_timestamp_type(text: &str) -> Option<TimestampType> {
    match text {
        "CreateTime" => Some(TimestampType::CreateTime),
        "LogAppendTime" => Some(TimestampType::LogAppendTime),
        _ => None,
    }
}

fn parse_flush(text: &str) -> Option<Flush> {
    match text {
        "durable" => Some(Flush::Durable),
        "interval" => Some(Flush::Interval),
        "os" => Some(Flush::Os),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(set: &[(&str, &str)]) -> Result<TopicConfig, LogError> {
        let text = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        TopicConfig::parse(set.iter().map(text).collect())
    }

    #[test]
    fn defaults_match_kafka_with_durable_flush() {
        let config = TopicConfig::default();
        let week = 604_800_000;
        assert_eq!(config.cleanup, Cleanup { delete: true, compact: false });
        let neither = parse(&[("cleanup.policy", "")]).unwrap().cleanup;
        assert_eq!(neither, Cleanup { delete: false, compact: false });
        assert!(parse(&[("cleanup.policy", "delete,")]).is_err());
        assert_eq!((config.retention_ms, config.retention_bytes), (Some(week), None));
        let roll = Roll { bytes: 1 << 30, ms: week, jitter_ms: 0, index_bytes: 10 << 20 };
        assert_eq!((config.roll, config.index_interval_bytes), (roll, 4096));
        assert_eq!((config.max_message_bytes, config.stored_as), (1_048_588, None));
        let bound = TimestampBound { before_ms: i64::MAX, after_ms: 3_600_000 };
        assert_eq!(config.timestamp_bound, bound);
        assert_eq!(config.timestamp_type, TimestampType::CreateTime);
        assert_eq!(config.compaction.delete_retention_ms, 86_400_000);
        assert_eq!((config.flush, config.archive), (Flush::Durable, None));
        assert!(config.overrides().is_empty() && config.holds.is_empty());
    }

    #[test]
    fn every_default_can_be_set() {
        for setting in TOPIC_SETTINGS {
            let set = parse(&[(setting.name, setting.default)]).unwrap();
            assert_eq!(set.retention_ms, TopicConfig::default().retention_ms, "{}", setting.name);
        }
    }

    #[test]
    fn settings_without_effect_are_accepted_and_listed() {
        let set = [
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "true"),
            ("preallocate", "true"),
            ("file.delete.delay.ms", "60000"),
            ("leader.replication.throttled.replicas", "0:1,1:1"),
            ("follower.replication.throttled.replicas", "*"),
            ("remote.storage.enable", "false"),
        ];
        let entries = parse(&set).unwrap().entries();
        for (name, value) in set {
            let entry = entries.iter().find(|entry| entry.name == name).unwrap();
            assert_eq!((entry.value.as_str(), entry.overridden), (value, true), "{name}");
        }
    }

    #[test]
    fn invalid_value_is_rejected_with_the_setting_name() {
        for (name, value) in [
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
            ("message.downconversion.enable", "false"),
            ("message.format.version", "3.0"),
            ("min.cleanable.dirty.ratio", "1.1"),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("max.compaction.lag.ms", "0"),
            ("min.insync.replicas", "0"),
            ("preallocate", "yes"),
            ("compression.type", "brotli"),
            ("compression.gzip.level", "0"),
            ("compression.zstd.level", "23"),
            ("leader.replication.throttled.replicas", "0-1"),
            ("segment.index.bytes", "3"),
            ("segment.jitter.ms", "-1"),
            ("delete.retention.ms", "-1"),
        ] {
            let error = parse(&[(name, value)]).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
        assert!(parse(&[("min.compaction.lag.ms", "5"), ("max.compaction.lag.ms", "4")]).is_err());
    }

    #[test]
    fn max_compaction_lag_caps_segment_ms_for_compacted_topics() {
        let lag = ("max.compaction.lag.ms", "1000");
        assert_eq!(parse(&[lag]).unwrap().roll.ms, 604_800_000);
        assert_eq!(parse(&[lag, ("cleanup.policy", "compact")]).unwrap().roll.ms, 1000);
    }
}

//! The settings of compaction.

use highwater_connector::{Config, ConfigKey, Importance, KeyType};
use highwater_storage::CompactionConfig;

const INTERVAL: &str = "log.compaction_interval_ms";
const BUFFER: &str = "log.compaction_buffer_bytes";
const RATE: &str = "log.compaction_bytes_per_second";

pub(crate) fn keys() -> Vec<ConfigKey> {
    let number = |min, max| KeyType::Int { min, max };
    vec![
        ConfigKey::new(
            INTERVAL,
            number(100, 86_400_000),
            Some("15000"),
            Importance::Low,
            "How often compacted topics are checked for records to compact, in milliseconds.",
        ),
        ConfigKey::new(
            BUFFER,
            number(65_536, 1 << 40),
            Some("33554432"),
            Importance::Medium,
            "Memory for a compaction pass's map of keys to their newest offsets, in bytes; each key uses 27 bytes. If there are more keys, the pass covers less of the log, and the next pass continues from there.",
        ),
        ConfigKey::new(
            RATE,
            number(-1, i64::MAX),
            Some("-1"),
            Importance::Low,
            "Maximum bytes per second that compaction reads and writes; -1: no limit.",
        ),
    ]
}

pub(crate) fn config(config: &Config) -> CompactionConfig {
    CompactionConfig {
        interval: config.millis(INTERVAL),
        // The key's definition limits the range.
        buffer_bytes: usize::try_from(config.int(BUFFER)).unwrap_or(usize::MAX),
        bytes_per_second: u64::try_from(config.int(RATE)).ok().filter(|rate| *rate > 0),
    }
}

//! Kafka's numeric codes for the source of a setting's value.

use highwater_storage::ConfigEntry;

/// The value is a topic-level override.
pub(super) const TOPIC: i8 = 1;
/// The value comes from the broker's startup configuration.
pub(super) const BROKER: i8 = 4;
/// The default value.
pub(super) const DEFAULT: i8 = 5;

pub(super) fn of_topic(entry: &ConfigEntry) -> i8 {
    if entry.overridden { TOPIC } else { DEFAULT }
}

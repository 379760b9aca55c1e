//! Protects `__consumer_offsets` and `__transaction_state`, which store the coordinators' state.
//! Clients may not create, write to or delete these topics.

use highwater_coordinator::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use highwater_protocol::ErrorCode;
use highwater_storage::{Overrides, TopicConfig};

use crate::api_error::ApiError;

/// Returns true for a coordinator state topic.
pub(crate) fn is_internal(topic: &str) -> bool {
    matches!(topic, CONSUMER_OFFSETS | TRANSACTION_STATE)
}

/// Rejects an operation on a coordinator state topic, because it could corrupt the state.
pub(crate) fn check_not_internal(topic: &str) -> Result<(), ApiError> {
    if !is_internal(topic) {
        return Ok(());
    }
    let text = format!(
        "{topic} stores coordinator state; only the coordinators can create it or write to it"
    );
    Err(ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, text))
}

/// The settings that an operator may change on `__consumer_offsets` and `__transaction_state`. They
/// affect only compression, segment sizes and compaction timing, so no state can be lost.
const ALTERABLE_SETTINGS: [&str; 8] = [
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "segment.bytes",
    "segment.jitter.ms",
    "segment.ms",
];

/// Rejects unsafe configuration changes to a coordinator's state topic, although Apache Kafka
/// accepts them.
///
/// A change is unsafe if it could discard coordinator state, or let a write be acknowledged before
/// it is on disk.
pub(crate) fn check_settings(
    topic: &str,
    current: &TopicConfig,
    new: &Overrides,
) -> Result<(), ApiError> {
    if !is_internal(topic) {
        return Ok(());
    }
    let current = current.overrides();
    let mut names = current.keys().chain(new.keys());
    let differs = |name: &&String| current.get(*name) != new.get(*name);
    match names.find(|name| differs(name) && !ALTERABLE_SETTINGS.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => {
            let text = format!(
                "{name} of {topic} cannot be changed: the coordinators depend on it to retain their state"
            );
            Err(ApiError::new(ErrorCode::POLICY_VIOLATION, text))
        }
    }
}

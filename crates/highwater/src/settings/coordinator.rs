//! Settings of the group and transaction coordinators, equivalent to Kafka's broker settings.

use highwater_broker::CoordinatorConfig;
use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};

const MIN_SESSION_TIMEOUT: &str = "kafka.groups.min_session_timeout_ms";
const MAX_SESSION_TIMEOUT: &str = "kafka.groups.max_session_timeout_ms";
const DELAY: &str = "kafka.groups.initial_rebalance_delay_ms";
const SIZE: &str = "kafka.groups.max_size";
const RETENTION: &str = "kafka.offsets.retention_minutes";
const METADATA: &str = "kafka.offsets.metadata_max_bytes";
const MAX_TRANSACTION_TIMEOUT: &str = "kafka.transactions.max_timeout_ms";
const ID_EXPIRATION: &str = "kafka.transactions.id_expiration_ms";

/// The largest duration that the Kafka protocol can express.
const MAX_PROTOCOL_INT: i64 = i32::MAX as i64;

/// Maximum length of a string in the coordinators' topics, in bytes.
const MAX_STRING_BYTES: i64 = i16::MAX as i64;

/// Returns the configuration keys for groups, offsets and transactions.
pub(crate) fn keys() -> Vec<ConfigKey> {
    let key = |name, min, max, default, what| {
        ConfigKey::new(name, KeyType::Int { min, max }, Some(default), Importance::Low, what)
    };
    vec![
        key(
            MIN_SESSION_TIMEOUT,
            1,
            MAX_PROTOCOL_INT,
            "6000",
            "Minimum session timeout that a group member may request, in milliseconds. Kafka's group.min.session.timeout.ms.",
        ),
        key(
            MAX_SESSION_TIMEOUT,
            1,
            MAX_PROTOCOL_INT,
            "1800000",
            "Maximum session timeout that a group member may request, in milliseconds. Kafka's group.max.session.timeout.ms.",
        ),
        key(
            DELAY,
            0,
            MAX_PROTOCOL_INT,
            "0",
            "How long the first rebalance of an empty group waits for more members, in milliseconds. Kafka's group.initial.rebalance.delay.ms, whose default is 3000.",
        ),
        key(
            SIZE,
            1,
            1_000_000,
            "10000",
            "Maximum number of members in a group. Kafka's group.max.size.",
        ),
        key(
            RETENTION,
            1,
            MAX_PROTOCOL_INT,
            "10080",
            "How long a group's offsets are retained after the group becomes empty or unsubscribes from their topic, in minutes. Kafka's offsets.retention.minutes.",
        ),
        key(
            METADATA,
            0,
            MAX_STRING_BYTES,
            "4096",
            "Maximum size of the metadata that a client may commit with an offset, in bytes. Kafka's offset.metadata.max.bytes.",
        ),
        key(
            MAX_TRANSACTION_TIMEOUT,
            1,
            MAX_PROTOCOL_INT,
            "900000",
            "Maximum transaction.timeout.ms that a producer may request, in milliseconds. Kafka's transaction.max.timeout.ms.",
        ),
        key(
            ID_EXPIRATION,
            1,
            i64::MAX,
            "604800000",
            "Time without a change after which a transactional id expires, in milliseconds. Kafka's transactional.id.expiration.ms.",
        ),
    ]
}

/// Builds the coordinators' configuration. Rejects a minimum session timeout above the maximum.
pub(crate) fn config(config: &Config) -> Result<CoordinatorConfig, Problem> {
    // The keys' definitions limit the ranges.
    let number = |key| i32::try_from(config.int(key)).unwrap_or(i32::MAX);
    let count = |key| usize::try_from(config.int(key)).unwrap_or(usize::MAX);
    let mut coordinators = CoordinatorConfig::default();
    let groups = &mut coordinators.groups;
    groups.min_session_timeout_ms = number(MIN_SESSION_TIMEOUT);
    groups.max_session_timeout_ms = number(MAX_SESSION_TIMEOUT);
    if groups.min_session_timeout_ms > groups.max_session_timeout_ms {
        let message = format!("must not be greater than {MAX_SESSION_TIMEOUT}");
        return Err(Problem::new(MIN_SESSION_TIMEOUT, message));
    }

    groups.initial_rebalance_delay_ms = number(DELAY);
    groups.max_size = count(SIZE);
    groups.offsets_retention_ms = config.int(RETENTION).saturating_mul(60_000);
    groups.offset_metadata_max_bytes = count(METADATA);
    coordinators.transactions.max_timeout = config.millis(MAX_TRANSACTION_TIMEOUT);
    coordinators.transactions.id_expiration = config.millis(ID_EXPIRATION);
    Ok(coordinators)
}

//! Consumer settings.

use std::time::Duration;

use crate::Subscription;
use crate::group::member::MemberSettings;

/// The start position for a partition whose committed offset is missing or out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetReset {
    /// Start at the log start offset.
    Earliest,
    /// Start after the last record.
    Latest,
    /// Fail with an error.
    None,
}

/// Consumer settings. The defaults match Kafka's Java consumer.
#[derive(Clone, Debug)]
pub struct ConsumerSettings {
    /// The id of the consumer group to join (`group.id`).
    pub group: String,
    /// `group.instance.id`. A static member keeps its partitions if it returns within its session
    /// timeout (KIP-345).
    pub instance_id: Option<String>,
    /// The topics to read.
    pub subscription: Subscription,
    /// The position at which to start if a partition has no valid committed offset
    /// (`auto.offset.reset`).
    pub reset: OffsetReset,
    /// `session.timeout.ms`: the time without a heartbeat after which the partitions are
    /// reassigned.
    pub session_timeout: Duration,
    /// Interval between heartbeats to the group coordinator (`heartbeat.interval.ms`).
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: the maximum time between polls, and the time that a rebalance waits
    /// for this consumer to release its partitions.
    pub max_poll_interval: Duration,
    /// `metadata.max.age.ms`: the interval between checks for new topics and partitions.
    pub metadata_max_age: Duration,
    /// `max.poll.records`: the maximum number of records per poll.
    pub max_poll_records: usize,
    /// `fetch.max.bytes`: the approximate byte limit of one poll and of the fetch buffer.
    pub max_poll_bytes: usize,
    /// `max.partition.fetch.bytes`: the byte limit of one fetch.
    pub max_fetch_bytes: u32,
    /// Maximum time to retry joining while the cluster does not respond.
    pub join_timeout: Duration,
}

impl ConsumerSettings {
    /// Returns the default settings for a member of `group`.
    pub fn new(group: &str, subscription: Subscription) -> Self {
        Self {
            group: group.to_owned(),
            instance_id: None,
            subscription,
            reset: OffsetReset::Latest,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            max_poll_interval: Duration::from_secs(300),
            metadata_max_age: Duration::from_secs(300),
            max_poll_records: 500,
            max_poll_bytes: 50 << 20,
            max_fetch_bytes: 1 << 20,
            join_timeout: Duration::from_secs(60),
        }
    }

    pub(crate) fn member(&self) -> MemberSettings {
        MemberSettings {
            group: self.group.clone(),
            instance_id: self.instance_id.clone(),
            session_timeout: self.session_timeout,
            heartbeat_interval: self.heartbeat_interval,
            rebalance_timeout: self.max_poll_interval,
            refresh_interval: self.metadata_max_age,
            join_timeout: self.join_timeout,
        }
    }
}

//! Limits and timeouts of groups.

/// Settings that apply to all groups. A field's description names the equivalent Kafka setting, if
/// there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// The shortest session timeout that a member may request: Kafka's
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// The longest session timeout that a member may request: Kafka's
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: the time that the first members of an empty group wait
    /// for others.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: the maximum number of members in a group.
    pub max_size: usize,
    /// Maximum number of groups.
    pub max_groups: usize,
    /// Maximum bytes of member metadata and assignments in one group.
    pub max_group_bytes: usize,
    /// Maximum memory in bytes for all groups and their offsets.
    pub max_total_bytes: usize,
    /// Maximum number of committed offsets per group.
    pub max_offsets: usize,
    /// Maximum size of the metadata string of a committed offset: Kafka's
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// The time for which unused committed offsets are kept: Kafka's `offsets.retention.minutes`,
    /// but in milliseconds.
    pub offsets_retention_ms: i64,
    /// The interval between checks for expired offsets: Kafka's
    /// `offsets.retention.check.interval.ms`.
    pub retention_check_interval_ms: i64,
}

impl Default for GroupSettings {
    /// Returns Kafka's defaults, except that there is no initial rebalance delay and every resource
    /// has a limit.
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 0,
            max_size: 10_000,
            max_groups: 100_000,
            max_group_bytes: 8 << 20,
            max_total_bytes: 256 << 20,
            max_offsets: 100_000,
            offset_metadata_max_bytes: 4096,
            offsets_retention_ms: 10_080 * 60_000,
            retention_check_interval_ms: 600_000,
        }
    }
}

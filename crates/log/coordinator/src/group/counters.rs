//! Group metrics.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::group::registry::State;

/// Registers the descriptions of the group metrics.
pub(crate) fn describe() {
    describe_gauge!("highwater_kafka_groups", "Groups with members or committed offsets");
    describe_gauge!("highwater_kafka_group_members", "Members across all groups");
    describe_gauge!("highwater_kafka_group_offsets", "Committed offsets across all groups");
    describe_gauge!(
        "highwater_kafka_group_bytes",
        "Approximate memory used by groups and their offsets"
    );
    describe_counter!(
        "highwater_kafka_group_rebalances_total",
        "Group rebalances (generations started)"
    );
    describe_counter!("highwater_kafka_offset_commits_total", "Offsets committed");
}

/// Adds the number of newly started group generations to the rebalance counter.
pub(super) fn rebalances(generations: u64) {
    if generations > 0 {
        counter!("highwater_kafka_group_rebalances_total").increment(generations);
    }
}

/// Counts committed offsets.
pub(crate) fn commits(offsets: usize) {
    counter!("highwater_kafka_offset_commits_total").increment(offsets as u64);
}

/// Updates the gauges for groups, members, offsets and memory.
pub(crate) fn groups(state: &State) {
    gauge!("highwater_kafka_groups").set(as_f64(state.slots.len()));
    gauge!("highwater_kafka_group_members").set(as_f64(state.total.members));
    gauge!("highwater_kafka_group_offsets").set(as_f64(state.total.offsets));
    gauge!("highwater_kafka_group_bytes").set(as_f64(state.total.bytes));
}

fn as_f64(count: usize) -> f64 {
    u32::try_from(count).map_or(f64::MAX, f64::from)
}

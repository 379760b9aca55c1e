//! Chooses the snapshots to expire.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use crate::format::{MAIN_BRANCH, Snapshot, TableMetadata};

/// Returns a snapshot and its retained ancestors, newest first.
pub(crate) fn ancestry(metadata: &TableMetadata, id: i64) -> impl Iterator<Item = &Snapshot> {
    let parent = |child: &&Snapshot| metadata.snapshot(child.parent_snapshot_id?);
    // The limit ends a cycle in damaged metadata.
    std::iter::successors(metadata.snapshot(id), parent).take(metadata.snapshots.len())
}

/// Returns the ids of the snapshots to expire. Tags and the history of other branches are kept.
///
/// A snapshot's age counts from the commit that replaced it, because a query could start until then.
pub(crate) fn plan_expiry(
    metadata: &TableMetadata,
    max_count: usize,
    max_age: Duration,
    now_ms: i64,
) -> Vec<i64> {
    let mut kept = HashSet::new();
    kept.extend(metadata.current_snapshot().map(|current| current.snapshot_id));
    for (name, reference) in &metadata.refs {
        kept.insert(reference.snapshot_id);
        if reference.kind == "branch" && name != MAIN_BRANCH {
            kept.extend(
                ancestry(metadata, reference.snapshot_id).map(|snapshot| snapshot.snapshot_id),
            );
        }
    }
    let mut snapshots: Vec<_> = metadata.snapshots.iter().collect();
    snapshots.sort_by_key(|snapshot| Reverse(snapshot.sequence_number));
    let beyond = |count: usize, age: Duration| {
        let mut expired = Vec::new();
        for rank in 1..snapshots.len() {
            let replaced_ms = now_ms.saturating_sub(snapshots[rank - 1].timestamp_ms).max(0);
            let is_old = Duration::from_millis(replaced_ms.cast_unsigned()) >= age;
            let id = snapshots[rank].snapshot_id;
            if (rank >= count || is_old) && !kept.contains(&id) {
                expired.push(id);
            }
        }
        expired
    };
    // A margin of a tenth expires snapshots in batches, because each batch lists the table's files.
    if beyond(max_count, max_age.saturating_add(max_age / 10)).is_empty() {
        return Vec::new();
    }
    beyond(max_count - max_count / 10, max_age)
}

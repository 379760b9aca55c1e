//! Chooses the snapshots, tags and branches to expire, by the specification's retention policy.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use crate::format::{MAIN_BRANCH, Snapshot, SnapshotRef, TableMetadata};

const MAX_AGE: &str = "max-snapshot-age-ms";
const MIN_COUNT: &str = "min-snapshots-to-keep";
const DEFAULT_MAX_COUNT: usize = 100;

/// The sink's own retention of the main branch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// The operator's limits, which override the table's.
    pub(crate) max_age: Option<Duration>,
    pub(crate) max_count: Option<usize>,
    /// The age that applies if neither the operator nor the table has chosen one.
    pub(crate) default_age: Duration,
}

impl Default for Retention {
    fn default() -> Self {
        Self { max_age: None, max_count: None, default_age: Duration::from_secs(3600) }
    }
}

/// The retention of one branch. `min_count` overrides the other two.
struct BranchLimits {
    max_age: Duration,
    max_count: usize,
    min_count: usize,
}

/// Reads a retention setting of a reference, or else of its table. An unreadable one keeps everything.
fn setting(metadata: &TableMetadata, reference: &SnapshotRef, name: &str) -> Option<u64> {
    reference.other.get(name).and_then(serde_json::Value::as_u64).or_else(|| {
        let text = metadata.properties.get(&format!("history.expire.{name}"))?;
        Some(text.trim().parse().unwrap_or(u64::MAX))
    })
}

impl Retention {
    fn limits(self, metadata: &TableMetadata, name: &str, branch: &SnapshotRef) -> BranchLimits {
        let age = setting(metadata, branch, MAX_AGE).map(Duration::from_millis);
        let min_count = setting(metadata, branch, MIN_COUNT).unwrap_or(1) as usize;
        if name != MAIN_BRANCH {
            return BranchLimits {
                max_age: age.unwrap_or(Duration::MAX),
                max_count: usize::MAX,
                min_count,
            };
        }

        // On the main branch the operator's limits win. The default count does not apply if the table sets the age.
        let follows_table = age.is_some() && self.max_age.is_none();
        BranchLimits {
            max_age: self.max_age.or(age).unwrap_or(self.default_age),
            max_count: self.max_count.unwrap_or(if follows_table {
                usize::MAX
            } else {
                DEFAULT_MAX_COUNT
            }),
            min_count: if self.max_age.is_some() {
                1
            } else {
                min_count.min(self.max_count.unwrap_or(min_count))
            },
        }
    }
}

fn age(since_ms: i64, now_ms: i64) -> Duration {
    Duration::from_millis(now_ms.saturating_sub(since_ms).max(0).cast_unsigned())
}

/// Returns a snapshot and its retained ancestors, newest first.
pub(crate) fn ancestry(metadata: &TableMetadata, id: i64) -> impl Iterator<Item = &Snapshot> {
    let mut unvisited: HashMap<_, _> =
        metadata.snapshots.iter().map(|it| (it.snapshot_id, it)).collect();
    // Each snapshot is removed when it is visited, so a cycle in damaged metadata ends.
    std::iter::successors(unvisited.remove(&id), move |child| {
        unvisited.remove(&child.parent_snapshot_id?)
    })
}

/// Returns the names and heads of the tags and branches that have passed their `max-ref-age-ms`.
pub(crate) fn expired_refs(metadata: &TableMetadata, now_ms: i64) -> Vec<(String, i64)> {
    let expired = |(name, reference): (&String, &SnapshotRef)| {
        let limit = Duration::from_millis(setting(metadata, reference, "max-ref-age-ms")?);
        let head = metadata.snapshot(reference.snapshot_id)?;
        (name != MAIN_BRANCH && age(head.timestamp_ms, now_ms) > limit)
            .then(|| (name.clone(), head.snapshot_id))
    };
    metadata.refs.iter().filter_map(expired).collect()
}

/// Returns the ids of the snapshots to expire.
pub(crate) fn plan_expiry(metadata: &TableMetadata, retention: Retention, now_ms: i64) -> Vec<i64> {
    // Snapshots expire in batches, because each expiry lists the table's files. An expiry starts when the count is
    // exceeded, or the age by a tenth. It then applies the exact age, and goes a tenth below the count.
    let with_age_margin = |it: BranchLimits| BranchLimits {
        max_age: it.max_age.saturating_add(it.max_age / 10),
        ..it
    };
    if snapshots_beyond_limits(metadata, retention, now_ms, with_age_margin).is_empty() {
        return Vec::new();
    }
    snapshots_beyond_limits(metadata, retention, now_ms, |it| BranchLimits {
        max_count: it.max_count - it.max_count / 10,
        ..it
    })
}

/// Returns the snapshots that no tag or branch retains, after `adjust` has changed each branch's limits.
fn snapshots_beyond_limits(
    metadata: &TableMetadata,
    retention: Retention,
    now_ms: i64,
    adjust: fn(BranchLimits) -> BranchLimits,
) -> Vec<i64> {
    let mut retained: HashSet<_> = metadata.refs.values().map(|head| head.snapshot_id).collect();
    let mut on_branch = HashSet::new();
    let mut main_age = Duration::MAX;
    for (name, branch) in metadata.refs.iter().filter(|(_, it)| it.kind == "branch") {
        let BranchLimits { max_age, max_count, min_count } =
            adjust(retention.limits(metadata, name, branch));
        if name == MAIN_BRANCH {
            main_age = max_age;
        }
        // The age counts from the commit that replaced a snapshot, as a query could start until then.
        let mut replaced_ms = now_ms;
        for (rank, snapshot) in ancestry(metadata, branch.snapshot_id).enumerate() {
            on_branch.insert(snapshot.snapshot_id);
            if rank < min_count || rank < max_count && age(replaced_ms, now_ms) < max_age {
                retained.insert(snapshot.snapshot_id);
            }
            replaced_ms = snapshot.timestamp_ms;
        }
    }

    // A snapshot on no branch expires at the main branch's age.
    let is_expired = |it: &&Snapshot| {
        !retained.contains(&it.snapshot_id)
            && (on_branch.contains(&it.snapshot_id) || age(it.timestamp_ms, now_ms) >= main_age)
    };
    metadata.snapshots.iter().filter(is_expired).map(|snapshot| snapshot.snapshot_id).collect()
}

/// Returns true if a retained snapshot may have data files that left the table more than `limit` ago.
pub(crate) fn keeps_removed_files(metadata: &TableMetadata, limit: Duration, now_ms: i64) -> bool {
    let oldest = metadata.snapshots.iter().min_by_key(|snapshot| snapshot.sequence_number);
    let Some((oldest, current)) = oldest.zip(metadata.current_snapshot_id) else { return false };
    let is_overdue = |snapshot: &Snapshot| age(snapshot.timestamp_ms, now_ms) > limit;
    for snapshot in ancestry(metadata, current) {
        if snapshot.snapshot_id == oldest.snapshot_id {
            return false;
        }
        if is_overdue(snapshot) && snapshot.removes_data_files() {
            return true;
        }
    }
    // A tag or a branch has outlived the commits that followed it.
    is_overdue(oldest)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const HOUR: i64 = 3_600_000;
    const NOW: i64 = 10 * HOUR;

    /// Snapshot N of 1 to 6 was committed at hour N, and removed a file.
    fn table(properties: Value, mut refs: Value) -> TableMetadata {
        refs["main"]["type"] = "branch".into();
        refs["main"]["snapshot-id"] = 6.into();
        let snapshot = |id| Snapshot {
            snapshot_id: id,
            parent_snapshot_id: Some(id - 1),
            sequence_number: id,
            timestamp_ms: id * HOUR,
            summary: [("deleted-data-files".into(), "1".into())].into(),
            ..Snapshot::default()
        };
        TableMetadata {
            snapshots: (1..=6).map(snapshot).collect(),
            current_snapshot_id: Some(6),
            properties: serde_json::from_value(properties).unwrap(),
            refs: serde_json::from_value(refs).unwrap(),
            ..TableMetadata::default()
        }
    }

    #[test]
    fn a_branch_overrides_the_table_and_the_sink_overrides_both() {
        let six_hours = || json!({"history.expire.max-snapshot-age-ms": (6 * HOUR).to_string()});
        let branch = json!({"b": {"type": "branch", "snapshot-id": 3, MIN_COUNT: 2}});
        for (properties, refs, expected) in [
            (json!({}), json!({}), &[1, 2, 3, 4, 5][..]),
            (six_hours(), json!({}), &[1, 2, 3]),
            (six_hours(), json!({"main": {MAX_AGE: NOW}}), &[]),
            (six_hours(), branch, &[1]),
            (json!({"history.expire.min-snapshots-to-keep": "4"}), json!({}), &[1, 2]),
            (json!({"history.expire.max-snapshot-age-ms": "a month"}), json!({}), &[]),
        ] {
            assert_eq!(plan_expiry(&table(properties, refs), Retention::default(), NOW), expected);
        }

        let generous = table(json!({}), json!({"main": {MAX_AGE: NOW, MIN_COUNT: 9}}));
        let by_age = Retention { max_age: Some(Duration::ZERO), ..Retention::default() };
        assert_eq!(plan_expiry(&generous, by_age, NOW).len(), 5);
        let by_count = Retention { max_count: Some(4), ..Retention::default() };
        assert_eq!(plan_expiry(&generous, by_count, NOW), [1, 2]);
    }

    #[test]
    fn old_tags_expire_but_the_main_branch_does_not() {
        let refs = json!({
            "old": {"type": "tag", "snapshot-id": 1},
            "kept": {"type": "tag", "snapshot-id": 1, "max-ref-age-ms": NOW},
        });
        let table = table(json!({"history.expire.max-ref-age-ms": "1"}), refs);
        assert_eq!(expired_refs(&table, NOW), [("old".to_owned(), 1)]);
        let keeps = |hours| keeps_removed_files(&table, Duration::from_hours(hours), NOW);
        assert_eq!([7, 8].map(keeps), [true, false]);
    }
}

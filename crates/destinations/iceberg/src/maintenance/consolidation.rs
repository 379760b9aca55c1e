//! Chooses the small partitions to rewrite as one file each.
//!
//! Compaction leaves a few files in every partition, which adds up in a table with hundreds of them.
//! Removing the last of these copies a whole partition, so it waits until the partition has stopped
//! changing, and proceeds at a limited rate.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Candidate;

/// A partition is small if this many of its size fit into one file of the target size.
const SMALL_PARTITIONS_PER_FILE: u64 = 32;
/// The average rate at which one table's partitions are rewritten.
const BYTES_PER_SECOND: u64 = 512 << 10;
/// Changes wait while a pass runs, and each partition needs several requests.
const PARTITIONS_PER_PASS: usize = 500;

/// The totals of a partition's files, which every change of a row alters.
#[derive(Clone, Copy, PartialEq)]
struct PartitionTotals {
    files: usize,
    bytes: u64,
    rows: u64,
    deleted_rows: u64,
}

impl PartitionTotals {
    fn of(files: &[Candidate]) -> Self {
        Self {
            files: files.len(),
            bytes: files.iter().map(|file| file.bytes).sum(),
            rows: files.iter().map(|file| file.rows).sum(),
            deleted_rows: files.iter().map(|file| file.deleted_rows).sum(),
        }
    }
}

/// A small partition that has several files, or deleted rows.
struct FragmentedPartition {
    ids: Vec<u32>,
    totals: PartitionTotals,
    unchanged_since: Instant,
}

/// The fragmented partitions of one table, by their values `P`.
pub(crate) struct Consolidation<P> {
    partitions: BTreeMap<P, FragmentedPartition>,
    /// The time of the last pass, or else of the first observation.
    last_pass: Option<Instant>,
}

impl<P> Default for Consolidation<P> {
    fn default() -> Self {
        Self { partitions: BTreeMap::new(), last_pass: None }
    }
}

impl<P: Ord + Clone> Consolidation<P> {
    /// Records the table's current files.
    pub(crate) fn observe(
        &mut self,
        partitions: &BTreeMap<&P, Vec<Candidate>>,
        target_bytes: u64,
        max_rows: u32,
        now: Instant,
    ) {
        self.last_pass.get_or_insert(now);
        let earlier = std::mem::take(&mut self.partitions);
        // The few files of a single partition do not slow a reader down.
        if partitions.len() <= 1 {
            return;
        }

        for (partition, files) in partitions {
            let totals = PartitionTotals::of(files);
            let is_small = totals.bytes <= target_bytes / SMALL_PARTITIONS_PER_FILE
                && totals.rows < u64::from(max_rows / 2);
            let is_fragmented = totals.files > 1 || totals.deleted_rows > 0;
            if !(is_small && is_fragmented) {
                continue;
            }

            let unchanged = earlier.get(*partition).filter(|known| known.totals == totals);
            let unchanged_since = unchanged.map_or(now, |known| known.unchanged_since);
            let ids = files.iter().map(|file| file.id).collect();
            let fragmented = FragmentedPartition { ids, totals, unchanged_since };
            self.partitions.insert((*partition).clone(), fragmented);
        }
    }

    /// Returns the ids of the files to rewrite now. `quiet_time` is both the time for which a
    /// partition must be unchanged, and the pause between passes.
    pub(crate) fn plan(&self, target_bytes: u64, quiet_time: Duration, now: Instant) -> Vec<u32> {
        let pause = now.duration_since(self.last_pass.unwrap_or(now));
        if pause < quiet_time {
            return Vec::new();
        }

        let is_quiet = |partition: &&FragmentedPartition| {
            now.duration_since(partition.unchanged_since) >= quiet_time
        };
        let mut quiet: Vec<_> = self.partitions.values().filter(is_quiet).collect();
        // Go oldest first, and stop at a partition that exceeds the budget, so that smaller ones cannot starve it.
        quiet.sort_by_key(|partition| partition.unchanged_since);

        let mut budget = pause.as_secs().saturating_mul(BYTES_PER_SECOND).min(target_bytes);
        let mut ids = Vec::new();
        for partition in quiet.into_iter().take(PARTITIONS_PER_PASS) {
            let Some(rest) = budget.checked_sub(partition.totals.bytes) else { break };
            budget = rest;
            ids.extend_from_slice(&partition.ids);
        }
        ids
    }

    pub(crate) fn note_pass(&mut self, now: Instant) {
        self.last_pass = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: u64 = 128 << 20;
    const QUIET_TIME: Duration = Duration::from_secs(20);
    const INTERVAL: Duration = Duration::from_secs(10);

    /// A table with the sizes of each partition's files, which is maintained once in an interval.
    struct Table {
        partitions: Vec<Vec<u64>>,
        consolidation: Consolidation<usize>,
        now: Instant,
        copied_bytes: u64,
    }

    impl Table {
        fn new(partitions: usize, sizes: &[u64]) -> Self {
            Self {
                partitions: vec![sizes.to_vec(); partitions],
                consolidation: Consolidation::default(),
                now: Instant::now(),
                copied_bytes: 0,
            }
        }

        /// Returns the number of rewritten partitions. A file's id is the number of its partition.
        fn maintain(&mut self) -> usize {
            self.now += INTERVAL;
            let numbers = Vec::from_iter(0..self.partitions.len());
            let mut files = BTreeMap::new();
            for (number, sizes) in numbers.iter().zip(&self.partitions) {
                let id = *number as u32;
                let file = |bytes: &u64| Candidate { id, bytes: *bytes, rows: 9, deleted_rows: 0 };
                files.insert(number, sizes.iter().map(file).collect());
            }

            self.consolidation.observe(&files, TARGET, u32::MAX, self.now);
            let mut ids = self.consolidation.plan(TARGET, QUIET_TIME, self.now);
            ids.dedup();
            for id in &ids {
                let sizes = &mut self.partitions[*id as usize];
                *sizes = vec![sizes.iter().sum()];
                self.copied_bytes += sizes[0];
                self.consolidation.note_pass(self.now);
            }
            ids.len()
        }

        fn files(&self) -> usize {
            self.partitions.iter().map(Vec::len).sum()
        }
    }

    #[test]
    fn idle_partitions_are_rewritten_once_in_limited_passes() {
        let mut table = Table::new(730, &[2000, 1000, 1000]);
        let passes: Vec<_> = (0..8).map(|_| table.maintain()).collect();
        assert_eq!(passes, [0, 0, 500, 0, 230, 0, 0, 0]);
        assert_eq!(table.files(), 730);
    }

    #[test]
    fn a_partition_that_keeps_changing_is_left_alone_and_delays_no_other() {
        let mut table = Table::new(365, &[2000, 1000]);
        for _ in 0..10 {
            table.partitions[0].push(1000);
            table.maintain();
        }
        assert_eq!(table.files(), 12 + 364);
        assert_eq!(table.copied_bytes, 364 * 3000);
    }

    #[test]
    fn scattered_writes_cause_a_limited_rate_of_copying() {
        let mut table = Table::new(365, &[3 << 20]);
        for round in 0..100 {
            for step in 0..30 {
                table.partitions[(round * 30 + step) % 365].push(1000);
            }
            table.maintain();
        }
        assert!(table.copied_bytes <= 100 * INTERVAL.as_secs() * BYTES_PER_SECOND);

        for _ in 0..300 {
            table.maintain();
        }
        assert_eq!(table.files(), 365);
    }

    #[test]
    fn one_deleted_row_is_enough_unless_the_partition_is_large_or_the_only_one() {
        let planned = |partitions: &[u32], bytes, max_rows| {
            let file = |id: &u32| Candidate { id: *id, bytes, rows: 1000, deleted_rows: 1 };
            let files = partitions.iter().map(|id| (id, vec![file(id)])).collect();
            let now = Instant::now();
            let mut consolidation = Consolidation::<u32>::default();
            consolidation.observe(&files, TARGET, max_rows, now);
            consolidation.plan(TARGET, QUIET_TIME, now + Duration::from_hours(1))
        };
        assert_eq!(planned(&[1, 2], 1000, u32::MAX), [1, 2]);
        assert!(planned(&[1], 1000, u32::MAX).is_empty());
        assert!(planned(&[1, 2], TARGET / 8, u32::MAX).is_empty());
        assert!(planned(&[1, 2], 1000, 1000).is_empty());
    }
}

//! Chooses the data files to rewrite.

use std::cmp::Reverse;

/// The fewest files that are merged at once. A *tier* is a group of files of similar size.
const MIN_TIER_LENGTH: usize = 4;
/// A merge's result is at least this many times its first input, which limits repeated copying.
const TIER_GROWTH: u64 = 3;
/// Smaller files count as this large, because opening them costs more than reading them.
const SMALL_FILE_BYTES: u64 = 64 << 10;
/// The limits up to which a tiny table is left alone, because a rewrite doubles a commit's requests.
const TINY_MAX_FILES: usize = 4;
const TINY_MAX_DELETED_ROWS: u64 = 32;
const BUSY_MAX_SMALL_FILES: usize = 32;
/// The work of one pass, in files of the target size. Changes wait while it runs.
pub(crate) const FILES_PER_PASS: u64 = 4;
/// The share of deleted rows at which a file is rewritten.
const BUSY_DELETED_PERCENT: u64 = 20;
const IDLE_DELETED_PERCENT: u64 = 2;
/// The share of deleted rows at which a file is rewritten even if the pass is full.
const URGENT_DELETED_PERCENT: u64 = 40;

/// Whether a table has received changes since its last maintenance.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Activity {
    Busy,
    Idle,
}

/// A data file of the current snapshot.
pub(crate) struct Candidate {
    pub(crate) id: u32,
    pub(crate) bytes: u64,
    pub(crate) rows: u64,
    pub(crate) deleted_rows: u64,
}

impl Candidate {
    fn deleted_percent(&self) -> u64 {
        self.deleted_rows * 100 / self.rows.max(1)
    }
}

/// Limits files whose rows compress to almost nothing.
///
/// A file's footer stays in memory. It describes each column of each row group, and wider rows
/// fill more row groups, so it grows with the square of the number of columns.
pub(crate) fn max_file_rows(columns: usize) -> u32 {
    const MAX_ROWS: u64 = 1 << 24;
    /// Amounts to about 80,000 column chunks of numbers.
    const FOOTER_BUDGET: u64 = 1 << 37;
    (FOOTER_BUDGET / (columns.max(1) as u64).pow(2)).clamp(1, MAX_ROWS) as u32
}

/// Returns the start of the longest suffix of `sizes` that is worth merging.
pub(crate) fn tier_start(sizes: &[u64]) -> Option<usize> {
    let mut total: u64 = sizes.iter().sum();
    let last_start = sizes.len().checked_sub(MIN_TIER_LENGTH)?;
    for (start, size) in sizes[..=last_start].iter().enumerate() {
        if size * TIER_GROWTH <= total {
            return Some(start);
        }
        total -= size;
    }
    None
}

/// Returns the ids of the files to rewrite, oldest first so that rows keep their order.
pub(crate) fn plan_compaction(
    mut files: Vec<Candidate>,
    target_bytes: u64,
    max_rows: u32,
    activity: Activity,
) -> Vec<u32> {
    // Merging files that are at the row limit would reproduce them, and never end.
    let has_room = |file: &Candidate| file.rows < u64::from(max_rows / 2);
    // In a tiny table, the footers of further files outweigh the rows.
    let is_tiny = files.iter().all(has_room)
        && files.iter().map(|file| file.bytes).sum::<u64>() < SMALL_FILE_BYTES.min(target_bytes);
    if is_tiny {
        let deleted: u64 = files.iter().map(|file| file.deleted_rows).sum();
        let is_due = files.len() > TINY_MAX_FILES || deleted > TINY_MAX_DELETED_ROWS;
        return files.iter().filter(|_| is_due).map(|file| file.id).collect();
    }

    let threshold = match activity {
        Activity::Busy => BUSY_DELETED_PERCENT,
        Activity::Idle => IDLE_DELETED_PERCENT,
    };
    files.sort_by_key(|file| Reverse(file.deleted_percent()));
    // A sparse file has so many deleted rows that it is rewritten whatever its size.
    let (sparse, mut small): (Vec<_>, Vec<_>) =
        files.into_iter().partition(|file| file.deleted_percent() >= threshold);
    small.retain(|file| file.bytes < target_bytes / 2 && has_room(file));
    // Readers gain little from merging a few medium files, so that work waits for an idle table.
    if activity == Activity::Busy && small.len() <= BUSY_MAX_SMALL_FILES {
        small.retain(|file| file.bytes < target_bytes / 16);
    }

    small.sort_by_key(|file| Reverse(file.bytes));
    let sizes: Vec<_> = small.iter().map(|file| file.bytes.max(SMALL_FILE_BYTES)).collect();
    let tier = &small[tier_start(&sizes).unwrap_or(small.len())..];

    let mut budget = target_bytes.saturating_mul(FILES_PER_PASS);
    let mut chosen = Vec::new();
    // Spend the budget on the tier's smallest files first, then on the files with the most deleted rows.
    for file in tier.iter().rev().chain(&sparse) {
        if budget > 0 || file.deleted_percent() >= URGENT_DELETED_PERCENT {
            budget = budget.saturating_sub(file.bytes);
            chosen.push(file.id);
        }
    }
    chosen.sort_unstable();
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: u64 = 128 << 20;

    #[test]
    fn tiers_keep_few_parts_and_copy_each_row_rarely() {
        let mut sizes = Vec::new();
        let mut copied = 0;
        for _ in 0..10_000 {
            sizes.push(1);
            if let Some(start) = tier_start(&sizes) {
                let merged: u64 = sizes.drain(start..).sum();
                copied += merged;
                sizes.push(merged);
            }
            assert!(sizes.len() <= 20);
        }
        assert!(copied <= 80_000, "{copied}");
    }

    #[test]
    fn a_busy_table_merges_medium_files_only_when_there_are_many() {
        let rewritten = |count, activity| {
            let file = |id| Candidate { id, bytes: TARGET / 8, rows: 100, deleted_rows: 0 };
            plan_compaction((0..count).map(file).collect(), TARGET, u32::MAX, activity).len()
        };
        assert_eq!(rewritten(32, Activity::Busy), 0);
        assert_eq!(rewritten(33, Activity::Busy), 32);
        assert_eq!(rewritten(4, Activity::Idle), 4);
    }

    #[test]
    fn small_files_at_the_row_limit_are_not_merged() {
        assert_eq!([1, 90, 1600].map(max_file_rows), [1 << 24, 1 << 24, 53_687]);
        for bytes in [1000, TARGET / 8] {
            let files = (0..8).map(|id| Candidate { id, bytes, rows: 100, deleted_rows: 0 });
            assert!(plan_compaction(files.collect(), TARGET, 100, Activity::Idle).is_empty());
        }
    }

    #[test]
    fn a_pass_is_limited_unless_the_files_are_urgent() {
        let rewritten = |deleted_rows, activity| {
            let files = (0..10).map(|id| Candidate { id, bytes: TARGET, rows: 100, deleted_rows });
            plan_compaction(files.collect(), TARGET, u32::MAX, activity).len()
        };
        assert_eq!(rewritten(1, Activity::Idle), 0);
        assert_eq!(rewritten(19, Activity::Idle), 4);
        assert_eq!(rewritten(19, Activity::Busy), 0);
        assert_eq!(rewritten(20, Activity::Busy), 4);
        assert_eq!(rewritten(40, Activity::Busy), 10);
    }
}

//! Decides which records of a trail one consumer receives.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Hides each table's records before the snapshot from which a consumer starts, and every baseline
/// but that one. The default is the filter of a consumer that did not start from snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    until: i64,
    /// The offsets of the snapshot from which each table starts.
    starts: Arc<BTreeMap<String, Range<i64>>>,
}

impl Filter {
    pub(super) fn new(until: i64, starts: BTreeMap<String, Range<i64>>) -> Self {
        Self { until, starts: Arc::new(starts) }
    }

    /// Returns the offset at which the consumer has all its snapshots. From there on, this filter
    /// acts like the default one.
    pub const fn until(&self) -> i64 {
        self.until
    }

    /// Returns true if the consumer receives the record at `offset`. `table` is its qualified table
    /// name, if that is known.
    #[inline]
    pub fn admits(&self, offset: i64, table: Option<&str>, is_baseline: bool) -> bool {
        if offset >= self.until {
            return !is_baseline;
        }

        // A baseline record of an unknown table is admitted if it lies within any table's starting snapshot.
        let Some(table) = table else {
            return !is_baseline || self.starts.values().any(|start| start.contains(&offset));
        };
        match self.starts.get(table) {
            Some(start) if is_baseline => start.contains(&offset),
            Some(start) => offset >= start.start,
            None => !is_baseline,
        }
    }
}

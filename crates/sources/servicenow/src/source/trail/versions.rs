//! Remembers the rows that were delivered before the poll of changes has reached their timestamp:
//! future rows, the newest rows of a snapshot, and rows that changed again before their fetch. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::clock::Second;
use crate::row::Row;
use crate::source::table::MOD_COUNT;

/// Maximum number of rows per table that are remembered, and that are stored for a restart. Further
/// rows are delivered again.
const MAX_REMEMBERED: usize = 200_000;
const MAX_STORED: usize = 2_000;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    second: i64,
    /// The row's `sys_mod_count`, if it has one.
    count: Option<u64>,
}

impl Version {
    /// Returns true if the counts prove that this version is older than `other`.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        self.count.is_some() && self.count < other.count
    }

    pub(super) fn of(row: &Row, time_column: &str) -> Option<Self> {
        let second = Second::parse(row.text(time_column)?)?.0;
        Some(Self { second, count: row.text(MOD_COUNT).and_then(|it| it.parse().ok()) })
    }
}

#[derive(Debug, Default)]
pub(super) struct Versions(pub(super) BTreeMap<String, Version>);

impl Versions {
    /// Remembers a delivered row, unless no poll will read a row that is as old as `passed`.
    pub(super) fn remember(&mut self, id: &str, version: Option<Version>, passed: Second) {
        self.0.remove(id);
        if let Some(version) = version.filter(|it| it.second > passed.0)
            && self.0.len() < MAX_REMEMBERED
        {
            self.0.insert(id.to_owned(), version);
        }
    }

    pub(super) fn has(&self, id: &str, version: Option<&Version>) -> bool {
        version.is_some() && self.0.get(id) == version
    }

    /// Forgets a row that the poll of changes has reached. Returns true if that version was
    /// delivered. Without a count, two versions of one second cannot be told apart.
    pub(super) fn forget(&mut self, id: &str, version: Option<&Version>) -> bool {
        self.0.remove(id).is_some_and(|known| known.count.is_some() && Some(&known) == version)
    }

    pub(super) fn forget_until(&mut self, horizon: Second) {
        self.0.retain(|_, version| version.second > horizon.0);
    }

    /// Forgets the rows that a complete scan of the time after `from` has not `found`.
    pub(super) fn forget_vanished(&mut self, from: Second, found: &BTreeSet<String>) {
        self.0.retain(|id, version| version.second <= from.0 || found.contains(id));
    }

    pub(super) fn stored(&self, now: Second) -> BTreeMap<String, Version> {
        let future = self.0.iter().filter(|(_, version)| version.second > now.0).take(MAX_STORED);
        future.map(|(id, version)| (id.clone(), version.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_skips_only_a_version_that_is_proven_to_be_delivered() {
        let version = |count| Version { second: 10, count };
        for (delivered, polled, is_skipped) in
            [(Some(1), Some(1), true), (Some(1), Some(2), false), (None, None, false)]
        {
            let mut versions = Versions::default();
            versions.remember("a", Some(version(delivered)), Second(9));
            assert_eq!(versions.forget("a", Some(&version(polled))), is_skipped);
            assert!(versions.0.is_empty());
        }
    }
}

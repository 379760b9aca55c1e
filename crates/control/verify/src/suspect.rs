//! Distinguishes replication lag from a lasting difference, by repeatedly reading a row from the
//! source and the target.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use highwater_database::Fields;

use crate::DifferenceKind;
use crate::form::digest;

/// The most versions of a source row that are remembered.
const MAX_VERSIONS: usize = 1024;

/// The rows that one database, source or target, has for one key. The default value means that
/// there is no such row.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Row {
    /// The numbers that are compared between the databases. The first is the count of rows with
    /// this key. The others are the sums of those rows' hashes, one for each column.
    aspects: Vec<u64>,
    /// The column values that identify the row in the report, if its table has no key.
    pub(crate) label: Fields,
}

impl Row {
    pub(crate) fn add(&mut self, digests: &[u64], label: &[Option<String>]) {
        self.aspects.resize(digests.len() + 1, 0);
        for (sum, digest) in self.aspects.iter_mut().zip([1].iter().chain(digests)) {
            *sum = sum.wrapping_add(*digest);
        }
        self.label = label.to_vec();
    }

    /// Returns true if this database has more rows with the key than the `other`.
    pub(crate) fn outnumbers(&self, other: &Self) -> bool {
        self.aspect(0) > other.aspect(0)
    }

    fn aspect(&self, at: usize) -> u64 {
        self.aspects.get(at).copied().unwrap_or(0)
    }
}

/// The result of reading a key again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Observation {
    /// The target row equals the current or an earlier observed version of the source row.
    Equal,
    /// The source row has changed since the last read. It should be reread soon, to improve the
    /// chance of seeing the target match one of its versions.
    Changing,
    Unchanged,
}

/// A key whose rows have differed in every read so far.
#[derive(Debug, Default)]
pub(crate) struct Suspect {
    pub(crate) rows: [Row; 2],
    /// The digests of the versions of the source row that have been observed.
    versions: HashSet<u64>,
    /// For the row count and for each column, the time since which the target's value has matched
    /// no value seen in the source. `None` if it matches.
    wrong_since: Vec<Option<Instant>>,
}

impl Suspect {
    /// Records another read of the source's and the target's rows.
    pub(crate) fn observe(&mut self, rows: [Row; 2], now: Instant) -> Observation {
        let [source, target] = &rows;
        if self.versions.len() >= MAX_VERSIONS {
            self.versions.clear();
        }

        let is_new = self.versions.insert(digest(&source.aspects));
        if self.versions.contains(&digest(&target.aspects)) {
            return Observation::Equal;
        }

        let known = self.wrong_since.len();
        self.wrong_since.resize(known.max(source.aspects.len()).max(target.aspects.len()), None);
        for (at, since) in self.wrong_since.iter_mut().enumerate() {
            if source.aspect(at) == target.aspect(at) {
                *since = None;
            } else if at >= known || target.aspect(at) != self.rows[1].aspect(at) {
                // This is the first read of the value, or the target has changed it since.
                *since = Some(now);
            }
        }
        self.rows = rows;
        if is_new { Observation::Changing } else { Observation::Unchanged }
    }

    /// Returns the kind of difference for this key, and the positions of the columns that have
    /// differed for at least the duration `window`.
    pub(crate) fn verdict(&self, window: Duration, now: Instant) -> (DifferenceKind, Vec<usize>) {
        let is_wrong =
            |at: &usize| self.wrong_since[*at].is_some_and(|since| since + window <= now);
        let wrong: Vec<usize> = (0..self.wrong_since.len()).filter(is_wrong).collect();
        let [source, target] = [0, 1].map(|side| self.rows[side].aspect(0));
        // Position 0 is the row count, and the columns follow.
        match wrong.first() {
            None => (DifferenceKind::Unsettled, Vec::new()),
            Some(0) if source > target => (DifferenceKind::Missing, Vec::new()),
            Some(0) => (DifferenceKind::Extra, Vec::new()),
            Some(_) => (DifferenceKind::Different, wrong.iter().map(|at| at - 1).collect()),
        }
    }

    /// Returns the number of rows to report for this key: the difference between the source's and
    /// the target's row counts, but at least 1.
    pub(crate) fn count(&self) -> u64 {
        self.rows[0].aspect(0).abs_diff(self.rows[1].aspect(0)).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates reading a row once per second, and returns the resulting kind of difference.
    ///
    /// `looks` has one word for each read, of the form `SOURCE/TARGET`. Each digit is one column's
    /// value.
    fn outcome(looks: &str) -> Option<(DifferenceKind, Vec<usize>)> {
        let row = |text: &str| {
            let mut row = Row::default();
            let cells = text.bytes().map(u64::from).collect::<Vec<_>>();
            (!text.is_empty()).then(|| row.add(&cells, &[]));
            row
        };
        let mut suspect = Suspect::default();
        let mut now = Instant::now();
        for (source, target) in looks.split(' ').filter_map(|look| look.split_once('/')) {
            now += Duration::from_secs(1);
            if suspect.observe([row(source), row(target)], now) == Observation::Equal {
                return None;
            }
        }
        Some(suspect.verdict(Duration::from_secs(2), now))
    }

    #[test]
    fn lag_is_no_difference() {
        for looks in ["12/11 12/11 12/12", "12/ 12/12", "/12 /", "12/ /", "12/11 13/11 14/12"] {
            assert_eq!(outcome(looks), None, "{looks}");
        }
    }

    #[test]
    fn a_value_that_stays_wrong_is_a_difference() {
        for (looks, verdict, columns) in [
            ("12/11 12/11 12/11", DifferenceKind::Different, vec![1]),
            ("12/ 13/ 14/", DifferenceKind::Missing, vec![]),
            ("/12 /12 /12", DifferenceKind::Extra, vec![]),
            // The target has stopped.
            ("12/11 13/11 14/11", DifferenceKind::Different, vec![1]),
            // One column is wrong while the other follows with a lag.
            ("12/91 14/93 16/95", DifferenceKind::Different, vec![0]),
            // The row arrives with a wrong value.
            ("12/ 12/19 12/19 12/19", DifferenceKind::Different, vec![1]),
        ] {
            assert_eq!(outcome(looks), Some((verdict, columns)), "{looks}");
        }
    }

    #[test]
    fn a_row_that_keeps_changing_is_neither_equal_nor_different() {
        for looks in ["12/11 14/13 16/15", "19/11 19/12 19/13", "12/ 12/ 12/19"] {
            assert_eq!(outcome(looks), Some((DifferenceKind::Unsettled, vec![])), "{looks}");
        }
    }
}

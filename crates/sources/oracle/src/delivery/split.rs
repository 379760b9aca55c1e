//! Splitting of large database transactions, so that Kafka transactions stay bounded.

/// The limits above which a database transaction is split across several Kafka transactions
/// (`cdc.eos.split.max.records`, `cdc.eos.split.max.bytes`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SplitLimits {
    /// Limit on the number of records that one database transaction puts into one Kafka
    /// transaction.
    pub records: u64,
    /// Limit on the bytes of keys, values and headers that one database transaction puts into one
    /// Kafka transaction.
    pub bytes: u64,
}

/// The number of records and bytes that a database transaction has put into the current Kafka
/// transaction.
#[derive(Clone, Debug)]
pub(crate) struct Split {
    limits: SplitLimits,
    records: u64,
    bytes: u64,
    cuts: u64,
    is_split: bool,
}

impl Split {
    /// Creates the counters for a transaction with `changes` changes. Whether the transaction
    /// exceeds the byte limit is known only during delivery.
    pub(crate) const fn new(limits: SplitLimits, changes: u64) -> Self {
        Self { limits, records: 0, bytes: 0, cuts: 0, is_split: changes > limits.records }
    }

    /// Returns true if the transaction is already known to span several Kafka transactions.
    pub(crate) const fn is_split(&self) -> bool {
        self.is_split
    }

    /// Returns the number of splits so far.
    pub(crate) const fn cuts(&self) -> u64 {
        self.cuts
    }

    /// Counts the records of a change, and returns true if the transaction must be split after it.
    /// It is never split after its last change.
    pub(crate) const fn should_cut_after(
        &mut self,
        records: u64,
        bytes: u64,
        is_last: bool,
    ) -> bool {
        self.records = self.records.saturating_add(records);
        self.bytes = self.bytes.saturating_add(bytes);
        let is_full = self.records >= self.limits.records || self.bytes >= self.limits.bytes;
        if !is_full || is_last {
            return false;
        }
        self.records = 0;
        self.bytes = 0;
        self.cuts += 1;
        self.is_split = true;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cuts(limits: SplitLimits, changes: &[(u64, u64)]) -> Vec<bool> {
        let count = u64::try_from(changes.len()).unwrap();
        let mut split = Split::new(limits, count);
        let last = changes.len() - 1;
        let cut = |(at, (records, bytes)): (usize, &(u64, u64))| {
            split.should_cut_after(*records, *bytes, at == last)
        };
        changes.iter().enumerate().map(cut).collect()
    }

    #[test]
    fn splits_at_a_limit_but_never_after_the_last_change() {
        let limits = SplitLimits { records: 2, bytes: 100 };
        assert_eq!(cuts(limits, &[(1, 1); 5]), [false, true, false, true, false]);
        assert_eq!(cuts(limits, &[(1, 1); 2]), [false, false]);
        assert_eq!(cuts(limits, &[(1, 100), (1, 1), (1, 99)]), [true, false, false]);
        // The records of one change stay together.
        assert_eq!(cuts(limits, &[(3, 1), (1, 1)]), [true, false]);
    }

    #[test]
    fn split_by_count_is_known_upfront_and_by_bytes_after_the_first_cut() {
        let limits = SplitLimits { records: 2, bytes: 100 };
        assert!(Split::new(limits, 3).is_split());
        let mut split = Split::new(limits, 2);
        assert!(!split.is_split());
        assert!(split.should_cut_after(1, 100, false) && split.is_split());
    }
}

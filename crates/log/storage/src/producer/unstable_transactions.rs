//! The transactions that hold back the last stable offset: those that are open, and those whose
//! marker is not yet visible. No I/O.

use std::collections::BTreeMap;

use crate::segment::end::LogPosition;

/// The oldest transaction that is open in a partition (rule L8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The producer that owns the transaction.
    pub producer_id: i64,
    /// The producer epoch under which the transaction began.
    pub producer_epoch: i16,
    /// The transaction's first offset. `read_committed` readers see nothing from this offset on.
    pub first_offset: i64,
    /// Start time in milliseconds since 1970. After a restart, it is estimated from the first
    /// batch's timestamp.
    pub since_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct UnstableTransaction {
    transaction: OpenTransaction,
    first: LogPosition,
    /// Offset of the transaction's marker. `None` while it is open.
    ended_at: Option<i64>,
}

/// The transactions that are open or whose marker is not yet visible, by first offset. They hold
/// back the last stable offset.
#[derive(Clone, Default, Debug)]
pub(crate) struct UnstableTransactions(BTreeMap<i64, UnstableTransaction>);

impl UnstableTransactions {
    /// Adds a transaction whose first batch is at `first`.
    pub(crate) fn begin(&mut self, transaction: OpenTransaction, first: LogPosition) {
        self.0.insert(
            transaction.first_offset,
            UnstableTransaction { transaction, first, ended_at: None },
        );
    }

    pub(crate) fn end(&mut self, first_offset: i64, marker: i64) {
        if let Some(entry) = self.0.get_mut(&first_offset) {
            entry.ended_at = Some(marker);
        }
    }

    /// Stops tracking the oldest transactions whose end marker is below `high_watermark`.
    /// Returns the start position of the oldest transaction that remains.
    pub(crate) fn release_visible(&mut self, high_watermark: i64) -> Option<LogPosition> {
        while let Some(first) = self.0.first_entry() {
            if first.get().ended_at.is_none_or(|marker| marker >= high_watermark) {
                return Some(first.get().first);
            }
            first.remove();
        }
        None
    }

    /// Returns the oldest transaction that has no marker yet.
    pub(crate) fn oldest_open(&self) -> Option<OpenTransaction> {
        self.0.values().find(|entry| entry.ended_at.is_none()).map(|entry| entry.transaction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(unstable: &mut UnstableTransactions, producer_id: i64, first_offset: i64) {
        let transaction =
            OpenTransaction { producer_id, producer_epoch: 0, first_offset, since_ms: 5 };
        unstable.begin(transaction, LogPosition::start(first_offset));
    }

    #[test]
    fn transaction_is_unstable_until_its_marker_is_visible() {
        let mut unstable = UnstableTransactions::default();
        begin(&mut unstable, 1, 10);
        begin(&mut unstable, 2, 12);
        assert_eq!(unstable.oldest_open().unwrap().producer_id, 1);
        unstable.end(10, 15);
        assert_eq!(
            unstable.release_visible(15),
            Some(LogPosition::start(10)),
            "its marker is not shown"
        );
        assert_eq!(unstable.oldest_open().unwrap().producer_id, 2);
        assert_eq!(unstable.release_visible(16), Some(LogPosition::start(12)));
        unstable.end(12, 16);
        assert_eq!((unstable.release_visible(17), unstable.oldest_open()), (None, None));
    }

    #[test]
    fn ended_transaction_becomes_stable_when_older_ones_end() {
        let mut unstable = UnstableTransactions::default();
        begin(&mut unstable, 1, 10);
        begin(&mut unstable, 2, 12);
        unstable.end(12, 13);
        assert_eq!(unstable.release_visible(14), Some(LogPosition::start(10)));
        unstable.end(10, 14);
        assert_eq!(unstable.release_visible(15), None);
    }
}

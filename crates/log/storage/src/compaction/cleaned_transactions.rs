//! Tracks transactions during compaction, like Kafka's `CleanedTransactionMetadata`.
//!
//! It identifies aborted batches, and commit or abort markers whose transaction has no batches
//! left. It does no I/O.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};

use highwater_protocol::records::BatchHeader;

use crate::MarkerKind;
use crate::segment::transaction_index::Entry;

/// An aborted transaction whose marker the scan has not reached yet.
#[derive(Clone, Copy, Debug)]
struct Ongoing {
    entry: Entry,
    /// True if the scan has seen a batch of this transaction.
    is_seen: bool,
}

/// Tracks committed and aborted transactions while compaction reads a partition in offset order.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactions {
    /// Aborted transactions that the scan has not reached, as (first offset, last offset, producer
    /// id, last stable offset). The lowest first offset comes first.
    ahead: BinaryHeap<Reverse<(i64, i64, i64, i64)>>,
    /// The aborted transactions that the scan is inside, by producer id.
    aborted: HashMap<i64, Ongoing>,
    /// The producers that have a non-aborted transactional batch since their last commit marker.
    committed: HashSet<i64>,
}

/// Compaction's decision about a transaction marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MarkerDecision {
    /// The commit or abort marker is retained because a batch of its transaction remains. For an
    /// abort marker, the value is its entry in the transaction index.
    Stays(Option<Entry>),
    /// No batch of the transaction remains, so its commit or abort marker may be removed once
    /// `delete.retention.ms` has passed.
    MayGo,
}

impl CleanedTransactions {
    /// Creates the state for a log with these aborted transactions.
    pub(crate) fn new(aborted: &[Entry]) -> Self {
        let key = |entry: &Entry| {
            let transaction = entry.aborted;
            Reverse((
                transaction.first_offset,
                transaction.last_offset,
                transaction.producer_id,
                entry.last_stable_offset,
            ))
        };
        Self { ahead: aborted.iter().map(key).collect(), ..Self::default() }
    }

    /// Processes a data batch. Returns true if it belongs to an aborted transaction.
    pub(super) fn on_data_batch(&mut self, header: &BatchHeader) -> bool {
        self.track_aborted_up_to(header);
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(ongoing) => {
                ongoing.is_seen = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Decides whether compaction may remove a control batch.
    ///
    /// `kind` is `None` in two cases. A marker whose record an earlier pass removed may be removed.
    /// A control batch that is not a commit or abort marker is retained.
    pub(super) fn on_control_batch(
        &mut self,
        header: &BatchHeader,
        kind: Option<MarkerKind>,
    ) -> MarkerDecision {
        self.track_aborted_up_to(header);
        match kind {
            Some(MarkerKind::Abort) => match self.aborted.remove(&header.producer_id) {
                Some(Ongoing { entry, is_seen: true }) => MarkerDecision::Stays(Some(entry)),
                _ => MarkerDecision::MayGo,
            },
            Some(MarkerKind::Commit) if self.committed.remove(&header.producer_id) => {
                MarkerDecision::Stays(None)
            }
            Some(MarkerKind::Commit) => MarkerDecision::MayGo,
            None if header.record_count == 0 => MarkerDecision::MayGo,
            None => MarkerDecision::Stays(None),
        }
    }

    /// Starts tracking the aborted transactions that have begun by the time the scan reaches this
    /// batch.
    fn track_aborted_up_to(&mut self, header: &BatchHeader) {
        while let Some(Reverse((first_offset, last_offset, producer_id, last_stable_offset))) =
            self.ahead.peek().copied().filter(|Reverse(next)| next.0 <= header.last_offset())
        {
            self.ahead.pop();
            // A scan that starts after the marker never sees it, and would treat the producer's later
            // transactions as aborted.
            if last_offset < header.base_offset {
                continue;
            }
            let aborted = crate::Aborted { producer_id, first_offset, last_offset };
            let entry = Entry { aborted, last_stable_offset };
            self.aborted.entry(producer_id).or_insert(Ongoing { entry, is_seen: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_protocol::records::{BatchBuilder, Compression};

    use super::*;
    use crate::Aborted;

    fn header(base: i64, producer_id: i64, control: bool) -> BatchHeader {
        let builder = BatchBuilder::new(Compression::None).base_offset(base);
        let builder = builder.producer(producer_id, 0, 0).transactional();
        let mut builder = if control { builder.control() } else { builder };
        builder.push(1, Some(b"key"), Some(b"value"), &[]);
        let bytes: Bytes = builder.build().unwrap();
        BatchHeader::parse(&bytes).unwrap()
    }

    fn entry(producer_id: i64, first_offset: i64, last_offset: i64) -> Entry {
        let aborted = Aborted { producer_id, first_offset, last_offset };
        Entry { aborted, last_stable_offset: last_offset + 1 }
    }

    #[test]
    fn batches_are_aborted_from_the_first_offset_to_the_marker() {
        let aborted = entry(7, 3, 6);
        let mut walk = CleanedTransactions::new(&[aborted, entry(7, 20, 21)]);
        assert!(!walk.on_data_batch(&header(1, 7, false)), "an earlier one, which was committed");
        let commit = walk.on_control_batch(&header(2, 7, true), Some(MarkerKind::Commit));
        assert_eq!(commit, MarkerDecision::Stays(None));
        assert!(walk.on_data_batch(&header(3, 7, false)));
        assert!(!walk.on_data_batch(&header(4, 8, false)), "another producer");
        let abort = walk.on_control_batch(&header(6, 7, true), Some(MarkerKind::Abort));
        assert_eq!(abort, MarkerDecision::Stays(Some(aborted)));
        assert!(!walk.on_data_batch(&header(7, 7, false)));
    }

    #[test]
    fn late_scan_ignores_transactions_that_ended_before_it() {
        let mut walk = CleanedTransactions::new(&[entry(7, 0, 1), entry(8, 2, 3), entry(8, 4, 9)]);
        assert!(!walk.on_data_batch(&header(5, 7, false)));
        assert!(walk.on_data_batch(&header(6, 8, false)), "this one began before the walk");
    }

    #[test]
    fn marker_is_removable_when_no_batch_is_left() {
        let mut walk = CleanedTransactions::new(&[entry(7, 3, 6)]);
        let abort = walk.on_control_batch(&header(6, 7, true), Some(MarkerKind::Abort));
        assert_eq!(abort, MarkerDecision::MayGo);
        let commit = walk.on_control_batch(&header(9, 7, true), Some(MarkerKind::Commit));
        assert_eq!(commit, MarkerDecision::MayGo);
        assert_eq!(walk.on_control_batch(&header(9, 7, true), None), MarkerDecision::Stays(None));
        let empty = BatchHeader { record_count: 0, ..header(9, 7, true) };
        assert_eq!(walk.on_control_batch(&empty, None), MarkerDecision::MayGo);
    }
}

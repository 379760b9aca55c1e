//! Tracks the records that a sink has accepted but its target system has not yet confirmed as
//! written. Performs no I/O.

use std::collections::{BTreeMap, VecDeque};

use highwater_connector::{SinkProgress, TopicPartition};

/// Maximum number of spans (runs of accepted records) per partition. At this limit, adjacent spans
/// are merged.
///
/// The limit bounds memory use during a large transaction, and while one record keeps failing and
/// later ones are delivered.
const MAX_SPANS: usize = 1 << 14;

/// The size of a set of records, counted in records, bytes and batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Amount {
    pub(super) records: usize,
    pub(super) bytes: usize,
    /// Number of batches whose last record is in the set.
    pub(super) batches: usize,
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.batches += other.batches;
    }
}

/// Consecutive accepted records of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) last_offset: i64,
    /// The timestamp of the first record, in Unix milliseconds.
    pub(super) timestamp: i64,
    pub(super) amount: Amount,
}

#[derive(Debug, Default)]
struct PartitionSpans {
    spans: VecDeque<Span>,
    /// The first offset that is not confirmed.
    confirmed: i64,
    /// The time since which this partition's oldest unconfirmed record has not changed, in Unix
    /// milliseconds.
    stuck_since: i64,
}

/// The records that a sink task has accepted but its target system has not yet confirmed as
/// written. Times are Unix milliseconds.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    partitions: BTreeMap<TopicPartition, PartitionSpans>,
    /// The total number of records in the spans of all partitions.
    spanned: usize,
    /// The number of records that the target has confirmed ahead of an older, unconfirmed record.
    /// The total in `spanned` still includes them.
    overtaken: usize,
}

impl Unconfirmed {
    /// Adds a record that the sink has accepted. Ignores a record that the target has already
    /// confirmed.
    pub(super) fn accept(&mut self, from: &TopicPartition, span: Span, now: i64) {
        let partition = self.partitions.entry(from.clone()).or_default();
        if span.last_offset < partition.confirmed {
            return;
        }
        if partition.spans.is_empty() {
            partition.stuck_since = now;
        }
        if partition.spans.len() == MAX_SPANS {
            let pairs = partition.spans.make_contiguous().chunks(2);
            partition.spans = pairs.filter_map(|it| it.iter().copied().reduce(merge)).collect();
        }
        self.spanned += span.amount.records;
        partition.spans.push_back(span);
    }

    /// Removes the records that `progress` reports as confirmed by the target system, and returns
    /// their count and size.
    pub(super) fn confirm(&mut self, progress: &SinkProgress, now: i64) -> Amount {
        let before = self.len();
        let mut amount = Amount::default();
        for (name, offset) in &progress.confirmed {
            let partition = self.partitions.entry(name.clone()).or_default();
            if *offset > partition.confirmed {
                (partition.confirmed, partition.stuck_since) = (*offset, now);
            }
            while let Some(span) = partition.spans.pop_front_if(|it| it.last_offset < *offset) {
                amount += span.amount;
            }
        }
        self.spanned -= amount.records;
        let left = progress.unconfirmed.unwrap_or(self.spanned).min(self.spanned).min(before);
        self.overtaken = self.spanned - left;
        Amount { records: before - left, ..amount }
    }

    /// Forgets the records from `offset` on, because the partition is read again from there.
    pub(super) fn rewind(&mut self, name: &TopicPartition, offset: i64) {
        let Some(partition) = self.partitions.get_mut(name) else { return };
        partition.confirmed = partition.confirmed.min(offset);
        while let Some(span) = partition.spans.pop_back_if(|it| it.last_offset >= offset) {
            self.spanned -= span.amount.records;
        }
        self.overtaken = self.overtaken.min(self.spanned);
    }

    /// Forgets partitions that are no longer assigned.
    pub(super) fn close(&mut self, names: &[TopicPartition]) {
        for name in names {
            self.rewind(name, i64::MIN);
            self.partitions.remove(name);
        }
    }

    /// Returns the number of unconfirmed records.
    pub(super) const fn len(&self) -> usize {
        self.spanned - self.overtaken
    }

    /// Returns the timestamp of the oldest unconfirmed record.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.partitions.values().filter_map(|it| Some(it.spans.front()?.timestamp)).min()
    }

    /// Returns the time at which the longest current wait began. A partition waits for as long as
    /// its oldest unconfirmed record does not change.
    pub(super) fn stuck_since(&self) -> Option<i64> {
        self.partitions.values().filter(|it| !it.spans.is_empty()).map(|it| it.stuck_since).min()
    }
}

fn merge(mut first: Span, second: Span) -> Span {
    first.amount += second.amount;
    Span { last_offset: second.last_offset, ..first }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orders() -> TopicPartition {
        TopicPartition::new("orders", 0)
    }

    /// Accepts records whose timestamps are their offsets.
    fn accept(records: &mut Unconfirmed, offsets: impl IntoIterator<Item = i64>) {
        for offset in offsets {
            let amount = Amount { records: 1, bytes: 10, batches: 0 };
            records.accept(&orders(), Span { last_offset: offset, timestamp: offset, amount }, 0);
        }
    }

    fn progress(offset: i64, unconfirmed: Option<usize>) -> SinkProgress {
        let confirmed = [(orders(), offset)].into();
        SinkProgress { confirmed, unconfirmed, ..SinkProgress::default() }
    }

    #[test]
    fn offsets_without_a_record_are_not_lag() {
        let mut records = Unconfirmed::default();
        accept(&mut records, [1, 5, 9]);
        assert_eq!(records.confirm(&progress(0, None), 1), Amount::default());
        assert_eq!((records.len(), records.oldest()), (3, Some(1)));
        assert_eq!(records.confirm(&progress(9, None), 2).bytes, 20);
        assert_eq!((records.len(), records.oldest(), records.stuck_since()), (1, Some(9), Some(2)));
        assert_eq!(records.confirm(&progress(10, None), 3).records, 1);
        assert_eq!((records.len(), records.oldest(), records.stuck_since()), (0, None, None));
    }

    #[test]
    fn records_that_overtake_a_failing_one_count_once_in_bounded_memory() {
        let mut records = Unconfirmed::default();
        accept(&mut records, 0..100_000);
        assert!(records.partitions[&orders()].spans.len() <= MAX_SPANS);
        assert_eq!(records.confirm(&progress(0, Some(1)), 7).records, 99_999);
        assert_eq!((records.len(), records.oldest(), records.stuck_since()), (1, Some(0), Some(0)));
        let rest = records.confirm(&progress(100_000, Some(0)), 8);
        assert_eq!((rest.records, rest.bytes, records.len()), (1, 1_000_000, 0));
    }

    #[test]
    fn reading_an_applied_record_again_is_not_progress() {
        let mut records = Unconfirmed::default();
        records.confirm(&progress(5, None), 0);
        accept(&mut records, [4, 5]);
        assert_eq!((records.confirm(&progress(5, None), 1).records, records.len()), (0, 1));
    }

    #[test]
    fn records_that_are_read_again_are_neither_confirmed_nor_counted_twice() {
        let mut records = Unconfirmed::default();
        accept(&mut records, 0..4);
        records.rewind(&orders(), 2);
        accept(&mut records, 2..4);
        assert_eq!(records.len(), 4);
        records.close(&[orders()]);
        assert_eq!((records.confirm(&progress(4, None), 1).records, records.len()), (0, 0));
    }
}

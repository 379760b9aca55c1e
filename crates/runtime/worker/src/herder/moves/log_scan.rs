//! Reads topic partitions within a time limit, to count the records that an offset move repeats or
//! skips.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;
use std::ops::Range;
use std::time::Duration;

use highwater_connector::{
    DeliveredRecord, Generation, HW_HEADER, Hw, RecordCount, Redelivery, RedeliveryFilter,
    TopicPartition,
};
use highwater_kafka_client::{KafkaError, OffsetSpec, ReadRecord, Reader};
use tokio::time::Instant;

/// Time limit for counting the records that an offset move repeats or skips, for each source
/// partition or sink. The limit is short because counting blocks other changes and the health
/// check.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Number of offsets that a backward scan reads at a time. Only the records' identities are kept in
/// memory.
const WINDOW: i64 = 8192;
const FETCH_BYTES: u32 = 1 << 20;
/// Maximum number of record ranges that a scan remembers to detect duplicates in one ordered stream
/// of a source. Each earlier restart or offset move can add one range.
const MAX_RUNS: usize = 1000;
/// Maximum number of source transactions whose record counts a scan remembers. That many take about
/// 13 MiB.
const MAX_TRANSACTIONS: usize = 400_000;

/// A log reader that counts the records affected by an offset move, and stops at a deadline.
pub(super) struct LogScan<'a> {
    reader: &'a Reader,
    deadline: Instant,
}

fn out_of_time(records: u64) -> RecordCount {
    RecordCount::AtLeast(records, format!("Counting stopped after {} s.", TIME_LIMIT.as_secs()))
}

impl<'a> LogScan<'a> {
    pub(super) fn new(reader: &'a Reader) -> Self {
        Self { reader, deadline: Instant::now() + TIME_LIMIT }
    }

    pub(super) async fn offset(
        &self,
        at: &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<Option<i64>, KafkaError> {
        Ok(self.reader.list_offset(&at.topic, at.partition, spec).await?.map(|it| it.offset))
    }

    /// Returns the offsets that a partition holds.
    pub(super) async fn extent(&self, at: &TopicPartition) -> Result<Range<i64>, KafkaError> {
        let start = self.offset(at, OffsetSpec::Earliest).await?.unwrap_or(0);
        Ok(start..self.offset(at, OffsetSpec::Latest).await?.unwrap_or(start))
    }

    /// Passes the committed records of a range to `take`. Returns false if the time ran out.
    async fn read(
        &self,
        at: &TopicPartition,
        range: Range<i64>,
        take: &mut (dyn FnMut(&ReadRecord) + Send),
    ) -> Result<bool, KafkaError> {
        let mut next = range.start;
        while next < range.end {
            let fetch = self.reader.fetch(&at.topic, at.partition, next, FETCH_BYTES);
            let Ok(fetched) = tokio::time::timeout_at(self.deadline, fetch).await else {
                return Ok(false);
            };
            let fetched = fetched?;
            fetched.records.iter().filter(|it| it.offset < range.end).for_each(&mut *take);
            next = fetched.next_offset.max(next);
            if next < range.end && Instant::now() >= self.deadline {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Counts the committed records in a range of offsets by reading them. The length of the range
    /// would also count transaction markers and records that compaction removed.
    pub(super) async fn records(
        &self,
        at: &TopicPartition,
        range: Range<i64>,
    ) -> Result<RecordCount, KafkaError> {
        let mut records = 0;
        let is_whole = self.read(at, range, &mut |_| records += 1).await?;
        Ok(if is_whole { RecordCount::Exact(records) } else { out_of_time(records) })
    }

    /// Counts the distinct records of a partition that a source would deliver again after an offset
    /// move. Scans from the newest record back to offset `floor`.
    pub(super) async fn repeats(
        &self,
        (at, floor): (&TopicPartition, i64),
        filter: &RedeliveryFilter,
        tally: &mut Tally,
    ) -> Result<RecordCount, KafkaError> {
        let Range { start, mut end } = self.extent(at).await?;
        while end > start.max(floor) {
            let from = start.max(floor).max(end - WINDOW);
            let mut window = Vec::new();
            let mut take = |record: &ReadRecord| {
                let Some(hw) = record.header(HW_HEADER).and_then(|it| Hw::decode(it).ok()) else {
                    return;
                };
                let headers = &record.headers[..];
                let value = record.value.as_deref();
                let redelivery = filter(DeliveredRecord { hw: &hw, headers, value });
                window.push((hw, redelivery, record.timestamp));
            };
            if !self.read(at, from..end, &mut take).await? {
                return Ok(out_of_time(tally.again));
            }
            if let Some(count) = tally.add_window(window) {
                return Ok(count);
            }
            end = from;
        }

        Ok(if start <= floor || tally.boundary.is_some() {
            tally.result()
        } else {
            let why = format!("Retention has deleted earlier records of topic {}.", at.topic);
            RecordCount::AtLeast(tally.again, why)
        })
    }
}

/// A record's position, index and part.
type RecordIdentity = (String, u64, u32);

/// A range of consecutive records from one ordered stream of a source. The fields are the records'
/// generation id, the first record's identity and the last record's identity.
type RecordRun = (Generation, RecordIdentity, RecordIdentity);

/// The number of records that a log scan has found for one source transaction.
///
/// After an offset move into the middle of a transaction, the source delivers only the later
/// changes again, and numbers them from 0. Record numbers therefore differ between generations, so
/// the scan compares record counts instead.
struct TransactionCount {
    counted: u32,
    /// The generation that is being scanned, and the number of this transaction's records found in
    /// that generation so far.
    current: (Generation, u32),
}

/// A counter of the distinct records that an offset move would deliver again. It receives the log's
/// records newest first.
///
/// The log can contain duplicates from earlier restarts and offset moves. Duplicates always form
/// contiguous ranges, so the counter stores ranges instead of individual records to detect them.
#[derive(Default)]
pub(super) struct Tally {
    /// The time of the oldest offset rewind from which the connector has not yet caught up, in Unix
    /// milliseconds. Records that still await redelivery were written before this time.
    rewound_at_ms: Option<i64>,
    runs: BTreeMap<Option<String>, Vec<RecordRun>>,
    /// The record counts of each source transaction, by the hash of its position.
    transactions: HashMap<u64, TransactionCount>,
    /// Whether the count may be inexact, because the scan reached [`MAX_TRANSACTIONS`] and could
    /// not check a possible duplicate.
    is_uncertain: bool,
    /// The generation id of the log records at the position to which the offset is being moved.
    boundary: Option<Generation>,
    again: u64,
    /// Number of records for which the source cannot tell whether they would be delivered again.
    undecided: u64,
    /// The number of records in a source transaction that precede the new offset, when the offset
    /// is moved into the middle of that transaction. These records are not delivered again.
    pub(super) truncated: u64,
}

impl Tally {
    pub(super) fn new(rewound_at_ms: Option<i64>) -> Self {
        Self { rewound_at_ms, ..Self::default() }
    }

    /// Adds a batch of records to the count. Batches arrive newest first, but the records within a
    /// batch are in log order. Returns the final count once older records cannot change it.
    fn add_window(&mut self, window: Vec<(Hw, Redelivery, i64)>) -> Option<RecordCount> {
        let counted = self.again;
        for (hw, redelivery, written_ms) in window.into_iter().rev() {
            if self.boundary.is_some_and(|generation| generation != hw.generation) {
                return Some(self.result());
            }

            match redelivery {
                // A record before the target marks the boundary, unless it was written after a rewind.
                Redelivery::Before if self.rewound_at_ms.is_none_or(|at| written_ms < at) => {
                    self.boundary = Some(hw.generation);
                }
                Redelivery::Again | Redelivery::Truncated => {
                    let is_added = self.add(hw, redelivery);
                    if !is_added {
                        let why = format!("Counting stopped after {MAX_RUNS} restarts.");
                        return Some(RecordCount::AtLeast(self.again, why));
                    }
                }
                Redelivery::Unknown => self.undecided += 1,
                _ => {}
            }
        }

        // Lanes interleave, so the scan ends only after a whole window without a repeat.
        let may_end = self.boundary.is_some() || self.undecided > 0;
        (may_end && self.again == counted).then(|| self.result())
    }

    fn result(&self) -> RecordCount {
        let why = match (self.undecided, self.is_uncertain) {
            (0, false) => return RecordCount::Exact(self.again),
            (0, true) => {
                format!("Earlier repeats are compared for at most {MAX_TRANSACTIONS} transactions.")
            }
            (records, _) => format!(
                "For {records} more, the log does not show whether they follow the position."
            ),
        };
        if self.again == 0 {
            RecordCount::Unknown(
                "The log does not show which records follow the position.".to_owned(),
            )
        } else {
            RecordCount::AtLeast(self.again, why)
        }
    }

    /// Counts a record unless it duplicates one that was already counted. Returns false once more
    /// than `MAX_RUNS` ranges are tracked.
    fn add(&mut self, hw: Hw, redelivery: Redelivery) -> bool {
        let generation = hw.generation;
        let key = self.transactions.hasher().hash_one(&hw.position);
        let runs = self.runs.entry(hw.lane).or_default();
        let id = (hw.position, hw.index, hw.part);
        let covering = || runs.iter().filter(|(_, low, high)| *low <= id && id <= *high);
        let is_seen = covering().next().is_some();
        let is_seen_in_generation = covering().any(|it| it.0 == generation);
        match runs.last_mut() {
            // The scan runs backwards, so a range grows at its low end.
            Some((own, low, _)) if *own == generation && id < *low => *low = id,
            _ => runs.push((generation, id.clone(), id)),
        }

        let has_room = runs.len() <= MAX_RUNS;
        if redelivery == Redelivery::Truncated {
            self.truncated += u64::from(!is_seen);
        } else if !is_seen_in_generation {
            let is_new = self.exceeds_later_generations(key, generation, is_seen);
            self.again += u64::from(is_new);
        }
        has_room
    }

    /// Counts a record of the transaction `key`. Returns true if it is new: no range covers it, or its
    /// generation has more records of this transaction than have been counted.
    fn exceeds_later_generations(
        &mut self,
        key: u64,
        generation: Generation,
        is_seen: bool,
    ) -> bool {
        if self.transactions.len() >= MAX_TRANSACTIONS && !self.transactions.contains_key(&key) {
            self.is_uncertain |= is_seen;
            return !is_seen;
        }
        let new = TransactionCount { counted: 0, current: (generation, 0) };
        let TransactionCount { counted, current } = self.transactions.entry(key).or_insert(new);
        *current =
            (generation, if current.0 == generation { current.1.saturating_add(1) } else { 1 });
        let is_new = !is_seen || current.1 > *counted;
        *counted = counted.saturating_add(is_new.into());
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of distinct records that are delivered again if the offset moves back to
    /// position `first`.
    ///
    /// Each entry of `log` is a generation id and the source positions written under it. The
    /// entry's index is the timestamp of its records.
    fn again(log: &[(u64, Range<u32>)], first: u32, rewound_at_ms: Option<i64>) -> u64 {
        let records = log.iter().zip(0..).flat_map(|((generation, positions), time)| {
            positions.clone().map(move |position| {
                let header = format!(
                    r#"{{"v":1,"g":"{generation}","lane":"a","pos":"{position:04}","i":0}}"#
                );
                let redelivery =
                    if position < first { Redelivery::Before } else { Redelivery::Again };
                (Hw::decode(header.as_bytes()).unwrap(), redelivery, time)
            })
        });
        let mut tally = Tally::new(rewound_at_ms);
        tally.add_window(records.collect());
        tally.again
    }

    #[test]
    fn earlier_repeats_are_counted_once() {
        assert_eq!(again(&[(1, 0..60), (1, 55..100), (2, 50..100)], 20, None), 80);
    }

    #[test]
    fn a_transaction_that_was_repeated_in_part_is_counted_whole() {
        let log = [(1, 'a', 0..10), (1, 'b', 0..1), (2, 'a', 0..6), (2, 'b', 0..1)];
        let records = log.into_iter().flat_map(|(generation, position, indexes)| {
            indexes.map(move |index| {
                let header =
                    format!(r#"{{"v":1,"g":"{generation}","pos":"{position}","i":{index}}}"#);
                (Hw::decode(header.as_bytes()).unwrap(), Redelivery::Again, 0)
            })
        });
        let mut tally = Tally::new(None);
        tally.add_window(records.collect());
        assert_eq!(tally.again, 11);
    }

    #[test]
    fn skipped_ranges_are_not_counted() {
        assert_eq!(again(&[(1, 0..30), (2, 70..100)], 20, None), 40);
    }

    #[test]
    fn an_unfinished_rewind_does_not_hide_later_records() {
        let log = [(1, 0..100), (2, 10..30)];
        assert_eq!((again(&log, 20, Some(1)), again(&log, 20, None)), (80, 10));
    }
}

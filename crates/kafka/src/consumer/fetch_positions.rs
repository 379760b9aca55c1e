//! Positions and buffered records of a consumer's assigned partitions. Decides, without I/O, what
//! to fetch and what to return next.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use highwater_protocol::TopicPartition;
use tokio::sync::watch;

use crate::reader::{Fetched, ReadRecord, Watermarks};

/// A consumer's position and buffer for one partition.
#[derive(Debug)]
struct FetchPosition {
    /// The next offset to fetch.
    next_fetch: i64,
    /// Records that were fetched but not yet returned by a poll.
    waiting: VecDeque<ReadRecord>,
    edges: watch::Receiver<Watermarks>,
    /// True if a fetch must still confirm that the offset `next_fetch` exists in the partition.
    ///
    /// It is set after a seek and after each watermark change. Otherwise a truncated log could grow
    /// past that offset again without the consumer noticing the truncation.
    unproven: bool,
    /// Whether the partition was deleted.
    gone: bool,
}

impl FetchPosition {
    /// Returns the offset of the next record that a poll returns.
    fn position(&self) -> i64 {
        self.waiting.front().map_or(self.next_fetch, |record| record.offset)
    }

    fn has_more(&self) -> bool {
        let beyond = self.edges.borrow().last_stable > self.next_fetch;
        !self.gone && self.waiting.is_empty() && (self.unproven || beyond)
    }
}

/// The fetch state of all assigned partitions.
#[derive(Debug, Default)]
pub(super) struct FetchPositions {
    held: BTreeMap<TopicPartition, FetchPosition>,
    /// The partition that was fetched most recently. The next fetch prefers the other partitions,
    /// so that a busy partition cannot starve them.
    last: Option<TopicPartition>,
    records: usize,
    bytes: usize,
}

impl FetchPositions {
    pub(super) fn insert(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        edges: watch::Receiver<Watermarks>,
    ) {
        let waiting = VecDeque::new();
        let unproven = true;
        let gone = false;
        let place = FetchPosition { next_fetch: offset, waiting, edges, unproven, gone };
        self.held.insert(partition, place);
    }

    /// Drops all partitions and their buffered records.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.held.keys()
    }

    pub(super) fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.held.get(partition).map(FetchPosition::position)
    }

    /// Returns the consumer's lag: the distance from its position to the last stable offset, summed
    /// over all partitions.
    pub(super) fn lag(&self) -> i64 {
        let behind = |place: &FetchPosition| place.edges.borrow().last_stable - place.position();
        self.held.values().filter(|place| !place.gone).map(|place| behind(place).max(0)).sum()
    }

    /// Moves a partition to `offset` and drops its buffer. Returns false if the partition is not
    /// assigned.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        let Some(place) = self.held.get_mut(partition) else { return false };
        self.records -= place.waiting.len();
        self.bytes -= place.waiting.iter().map(size).sum::<usize>();
        place.waiting.clear();
        (place.next_fetch, place.unproven) = (offset, true);
        true
    }

    /// Returns the next partition and offset to fetch. Returns `None` once the buffer reaches
    /// `records` or `bytes`.
    pub(super) fn to_fetch(&self, records: usize, bytes: usize) -> Option<(TopicPartition, i64)> {
        if self.records >= records || self.bytes >= bytes {
            return None;
        }
        let behind = match &self.last {
            Some(last) => self.held.range((Excluded(last.clone()), Unbounded)),
            None => self.held.range::<TopicPartition, _>(..),
        };
        let mut turn = behind.chain(self.held.iter());
        let (partition, place) = turn.find(|(_, place)| place.has_more())?;
        Some((partition.clone(), place.next_fetch))
    }

    /// Buffers the result of a fetch.
    pub(super) fn fetched(&mut self, partition: &TopicPartition, fetched: Fetched) {
        let Some(place) = self.held.get_mut(partition) else { return };
        self.records += fetched.records.len();
        self.bytes += fetched.records.iter().map(size).sum::<usize>();
        if place.waiting.is_empty() {
            // The queue takes over the vector's memory, so no record is moved.
            place.waiting = fetched.records.into();
        } else {
            place.waiting.extend(fetched.records);
        }
        (place.next_fetch, place.unproven) = (fetched.next_offset, false);
        self.last = Some(partition.clone());
    }

    /// Stops fetching a deleted partition.
    pub(super) fn drop_out(&mut self, partition: &TopicPartition) {
        if let Some(place) = self.held.get_mut(partition) {
            place.gone = true;
        }
    }

    /// Removes and returns buffered records, up to a count of `records` and a size of about
    /// `bytes`. Returns at least one record if any is buffered.
    pub(super) fn give(
        &mut self,
        records: usize,
        bytes: usize,
    ) -> Vec<(TopicPartition, ReadRecord)> {
        let mut given = Vec::with_capacity(records.min(self.records));
        let mut left = bytes;
        for (partition, place) in &mut self.held {
            while let Some(next) = place.waiting.front().map(size) {
                if !given.is_empty() && (given.len() >= records || next > left) {
                    return given;
                }
                left = left.saturating_sub(next);
                (self.records, self.bytes) = (self.records - 1, self.bytes - next);
                given.extend(place.waiting.pop_front().map(|record| (partition.clone(), record)));
            }
        }
        given
    }

    /// Waits until the watermarks of a partition change. Never completes if no partition is
    /// assigned.
    pub(super) async fn changed(&mut self) {
        let open = self.held.values_mut().filter(|place| !place.gone);
        let changes = open.map(|place| {
            Box::pin(async {
                match place.edges.changed().await {
                    Ok(()) => place.unproven = true,
                    Err(_) => place.gone = true,
                }
            })
        });
        let changes: Vec<_> = changes.collect();
        if changes.is_empty() {
            std::future::pending::<()>().await;
        }
        futures_util::future::select_all(changes).await;
    }
}

/// Returns the approximate size of a record in bytes.
fn size(record: &ReadRecord) -> usize {
    const OVERHEAD: usize = 64;
    let [key, value] =
        [&record.key, &record.value].map(|part| part.as_ref().map_or(0, bytes::Bytes::len));
    let headers = record.headers.iter().map(|(name, value)| name.len() + value.len());
    OVERHEAD + key + value + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: i64) -> ReadRecord {
        let key = None;
        let value = Some(vec![0; 36].into());
        let headers = Vec::new();
        ReadRecord { offset, timestamp: 0, leader_epoch: 0, key, value, headers }
    }

    fn fetched(offsets: std::ops::Range<i64>, next_offset: i64) -> Fetched {
        let records = offsets.map(record).collect();
        Fetched { records, next_offset, watermarks: Watermarks::default() }
    }

    /// Creates `count` partitions of topic `t`, each with end offset 100.
    fn places(count: i32) -> (FetchPositions, Vec<watch::Sender<Watermarks>>) {
        let mut places = FetchPositions::default();
        let senders = (0..count).map(|partition| {
            let edges = Watermarks { log_start: 0, high_watermark: 100, last_stable: 100 };
            let (sender, receiver) = watch::channel(edges);
            places.insert(TopicPartition::new("t", partition), 0, receiver);
            sender
        });
        let senders = senders.collect();
        (places, senders)
    }

    #[test]
    fn partitions_are_fetched_round_robin_until_the_buffer_is_full() {
        let (mut places, _senders) = places(3);
        let mut turns = Vec::new();
        while let Some((partition, offset)) = places.to_fetch(25, usize::MAX) {
            turns.push((partition.partition, offset));
            places.fetched(&partition, fetched(offset..offset + 10, offset + 10));
        }
        assert_eq!(turns, [(0, 0), (1, 0), (2, 0)]);
        assert_eq!(places.give(100, usize::MAX).len(), 30);
        assert_eq!(places.to_fetch(25, usize::MAX), Some((TopicPartition::new("t", 0), 10)));
    }

    #[test]
    fn batches_respect_count_and_byte_limits_but_hold_at_least_one_record() {
        let (mut places, _senders) = places(1);
        places.fetched(&TopicPartition::new("t", 0), fetched(0..10, 10));
        assert_eq!(places.give(3, usize::MAX).len(), 3);
        assert_eq!(places.give(100, 200).len(), 2, "each takes 100");
        assert_eq!(places.give(0, 0).len(), 1);
        assert_eq!(places.give(100, usize::MAX).len(), 4);
        assert!(places.give(100, usize::MAX).is_empty());
        assert_eq!((places.records, places.bytes), (0, 0));
    }

    #[test]
    fn position_skips_trailing_gap_once_the_buffer_is_drained() {
        let (mut places, _senders) = places(1);
        let partition = TopicPartition::new("t", 0);
        places.fetched(&partition, fetched(0..5, 7));
        assert_eq!(places.position(&partition), Some(0));
        places.give(4, usize::MAX);
        assert_eq!(places.position(&partition), Some(4));
        places.give(4, usize::MAX);
        assert_eq!(places.position(&partition), Some(7));
    }

    #[test]
    fn seek_drops_only_that_partitions_buffer() {
        let (mut places, _senders) = places(2);
        let [one, other] = [0, 1].map(|partition| TopicPartition::new("t", partition));
        places.fetched(&one, fetched(0..5, 5));
        places.fetched(&other, fetched(0..5, 5));
        assert!(places.seek(&one, 2));
        assert!(!places.seek(&TopicPartition::new("t", 9), 2));
        assert_eq!(places.to_fetch(100, usize::MAX), Some((one, 2)));
        let given = places.give(100, usize::MAX);
        assert!(given.iter().all(|(partition, _)| *partition == other) && given.len() == 5);
    }

    #[tokio::test]
    async fn offset_past_log_end_is_fetched_once_per_watermark_change() {
        let (mut places, senders) = places(1);
        let partition = TopicPartition::new("t", 0);
        places.seek(&partition, 500);
        assert_eq!(places.to_fetch(1, 1), Some((partition.clone(), 500)));
        places.fetched(&partition, fetched(0..0, 500));
        assert_eq!(places.to_fetch(1, 1), None);
        senders[0].send_modify(|edges| edges.last_stable = 90);
        places.changed().await;
        assert_eq!(places.to_fetch(1, 1), Some((partition, 500)));
    }

    #[tokio::test]
    async fn deleted_partition_is_no_longer_watched() {
        let (mut places, senders) = places(1);
        drop(senders);
        places.changed().await;
        let waits = tokio::time::timeout(std::time::Duration::from_millis(50), places.changed());
        assert!(waits.await.is_err());
        assert_eq!(places.to_fetch(1, 1), None);
    }
}

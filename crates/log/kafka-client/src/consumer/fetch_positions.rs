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
    buffered: VecDeque<ReadRecord>,
    watermark_watch: watch::Receiver<Watermarks>,
    /// True if a fetch must still confirm that the offset `next_fetch` exists in the partition.
    ///
    /// It is set after a seek and after each watermark change. Otherwise a truncated log could grow
    /// past that offset again without the consumer noticing the truncation.
    is_unconfirmed: bool,
    /// Whether the partition was deleted.
    is_deleted: bool,
}

impl FetchPosition {
    /// Returns the offset of the next record that a poll returns.
    fn position(&self) -> i64 {
        self.buffered.front().map_or(self.next_fetch, |record| record.offset)
    }

    fn has_more(&self) -> bool {
        let has_new_records = self.watermark_watch.borrow().last_stable > self.next_fetch;
        !self.is_deleted && self.buffered.is_empty() && (self.is_unconfirmed || has_new_records)
    }
}

/// The fetch state of all assigned partitions.
#[derive(Debug, Default)]
pub(super) struct FetchPositions {
    assigned: BTreeMap<TopicPartition, FetchPosition>,
    /// The partition that was fetched most recently. The next fetch prefers the other partitions,
    /// so that a busy partition cannot starve them.
    last: Option<TopicPartition>,
    /// The number of buffered records in all partitions.
    records: usize,
    /// Their approximate size.
    bytes: usize,
}

impl FetchPositions {
    pub(super) fn insert(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        watermark_watch: watch::Receiver<Watermarks>,
    ) {
        let buffered = VecDeque::new();
        let is_unconfirmed = true;
        let is_deleted = false;
        let state = FetchPosition {
            next_fetch: offset,
            buffered,
            watermark_watch,
            is_unconfirmed,
            is_deleted,
        };
        self.assigned.insert(partition, state);
    }

    /// Drops all partitions and their buffered records.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.assigned.keys()
    }

    pub(super) fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.assigned.get(partition).map(FetchPosition::position)
    }

    /// Returns the consumer's lag: the distance from its position to the last stable offset, summed
    /// over all partitions.
    pub(super) fn lag(&self) -> i64 {
        let lag_of =
            |state: &FetchPosition| state.watermark_watch.borrow().last_stable - state.position();
        self.assigned
            .values()
            .filter(|state| !state.is_deleted)
            .map(|state| lag_of(state).max(0))
            .sum()
    }

    /// Moves a partition to `offset` and drops its buffer. Returns false if the partition is not
    /// assigned.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        let Some(state) = self.assigned.get_mut(partition) else { return false };
        self.records -= state.buffered.len();
        self.bytes -= state.buffered.iter().map(size).sum::<usize>();
        state.buffered.clear();
        (state.next_fetch, state.is_unconfirmed) = (offset, true);
        true
    }

    /// Returns the next partition and offset to fetch. Returns `None` once the buffer reaches
    /// `records` or `bytes`.
    pub(super) fn to_fetch(&self, records: usize, bytes: usize) -> Option<(TopicPartition, i64)> {
        if self.records >= records || self.bytes >= bytes {
            return None;
        }
        // Round robin: start after the last fetched partition, and wrap around.
        let after_last = match &self.last {
            Some(last) => self.assigned.range((Excluded(last.clone()), Unbounded)),
            None => self.assigned.range::<TopicPartition, _>(..),
        };
        let mut candidates = after_last.chain(self.assigned.iter());
        let (partition, state) = candidates.find(|(_, state)| state.has_more())?;
        Some((partition.clone(), state.next_fetch))
    }

    /// Buffers the result of a fetch.
    pub(super) fn fetched(&mut self, partition: &TopicPartition, fetched: Fetched) {
        let Some(state) = self.assigned.get_mut(partition) else { return };
        self.records += fetched.records.len();
        self.bytes += fetched.records.iter().map(size).sum::<usize>();
        if state.buffered.is_empty() {
            // The queue takes over the vector's memory, so no record is moved.
            state.buffered = fetched.records.into();
        } else {
            state.buffered.extend(fetched.records);
        }
        (state.next_fetch, state.is_unconfirmed) = (fetched.next_offset, false);
        self.last = Some(partition.clone());
    }

    /// Stops fetching a deleted partition.
    pub(super) fn mark_deleted(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.assigned.get_mut(partition) {
            state.is_deleted = true;
        }
    }

    /// Removes and returns buffered records, up to a count of `records` and a size of about
    /// `bytes`. Returns at least one record if any is buffered.
    pub(super) fn take_records(
        &mut self,
        records: usize,
        bytes: usize,
    ) -> Vec<(TopicPartition, ReadRecord)> {
        let mut batch = Vec::with_capacity(records.min(self.records));
        let mut left = bytes;
        for (partition, state) in &mut self.assigned {
            while let Some(record_size) = state.buffered.front().map(size) {
                if !batch.is_empty() && (batch.len() >= records || record_size > left) {
                    return batch;
                }
                left = left.saturating_sub(record_size);
                (self.records, self.bytes) = (self.records - 1, self.bytes - record_size);
                batch.extend(state.buffered.pop_front().map(|record| (partition.clone(), record)));
            }
        }
        batch
    }

    /// Waits until the watermarks of a partition change. Never completes if no partition is
    /// assigned.
    pub(super) async fn changed(&mut self) {
        let open = self.assigned.values_mut().filter(|state| !state.is_deleted);
        let changes = open.map(|state| {
            Box::pin(async {
                match state.watermark_watch.changed().await {
                    Ok(()) => state.is_unconfirmed = true,
                    Err(_) => state.is_deleted = true,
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
            let watermarks = Watermarks { log_start: 0, high_watermark: 100, last_stable: 100 };
            let (sender, receiver) = watch::channel(watermarks);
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
        assert_eq!(places.take_records(100, usize::MAX).len(), 30);
        assert_eq!(places.to_fetch(25, usize::MAX), Some((TopicPartition::new("t", 0), 10)));
    }

    #[test]
    fn batches_respect_count_and_byte_limits_but_hold_at_least_one_record() {
        let (mut places, _senders) = places(1);
        places.fetched(&TopicPartition::new("t", 0), fetched(0..10, 10));
        assert_eq!(places.take_records(3, usize::MAX).len(), 3);
        assert_eq!(places.take_records(100, 200).len(), 2, "each takes 100");
        assert_eq!(places.take_records(0, 0).len(), 1);
        assert_eq!(places.take_records(100, usize::MAX).len(), 4);
        assert!(places.take_records(100, usize::MAX).is_empty());
        assert_eq!((places.records, places.bytes), (0, 0));
    }

    #[test]
    fn position_skips_trailing_gap_once_the_buffer_is_drained() {
        let (mut places, _senders) = places(1);
        let partition = TopicPartition::new("t", 0);
        places.fetched(&partition, fetched(0..5, 7));
        assert_eq!(places.position(&partition), Some(0));
        places.take_records(4, usize::MAX);
        assert_eq!(places.position(&partition), Some(4));
        places.take_records(4, usize::MAX);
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
        let given = places.take_records(100, usize::MAX);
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
        senders[0].send_modify(|watermarks| watermarks.last_stable = 90);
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

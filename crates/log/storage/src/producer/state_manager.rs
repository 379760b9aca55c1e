//! The state of a partition's idempotent and transactional producers. It detects duplicate batches,
//! rejects fenced producers and tracks transaction boundaries.

use std::collections::{BTreeMap, HashMap};

use super::end_marker::{EndMarker, MarkerKind};
use super::state::{DuplicateCheck, Producer, ProducerSnapshotEntry, Sequenced};
use super::verification::PendingVerifications;
use crate::segment::transaction_index::{Aborted, Entry};
use crate::{LogError, Origin};

/// Maximum number of producers tracked per partition. A limit is needed because a client can use
/// arbitrarily many ids.
const MAX_TRACKED_PRODUCERS: usize = 100_000;

/// Number of producers evicted when the limit is reached.
const EVICTION_BATCH: usize = MAX_TRACKED_PRODUCERS / 10;

/// A producer's state in one partition, as reported by DescribeProducers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerState {
    /// The producer id.
    pub producer_id: i64,
    /// The newest epoch seen.
    pub producer_epoch: i16,
    /// The sequence number of the producer's last record; -1 if none is known in this epoch.
    pub last_sequence: i32,
    /// The timestamp of the producer's last batch or marker, in milliseconds since 1970.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that ended the producer's last transaction; -1 if none is
    /// known.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub transaction_start: Option<i64>,
}

/// A transaction that is ended by a commit or abort marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EndedTransaction {
    pub(crate) kind: MarkerKind,
    /// The entry for the transaction index, which is written only for an abort.
    pub(crate) entry: Entry,
}

/// The state of all idempotent and transactional producers that write to one partition.
#[derive(Clone, Default, Debug)]
pub(crate) struct ProducerStateManager {
    by_id: HashMap<i64, Producer>,
    /// Producer ids of the open transactions, by first offset.
    open: BTreeMap<i64, i64>,
    verifications: PendingVerifications,
}

impl ProducerStateManager {
    /// Validates a batch's producer epoch and sequence number, and detects duplicates.
    ///
    /// An unknown producer may start at any sequence number, because its state may have expired.
    /// However, a batch may not overtake an earlier one that is waiting for transaction
    /// verification.
    pub(crate) fn check(
        &self,
        batch: &Sequenced,
        origin: Origin,
    ) -> Result<DuplicateCheck, LogError> {
        let known = self.by_id.get(&batch.producer_id);
        let verdict =
            known.map_or(Ok(DuplicateCheck::New), |producer| producer.check(batch, origin))?;
        if verdict == DuplicateCheck::New && origin != Origin::Coordinator {
            self.verifications.check(batch)?;
        }
        Ok(verdict)
    }

    /// Records that a transactional batch is waiting for the coordinator to confirm its
    /// transaction. Does nothing if that transaction is already open in this partition.
    pub(crate) fn begin_verification(
        &mut self,
        batch: &Sequenced,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let Sequenced { producer_id, epoch, first, .. } = *batch;
        self.check_epoch(producer_id, epoch)?;
        let known = self.by_id.get(&producer_id);
        if !known.is_some_and(|producer| producer.open.is_some() && producer.epoch == epoch) {
            self.verifications.note(producer_id, epoch, first, now_ms);
        }
        Ok(())
    }

    /// Rejects an epoch older than the newest one seen.
    pub(crate) fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), LogError> {
        let known = self.by_id.get(&producer_id);
        known.map_or(Ok(()), |producer| producer.check_epoch(producer_id, epoch))
    }

    /// Validates a marker's producer epoch and coordinator epoch.
    pub(crate) fn check_marker(&self, marker: &EndMarker) -> Result<(), LogError> {
        let known = self.by_id.get(&marker.producer_id);
        known.map_or(Ok(()), |producer| producer.check_marker(marker))
    }

    /// Records an appended batch. Returns true if it starts a transaction.
    pub(crate) fn record(&mut self, batch: Sequenced, now_ms: i64) -> bool {
        if batch.is_transactional {
            self.verifications.forget(batch.producer_id);
        }
        let producer = self.entry(batch.producer_id, batch.epoch, now_ms);
        let begins = producer.record(batch, now_ms);
        if begins {
            self.open.insert(batch.base_offset, batch.producer_id);
        }
        begins
    }

    /// Returns the transaction that a marker at `offset` would end, if any.
    pub(crate) fn ended_by(&self, marker: &EndMarker, offset: i64) -> Option<EndedTransaction> {
        let producer_id = marker.producer_id;
        let first_offset = self.by_id.get(&producer_id)?.open?;
        // The oldest remaining open transaction determines the new last stable offset.
        let oldest_other = self.open.iter().find(|(_, owner)| **owner != producer_id);
        let entry = Entry {
            aborted: Aborted { producer_id, first_offset, last_offset: offset },
            last_stable_offset: oldest_other.map_or(offset + 1, |(first, _)| *first),
        };
        Some(EndedTransaction { kind: marker.kind, entry })
    }

    /// Updates the producer and transaction state after a commit or abort marker was appended.
    pub(crate) fn end(&mut self, marker: &EndMarker, offset: i64, timestamp: i64, now_ms: i64) {
        self.verifications.forget(marker.producer_id);
        let producer = self.entry(marker.producer_id, marker.producer_epoch, now_ms);
        let open = producer.open;
        producer.end(marker, offset, timestamp, now_ms);
        if let Some(first) = open {
            self.open.remove(&first);
        }
    }

    /// Returns a producer's state, creating it if necessary.
    fn entry(&mut self, producer_id: i64, epoch: i16, now_ms: i64) -> &mut Producer {
        if self.by_id.len() >= MAX_TRACKED_PRODUCERS && !self.by_id.contains_key(&producer_id) {
            self.evict_idle_producers();
        }
        self.by_id.entry(producer_id).or_insert_with(|| Producer::new(epoch, now_ms))
    }

    /// Evicts the producers that have been idle longest, except those with an open transaction.
    fn evict_idle_producers(&mut self) {
        let evictable = self.by_id.values().filter(|producer| producer.open.is_none());
        let mut seen: Vec<i64> = evictable.map(|producer| producer.seen_ms).collect();
        let mut to_evict = EVICTION_BATCH.min(seen.len());
        // Find the last-seen time up to which producers are evicted.
        let Some(last) = to_evict.checked_sub(1) else { return };
        let (_, cutoff_ms, _) = seen.select_nth_unstable(last);
        let cutoff_ms = *cutoff_ms;
        tracing::warn!(
            most = MAX_TRACKED_PRODUCERS,
            forgotten = to_evict,
            "a partition reached its limit of tracked producers; evicting the producers that were idle longest"
        );
        self.by_id.retain(|_, producer| {
            let is_evicted =
                to_evict > 0 && producer.open.is_none() && producer.seen_ms <= cutoff_ms;
            to_evict -= usize::from(is_evicted);
            !is_evicted
        });
    }

    /// Restores a producer from its snapshot entry.
    pub(crate) fn restore(&mut self, entry: &ProducerSnapshotEntry) {
        if let Some(first) = entry.open {
            self.open.insert(first, entry.producer_id);
        }
        self.by_id.insert(entry.producer_id, Producer::restored(entry));
    }

    /// Expires producers that have been idle for `after_ms`, except those with an open transaction.
    pub(crate) fn expire(&mut self, now_ms: i64, after_ms: i64) {
        self.verifications.expire(now_ms, after_ms);
        self.by_id.retain(|_, producer| {
            producer.open.is_some() || now_ms.saturating_sub(producer.seen_ms) < after_ms
        });
    }

    /// Returns the highest tracked producer id.
    pub(crate) fn greatest_id(&self) -> Option<i64> {
        self.by_id.keys().copied().max()
    }

    /// Returns true if the producer has an open transaction.
    pub(crate) fn is_open(&self, producer_id: i64) -> bool {
        self.by_id.get(&producer_id).is_some_and(|producer| producer.open.is_some())
    }

    /// Returns the first offset, producer id and producer state of each open transaction.
    pub(crate) fn open(&self) -> impl Iterator<Item = (i64, i64, &Producer)> {
        let state = |(first, id): (&i64, &i64)| Some((*first, *id, self.by_id.get(id)?));
        self.open.iter().filter_map(state)
    }

    /// Returns the snapshot entries, sorted by producer id.
    pub(crate) fn snapshot_entries(&self) -> Vec<ProducerSnapshotEntry> {
        let mut all: Vec<_> =
            self.by_id.iter().map(|(id, producer)| producer.to_snapshot_entry(*id)).collect();
        all.sort_unstable_by_key(|entry| entry.producer_id);
        all
    }

    /// Returns the states for DescribeProducers, sorted by producer id.
    pub(crate) fn states(&self) -> Vec<ProducerState> {
        let state = |(id, producer): (&i64, &Producer)| ProducerState {
            producer_id: *id,
            producer_epoch: producer.epoch,
            last_sequence: producer.last_sequence(),
            last_timestamp_ms: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start: producer.open,
        };
        let mut all: Vec<_> = self.by_id.iter().map(state).collect();
        all.sort_unstable_by_key(|state| state.producer_id);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producer::sequence::advance;

    const DAY_MS: i64 = 24 * 60 * 60 * 1000;

    fn batch(epoch: i16, first: i32, count: i32, base_offset: i64) -> Sequenced {
        Sequenced {
            producer_id: 7,
            epoch,
            first,
            last: advance(first, count - 1),
            base_offset,
            last_offset: base_offset + i64::from(count) - 1,
            timestamp: 0,
            is_transactional: false,
        }
    }

    fn part(producer_id: i64, first: i32, base_offset: i64) -> Sequenced {
        let batch = batch(0, first, 1, base_offset);
        Sequenced { producer_id, is_transactional: true, ..batch }
    }

    fn marker(producer_id: i64, producer_epoch: i16, coordinator_epoch: i32) -> EndMarker {
        EndMarker { producer_id, producer_epoch, kind: MarkerKind::Abort, coordinator_epoch }
    }

    fn after_batches(batches: &[Sequenced]) -> ProducerStateManager {
        let mut producers = ProducerStateManager::default();
        for batch in batches {
            producers.record(*batch, 0);
        }
        producers
    }

    fn check(
        producers: &ProducerStateManager,
        batch: &Sequenced,
    ) -> Result<DuplicateCheck, LogError> {
        producers.check(batch, Origin::Client)
    }

    #[test]
    fn last_five_batches_are_detected_as_duplicates() {
        let sent: Vec<_> = (0..7).map(|n| batch(0, n * 2, 2, i64::from(n) * 2)).collect();
        let producers = after_batches(&sent);
        for known in &sent[2..] {
            assert_eq!(
                check(&producers, known).unwrap(),
                DuplicateCheck::Duplicate {
                    base_offset: known.base_offset,
                    last_offset: known.last_offset,
                    timestamp: 0
                }
            );
        }

        assert!(matches!(
            check(&producers, &sent[1]),
            Err(LogError::OutOfOrderSequence { expected: 14, found: 2, .. })
        ));
    }

    #[test]
    fn duplicate_from_before_a_snapshot_is_detected_without_offsets() {
        let mut producers = ProducerStateManager::default();
        producers.restore(&after_batches(&[batch(0, 10, 5, 100)]).snapshot_entries()[0]);
        let unknown =
            DuplicateCheck::Duplicate { base_offset: -1, last_offset: 104, timestamp: -1 };
        assert_eq!(check(&producers, &batch(0, 5, 5, 0)).unwrap(), unknown);
        assert!(
            matches!(
                check(&producers, &batch(0, 8, 5, 0)),
                Err(LogError::OutOfOrderSequence { .. })
            ),
            "it overlaps"
        );
        assert_eq!(check(&producers, &batch(0, 15, 1, 0)).unwrap(), DuplicateCheck::New);
    }

    #[test]
    fn a_gap_and_a_batch_of_another_size_are_out_of_order() {
        let producers = after_batches(&[batch(0, 0, 3, 0)]);
        assert!(matches!(
            check(&producers, &batch(0, 4, 1, 0)),
            Err(LogError::OutOfOrderSequence { .. })
        ));
        assert!(matches!(
            check(&producers, &batch(0, 0, 2, 0)),
            Err(LogError::OutOfOrderSequence { .. })
        ));
        assert_eq!(check(&producers, &batch(0, 3, 1, 0)).unwrap(), DuplicateCheck::New);
        assert_eq!(
            check(&producers, &part(8, 77, 3)).unwrap(),
            DuplicateCheck::New,
            "nobody knows it"
        );
    }

    #[test]
    fn a_new_epoch_begins_at_zero_and_fences_the_old() {
        let mut producers = after_batches(&[batch(1, 0, 3, 0)]);
        assert!(matches!(
            check(&producers, &batch(2, 3, 1, 0)),
            Err(LogError::OutOfOrderSequence { expected: 0, .. })
        ));
        assert_eq!(check(&producers, &batch(2, 0, 3, 3)).unwrap(), DuplicateCheck::New);
        producers.record(batch(2, 0, 3, 3), 0);
        assert!(matches!(
            check(&producers, &batch(1, 3, 1, 0)),
            Err(LogError::InvalidProducerEpoch { current: 2, found: 1, .. })
        ));
    }

    #[test]
    fn sequence_numbers_wrap_around() {
        let producers = after_batches(&[batch(0, i32::MAX - 1, 2, 0)]);
        assert_eq!(check(&producers, &batch(0, 0, 1, 2)).unwrap(), DuplicateCheck::New);
        assert_eq!(batch(0, i32::MAX, 3, 0).last, 1);
    }

    #[test]
    fn a_transaction_begins_with_its_first_batch_and_ends_with_a_marker() {
        let mut producers = ProducerStateManager::default();
        assert!(producers.record(part(7, 0, 10), 0));
        assert!(!producers.record(part(7, 1, 11), 0));
        assert!(producers.record(part(8, 0, 12), 0));
        assert_eq!(
            producers.open().map(|open| (open.0, open.1)).collect::<Vec<_>>(),
            [(10, 7), (12, 8)]
        );
        let plain = Sequenced { is_transactional: false, ..part(7, 2, 0) };
        assert!(matches!(check(&producers, &plain), Err(LogError::InvalidTxnState { .. })));

        let ended = producers.ended_by(&marker(7, 0, 0), 13).unwrap();
        assert_eq!(
            ended.entry,
            Entry {
                aborted: Aborted { producer_id: 7, first_offset: 10, last_offset: 13 },
                last_stable_offset: 12
            }
        );
        producers.end(&marker(7, 0, 0), 13, 0, 0);
        assert_eq!(producers.ended_by(&marker(7, 0, 0), 14), None, "it has ended");
        assert_eq!(check(&producers, &plain).unwrap(), DuplicateCheck::New, "the sequence goes on");
        assert_eq!(producers.ended_by(&marker(8, 0, 0), 14).unwrap().entry.last_stable_offset, 15);
    }

    #[test]
    fn marker_checks_producer_and_coordinator_epochs() {
        let mut producers = after_batches(&[batch(1, 0, 3, 0)]);
        assert!(matches!(
            producers.check_marker(&marker(7, 0, 5)),
            Err(LogError::InvalidProducerEpoch { current: 1, found: 0, .. })
        ));
        producers.check_marker(&marker(7, 1, 5)).unwrap();
        producers.check_marker(&marker(9, 3, 0)).unwrap();
        producers.end(&marker(7, 2, 5), 3, 0, 0);
        assert!(matches!(
            producers.check_marker(&marker(7, 2, 4)),
            Err(LogError::CoordinatorFenced { current: 5, found: 4, .. })
        ));
        producers.check_marker(&marker(7, 2, 5)).unwrap();
        assert!(matches!(
            check(&producers, &batch(1, 3, 1, 4)),
            Err(LogError::InvalidProducerEpoch { .. })
        ));
        assert!(matches!(
            check(&producers, &batch(2, 3, 1, 4)),
            Err(LogError::OutOfOrderSequence { expected: 0, .. })
        ));
        assert_eq!(check(&producers, &batch(2, 0, 1, 4)).unwrap(), DuplicateCheck::New);
    }

    #[test]
    fn coordinator_batches_skip_the_sequence_check_but_not_the_epoch() {
        let unnumbered = Sequenced { first: -1, last: -1, epoch: 3, ..part(7, 0, 5) };
        let mut producers = after_batches(&[unnumbered]);
        assert_eq!(producers.check(&unnumbered, Origin::Coordinator).unwrap(), DuplicateCheck::New);
        let old = Sequenced { epoch: 2, ..unnumbered };
        assert!(matches!(
            producers.check(&old, Origin::Coordinator),
            Err(LogError::InvalidProducerEpoch { .. })
        ));
        producers.restore(&producers.snapshot_entries()[0].clone());
        assert_eq!(producers.states()[0].last_sequence, -1);
        assert_eq!(producers.check(&unnumbered, Origin::Coordinator).unwrap(), DuplicateCheck::New);
    }

    #[test]
    fn verified_batch_is_rejected_if_its_transaction_has_ended() {
        let mut producers = after_batches(&[part(7, 0, 5)]);
        producers.end(&marker(7, 0, 0), 6, 0, 0);
        let late = part(7, 1, 0);
        let verified = |at| producers.check(&late, Origin::Verified { at });
        assert!(matches!(verified(6), Err(LogError::InvalidTxnState { .. })));
        assert_eq!(verified(7).unwrap(), DuplicateCheck::New);
    }

    #[test]
    fn producer_with_old_timestamps_does_not_expire_early() {
        let mut producers = after_batches(&[]);
        let now = 1_800_000_000_000;
        producers.record(batch(0, 0, 1, 0), now);
        producers.record(part(8, 0, 1), now);
        producers.expire(now + DAY_MS - 1, DAY_MS);
        assert_eq!(producers.snapshot_entries().len(), 2);
        producers.expire(now + DAY_MS, DAY_MS);
        let left: Vec<_> =
            producers.snapshot_entries().iter().map(|kept| kept.producer_id).collect();
        assert_eq!(left, [8], "one whose transaction is open is never forgotten");
    }

    #[test]
    fn eviction_removes_idle_producers_but_no_open_transaction() {
        let mut producers = ProducerStateManager::default();
        let plain = |producer_id| Sequenced { producer_id, ..batch(0, 0, 1, producer_id) };
        producers.record(part(0, 0, 0), 0);
        let most = i64::try_from(MAX_TRACKED_PRODUCERS).unwrap();
        for id in 1..most {
            producers.record(plain(id), id);
        }

        assert_eq!(producers.snapshot_entries().len(), MAX_TRACKED_PRODUCERS);
        producers.record(plain(5), most);
        assert_eq!(producers.snapshot_entries().len(), MAX_TRACKED_PRODUCERS, "it is known");
        producers.record(plain(most), most);
        let kept: Vec<i64> =
            producers.snapshot_entries().iter().map(|kept| kept.producer_id).collect();
        assert_eq!(kept.len(), MAX_TRACKED_PRODUCERS - EVICTION_BATCH + 1);
        let forgotten = i64::try_from(EVICTION_BATCH).unwrap();
        // Producer 0 has an open transaction, and producer 5 wrote again recently.
        assert_eq!(kept[..3], [0, 5, forgotten + 2]);
    }
}

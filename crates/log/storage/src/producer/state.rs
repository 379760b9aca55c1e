//! One producer's recent batches and open transaction in one partition. No I/O. The rules are
//! Kafka's (KIP-98, KIP-360).

use std::collections::VecDeque;

use highwater_protocol::records::BatchHeader;

use super::end_marker::EndMarker;
use super::sequence::{advance, after, subtract};
use crate::LogError;

/// The origin of an append, which determines how it is validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A client. Batches with a producer id must have sequence numbers.
    Client,
    /// A client whose transaction the coordinator has confirmed (KIP-890). The batch is rejected if
    /// a marker at or after offset `at` has ended that transaction.
    Verified {
        /// The log end offset just before the transaction coordinator was asked to confirm the
        /// transaction.
        at: i64,
    },
    /// An internal coordinator, whose transactional batches have no sequence numbers.
    Coordinator,
}

/// Number of batches remembered per producer, which is the most that a client may have in flight
/// (KIP-98).
const MAX_TRACKED_BATCHES: usize = 5;

/// The fields of a batch header that affect producer state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Sequenced {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The sequence number of the first record.
    pub(crate) first: i32,
    /// The sequence number of the last record.
    pub(crate) last: i32,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) is_transactional: bool,
}

impl Sequenced {
    /// Extracts the fields. Returns `None` for a control batch or a batch without a producer id.
    pub(crate) fn of(header: &BatchHeader) -> Option<Self> {
        (header.producer_id >= 0 && !header.is_control()).then(|| Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first: header.base_sequence,
            last: advance(header.base_sequence, header.last_offset_delta),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
            is_transactional: header.is_transactional(),
        })
    }
}

/// The result of duplicate detection for a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DuplicateCheck {
    New,
    /// The batch is a duplicate of one that is stored at these offsets. If the original offsets are
    /// no longer known, `base_offset` is -1 and `last_offset` is an upper bound.
    Duplicate {
        base_offset: i64,
        last_offset: i64,
        timestamp: i64,
    },
}

/// A producer's entry in a snapshot, which describes only its newest batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProducerSnapshotEntry {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// Last sequence number of the newest batch, or -1 if there is none.
    pub(crate) last_sequence: i32,
    /// Last offset of the newest batch, or -1 if there is none.
    pub(crate) last_offset: i64,
    /// The newest batch's last offset minus its base offset.
    pub(crate) offset_delta: i32,
    pub(crate) seen_ms: i64,
    pub(crate) coordinator_epoch: i32,
    /// First offset of the open transaction.
    pub(crate) open: Option<i64>,
}

/// The state of one producer id in a partition.
#[derive(Clone, Debug)]
pub(crate) struct Producer {
    pub(crate) epoch: i16,
    batches: VecDeque<Sequenced>,
    /// True if the producer's oldest tracked batch was loaded from a snapshot. Batches with lower
    /// sequence numbers are then known to be in the log, although they are not tracked.
    restored: bool,
    /// Time of the producer's last append, by the server's clock. Record timestamps are not used,
    /// because they may be years old.
    pub(crate) seen_ms: i64,
    /// Timestamp of the newest batch or marker. After recovery from a snapshot, the time stored in
    /// the snapshot.
    pub(crate) last_timestamp: i64,
    /// The highest coordinator epoch in this producer's markers, or -1 if there were none.
    pub(crate) coordinator_epoch: i32,
    /// First offset of the open transaction.
    pub(crate) open: Option<i64>,
    /// Offset of the producer's newest commit or abort marker. `None` if this process has not seen
    /// one.
    marker: Option<i64>,
}

impl Producer {
    /// Creates the state of a producer that has no batches in the log.
    pub(crate) fn new(epoch: i16, now_ms: i64) -> Self {
        Self {
            epoch,
            batches: VecDeque::new(),
            restored: false,
            seen_ms: now_ms,
            last_timestamp: -1,
            coordinator_epoch: -1,
            open: None,
            marker: None,
        }
    }

    pub(crate) fn restored(entry: &ProducerSnapshotEntry) -> Self {
        let mut producer = Self::new(entry.epoch, entry.seen_ms);
        producer.last_timestamp = entry.seen_ms;
        producer.coordinator_epoch = entry.coordinator_epoch;
        producer.open = entry.open;
        if entry.last_offset >= 0 {
            producer.restored = true;
            producer.batches.push_back(Sequenced {
                producer_id: entry.producer_id,
                epoch: entry.epoch,
                first: subtract(entry.last_sequence, entry.offset_delta),
                last: entry.last_sequence,
                base_offset: entry.last_offset.saturating_sub(i64::from(entry.offset_delta)),
                last_offset: entry.last_offset,
                timestamp: -1,
                is_transactional: entry.open.is_some(),
            });
        }
        producer
    }

    pub(crate) fn to_snapshot_entry(&self, producer_id: i64) -> ProducerSnapshotEntry {
        let newest = self.batches.back();
        let delta = newest.map_or(0, |batch| batch.last_offset - batch.base_offset);
        ProducerSnapshotEntry {
            producer_id,
            epoch: self.epoch,
            last_sequence: self.last_sequence(),
            last_offset: newest.map_or(-1, |batch| batch.last_offset),
            offset_delta: i32::try_from(delta).unwrap_or(i32::MAX),
            seen_ms: self.seen_ms,
            coordinator_epoch: self.coordinator_epoch,
            open: self.open,
        }
    }

    /// Returns the last sequence number of the newest batch, or -1.
    pub(crate) fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(-1, |batch| batch.last)
    }

    /// Validates a batch's epoch, sequence number and transaction state, and detects duplicates.
    pub(crate) fn check(
        &self,
        batch: &Sequenced,
        origin: Origin,
    ) -> Result<DuplicateCheck, LogError> {
        self.check_epoch(batch.producer_id, batch.epoch)?;
        if origin != Origin::Coordinator
            && let Some(duplicate) = self.check_sequence(batch)?
        {
            return Ok(duplicate);
        }
        if self.open.is_some() && !batch.is_transactional {
            let reason = "the producer has an open transaction, but the batch is not transactional";
            return Err(invalid_state(batch.producer_id, reason));
        }

        if let Origin::Verified { at } = origin
            && self.open.is_none()
            && self.marker.is_some_and(|marker| marker >= at)
        {
            let reason = "the transaction ended after the batch was verified";
            return Err(invalid_state(batch.producer_id, reason));
        }
        Ok(DuplicateCheck::New)
    }

    pub(crate) fn check_epoch(&self, producer_id: i64, found: i16) -> Result<(), LogError> {
        let current = self.epoch;
        if found < current {
            return Err(LogError::InvalidProducerEpoch { producer_id, current, found });
        }
        Ok(())
    }

    /// Checks a batch's sequence number. Returns `None` for the next expected number, and `Some`
    /// for a duplicate batch. Fails if sequence numbers were skipped.
    fn check_sequence(&self, batch: &Sequenced) -> Result<Option<DuplicateCheck>, LogError> {
        let expected = match self.batches.back() {
            Some(newest) if batch.epoch == self.epoch => after(newest.last),
            // A new epoch starts at sequence 0, even if a marker introduced the epoch.
            _ => 0,
        };
        if batch.first == expected {
            return Ok(None);
        }
        let producer_id = batch.producer_id;
        let gap = LogError::OutOfOrderSequence { producer_id, expected, found: batch.first };
        self.duplicate_of(batch).map(Some).ok_or(gap)
    }

    /// Validates the producer epoch and coordinator epoch of a commit or abort marker.
    ///
    /// A marker with the current epochs is accepted even if no transaction is open, because the
    /// coordinator may write it twice.
    pub(crate) fn check_marker(&self, marker: &EndMarker) -> Result<(), LogError> {
        self.check_epoch(marker.producer_id, marker.producer_epoch)?;
        if marker.coordinator_epoch < self.coordinator_epoch {
            return Err(LogError::CoordinatorFenced {
                producer_id: marker.producer_id,
                current: self.coordinator_epoch,
                found: marker.coordinator_epoch,
            });
        }
        Ok(())
    }

    /// Records an appended batch. Returns true if it starts a transaction.
    pub(crate) fn record(&mut self, batch: Sequenced, now_ms: i64) -> bool {
        self.set_epoch(batch.epoch);
        if self.batches.len() == MAX_TRACKED_BATCHES {
            self.batches.pop_front();
            self.restored = false;
        }
        self.batches.push_back(batch);
        self.seen_ms = now_ms;
        self.last_timestamp = batch.timestamp;
        let begins = batch.is_transactional && self.open.is_none();
        if begins {
            self.open = Some(batch.base_offset);
        }
        begins
    }

    /// Updates the producer's state after a commit or abort marker was appended.
    pub(crate) fn end(&mut self, marker: &EndMarker, offset: i64, timestamp: i64, now_ms: i64) {
        self.set_epoch(marker.producer_epoch);
        self.coordinator_epoch = marker.coordinator_epoch;
        self.open = None;
        self.marker = Some(offset);
        self.seen_ms = now_ms;
        self.last_timestamp = timestamp;
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.restored = false;
        }
    }

    fn duplicate_of(&self, batch: &Sequenced) -> Option<DuplicateCheck> {
        let same = |known: &&Sequenced| {
            (known.epoch, known.first, known.last) == (batch.epoch, batch.first, batch.last)
        };
        let known = self.batches.iter().find(same).map(|known| DuplicateCheck::Duplicate {
            base_offset: known.base_offset,
            last_offset: known.last_offset,
            timestamp: known.timestamp,
        });
        known.or_else(|| self.duplicate_before(batch))
    }

    /// Detects a resent batch that is older than the batch loaded from the producer snapshot. The
    /// original offsets of such a duplicate are unknown.
    fn duplicate_before(&self, batch: &Sequenced) -> Option<DuplicateCheck> {
        let oldest = self.batches.front().filter(|_| self.restored)?;
        let before = batch.epoch == oldest.epoch && batch.last < oldest.first;
        (before && batch.first <= batch.last).then_some(DuplicateCheck::Duplicate {
            base_offset: -1,
            last_offset: oldest.last_offset,
            timestamp: -1,
        })
    }
}

fn invalid_state(producer_id: i64, reason: &str) -> LogError {
    LogError::InvalidTxnState { producer_id, reason: reason.to_owned() }
}

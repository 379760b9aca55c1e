//! The state machine of one transactional id. Each method returns the next state and writes
//! nothing.
//!
//! The rules are Kafka's. InitProducerId raises the producer's epoch. The coordinator also raises
//! the epoch when it aborts a transaction that a producer left open. In transaction protocol
//! version 2 (KIP-890, part 2), every EndTxn raises the epoch, so that a delayed request cannot
//! affect the next transaction.

use std::collections::BTreeSet;

use highwater_protocol::{ErrorCode, TopicPartition};

/// The highest epoch that a producer receives. `i16::MAX` is reserved, so that the coordinator can
/// still fence the producer by raising its epoch once more.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The value for "no epoch" in Kafka's formats.
pub(super) const NO_EPOCH: i16 = -1;

/// The value for "no timestamp" in Kafka's formats.
const NO_TIME: i64 = -1;

/// A producer id and epoch, as sent in requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Producer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch. Once a higher epoch is issued, requests with a lower epoch are rejected.
    pub epoch: i16,
}

/// The outcome of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionResult {
    /// All of the transaction's writes become visible.
    Commit,
    /// All of the transaction's writes are discarded.
    Abort,
}

/// The state of a transaction, with Kafka's names and ids.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionState {
    /// The producer has an epoch but has not started a transaction with it.
    Empty = 0,
    /// A transaction is open.
    Ongoing = 1,
    /// The commit is decided, and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and markers are being written.
    PrepareAbort = 3,
    /// Committed, with a marker in every partition.
    CompleteCommit = 4,
    /// Aborted, with a marker in every partition.
    CompleteAbort = 5,
}

/// Transaction state names that a ListTransactions filter may contain, although Apache Kafka never
/// reports these states.
const UNREPORTED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TransactionState {
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns true if Kafka has a state with this name.
    pub(super) fn is_known(name: &str) -> bool {
        UNREPORTED_STATES.contains(&name) || Self::ALL.iter().any(|state| state.name() == name)
    }

    pub(super) fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as i8 == id)
    }

    /// Returns the transaction's outcome in the states `PrepareCommit` and `PrepareAbort`, in which
    /// markers are being written. Returns `None` in any other state.
    pub(super) fn ending(self) -> Option<TransactionResult> {
        match self {
            Self::PrepareCommit => Some(TransactionResult::Commit),
            Self::PrepareAbort => Some(TransactionResult::Abort),
            _ => None,
        }
    }
}

/// The parameters of an InitProducerId request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Init {
    pub(crate) timeout_ms: i32,
    /// The current id and epoch of a producer that needs a higher epoch to recover from an error
    /// (KIP-360). `None` for a new producer, which fences the transactional id's previous owner.
    pub(crate) resumes: Option<Producer>,
    pub(crate) now_ms: i64,
}

/// The state of a transactional id, as stored in `__transaction_state`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionMetadata {
    /// The producer that currently owns the transactional id.
    pub producer: Producer,
    /// The producer id that was replaced because it ran out of epochs. If no id was just replaced,
    /// this is the current producer id or -1.
    pub(crate) previous_id: i64,
    /// The producer id to switch to once the current commit or abort completes. It is set only if
    /// the current producer id has run out of epochs.
    pub(crate) next_id: Option<i64>,
    /// The producer's epoch before it was last raised, or -1. A producer that lost the
    /// InitProducerId response may repeat the request with this epoch.
    ///
    /// This field is not stored, so a repeated request is rejected after a restart, as in Apache
    /// Kafka.
    pub(crate) last_epoch: i16,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// State of the current or latest transaction.
    pub state: TransactionState,
    /// The partitions of the open transaction that have no marker yet.
    pub partitions: BTreeSet<TopicPartition>,
    /// Start time of the latest transaction in milliseconds since the Unix epoch, or -1.
    pub start_ms: i64,
    /// Time of the last change in milliseconds since the Unix epoch.
    pub updated_ms: i64,
}

impl TransactionMetadata {
    /// Returns the approximate memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let partitions = self.partitions.iter();
        let partitions = partitions.map(|one| one.topic.len() + 2 * size_of::<TopicPartition>());
        size_of::<Self>() + partitions.sum::<usize>()
    }

    /// Returns the initial state of a new transactional id.
    pub(crate) fn first(id: i64, init: Init) -> Self {
        Self {
            producer: Producer { id, epoch: 0 },
            previous_id: -1,
            next_id: None,
            last_epoch: NO_EPOCH,
            timeout_ms: init.timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            start_ms: NO_TIME,
            updated_ms: init.now_ms,
        }
    }

    /// Returns the state that follows an InitProducerId request.
    ///
    /// If no transaction is open, the state is `Empty` and has the epoch to give to the producer.
    /// If a transaction is open, the state is `PrepareAbort` and has a raised epoch that fences the
    /// old producer.
    ///
    /// `new_id` allocates a new producer id when the current one has run out of epochs.
    pub(super) fn init(
        &self,
        init: Init,
        new_id: impl FnOnce() -> Result<i64, ErrorCode>,
    ) -> Result<Self, ErrorCode> {
        if init.resumes.is_some_and(|producer| !self.may_resume(producer)) {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        match self.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                Err(ErrorCode::CONCURRENT_TRANSACTIONS)
            }
            TransactionState::Ongoing => Ok(self.fenced(init.now_ms)),
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => self.assign_epoch(init, new_id),
        }
    }

    /// Returns true if `producer` may request a new epoch for this transactional id.
    ///
    /// A producer id that was replaced because it ran out of epochs is accepted too. Its producer
    /// may have lost the response that contained the new id.
    fn may_resume(&self, producer: Producer) -> bool {
        producer.id == self.producer.id
            || Some(producer.id) == self.next_id
            || (producer.id == self.previous_id && producer.epoch >= LAST_EPOCH)
    }

    /// Returns the `Empty` state with the epoch to give to the producer, when no transaction is open.
    fn assign_epoch(
        &self,
        init: Init,
        new_id: impl FnOnce() -> Result<i64, ErrorCode>,
    ) -> Result<Self, ErrorCode> {
        let current = self.producer;
        let emptied = self.clone().empty(init);
        let resumed_epoch = init.resumes.map(|producer| producer.epoch);
        // The producer id has run out of epochs. Replace it, unless the request has an older epoch.
        if current.epoch >= LAST_EPOCH && resumed_epoch.is_none_or(|epoch| epoch == current.epoch) {
            return Ok(Self {
                producer: Producer { id: new_id()?, epoch: 0 },
                previous_id: current.id,
                last_epoch: resumed_epoch.unwrap_or(NO_EPOCH),
                ..emptied
            });
        }

        let next = Producer { epoch: current.epoch.saturating_add(1), ..current };
        match resumed_epoch {
            None => Ok(Self { producer: next, last_epoch: NO_EPOCH, ..emptied }),
            Some(epoch) if epoch == current.epoch => {
                Ok(Self { producer: next, last_epoch: epoch, ..emptied })
            }
            // A retry: the epoch was already raised, but the response was lost.
            Some(epoch) if epoch == self.last_epoch => {
                Ok(Self { previous_id: self.previous_id, ..emptied })
            }
            Some(_) => Err(ErrorCode::PRODUCER_FENCED),
        }
    }

    fn empty(self, init: Init) -> Self {
        Self {
            previous_id: self.producer.id,
            timeout_ms: init.timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            start_ms: NO_TIME,
            updated_ms: init.now_ms,
            ..self
        }
    }

    /// Returns the state that aborts the open transaction and fences its producer.
    pub(crate) fn fenced(&self, now_ms: i64) -> Self {
        let epoch = self.producer.epoch.saturating_add(1);
        Self {
            producer: Producer { epoch, ..self.producer },
            // The producer may resume with the new epoch, unless that epoch is reserved for fencing.
            last_epoch: if epoch <= LAST_EPOCH { self.producer.epoch } else { NO_EPOCH },
            state: TransactionState::PrepareAbort,
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// Checks that this producer id and epoch own the transactional id.
    pub(super) fn check_producer(&self, producer: Producer) -> Result<(), ErrorCode> {
        if Some(producer.id) == self.next_id {
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        if producer.id != self.producer.id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        if producer.epoch != self.producer.epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        Ok(())
    }

    /// Adds partitions, starting a transaction if none is open. Returns `None` if all were already
    /// added.
    pub(crate) fn add(
        &self,
        partitions: BTreeSet<TopicPartition>,
        now_ms: i64,
    ) -> Result<Option<Self>, ErrorCode> {
        match self.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                Err(ErrorCode::CONCURRENT_TRANSACTIONS)
            }
            TransactionState::Ongoing if partitions.is_subset(&self.partitions) => Ok(None),
            TransactionState::Ongoing => {
                let mut next = Self { updated_ms: now_ms, ..self.clone() };
                next.partitions.extend(partitions);
                Ok(Some(next))
            }
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => Ok(Some(Self {
                state: TransactionState::Ongoing,
                partitions,
                start_ms: now_ms,
                updated_ms: now_ms,
                ..self.clone()
            })),
        }
    }

    /// Returns the state that follows an EndTxn request. Returns `None` if the request is a retry
    /// and the transaction has already completed with the same result.
    pub(super) fn end(
        &self,
        result: TransactionResult,
        now_ms: i64,
    ) -> Result<Option<Self>, ErrorCode> {
        use TransactionResult::{Abort, Commit};
        use TransactionState as State;
        match (self.state, result) {
            (State::Ongoing, _) => Ok(Some(self.prepared(result, now_ms))),
            (State::CompleteCommit, Commit) | (State::CompleteAbort, Abort) => Ok(None),
            (State::PrepareCommit, Commit) | (State::PrepareAbort, Abort) => {
                Err(ErrorCode::CONCURRENT_TRANSACTIONS)
            }
            _ => Err(ErrorCode::INVALID_TXN_STATE),
        }
    }

    /// Returns the state that follows an EndTxn request in transaction protocol version 2, which
    /// also raises the epoch.
    ///
    /// Returns `None` if the request is a retry and its transaction has already completed. `new_id`
    /// allocates a new producer id when the current one has run out of epochs.
    pub(super) fn end_and_bump(
        &self,
        producer: Producer,
        result: TransactionResult,
        now_ms: i64,
        new_id: impl FnOnce() -> Result<i64, ErrorCode>,
    ) -> Result<Option<Self>, ErrorCode> {
        if self.was_ended_by(producer) {
            return self.end(result, now_ms);
        }

        self.check_producer(producer)?;
        let start_ms = match (self.state, result) {
            (TransactionState::Ongoing, _) => self.start_ms,
            (TransactionState::PrepareCommit | TransactionState::PrepareAbort, _) => {
                return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
            }
            // A producer cannot know whether a failed write began a transaction, so it may always abort.
            (_, TransactionResult::Abort) => now_ms,
            (_, TransactionResult::Commit) => return Err(ErrorCode::INVALID_TXN_STATE),
        };
        Ok(Some(Self {
            producer: Producer { epoch: producer.epoch.saturating_add(1), ..producer },
            previous_id: producer.id,
            next_id: (producer.epoch >= LAST_EPOCH).then(new_id).transpose()?,
            last_epoch: producer.epoch,
            start_ms,
            ..self.prepared(result, now_ms)
        }))
    }

    /// Returns true if `producer` is the id and epoch that ended the latest transaction. An EndTxn
    /// request from that producer is then a retry.
    fn was_ended_by(&self, producer: Producer) -> bool {
        let next = self.next_producer();
        // Ending a transaction raises the epoch by 1, or switches to a new id after the last epoch.
        let follows = if producer.epoch == LAST_EPOCH {
            producer.id == self.previous_id && next.id != producer.id && next.epoch == 0
        } else {
            producer.id == next.id && producer.epoch.checked_add(1) == Some(next.epoch)
        };
        follows && !matches!(self.state, TransactionState::Empty | TransactionState::Ongoing)
    }

    /// Returns the producer id and epoch of the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    fn prepared(&self, result: TransactionResult, now_ms: i64) -> Self {
        let state = match result {
            TransactionResult::Commit => TransactionState::PrepareCommit,
            TransactionResult::Abort => TransactionState::PrepareAbort,
        };
        Self { state, updated_ms: now_ms, ..self.clone() }
    }

    /// Returns the `CompleteCommit` or `CompleteAbort` state, to be stored once every partition has
    /// its marker. Returns `None` if no commit or abort is in progress.
    pub(super) fn complete(&self, now_ms: i64) -> Option<Self> {
        let state = match self.state.ending()? {
            TransactionResult::Commit => TransactionState::CompleteCommit,
            TransactionResult::Abort => TransactionState::CompleteAbort,
        };
        Some(Self {
            producer: self.next_producer(),
            next_id: None,
            state,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            ..self.clone()
        })
    }

    /// Checks that the producer's transaction is open and includes this partition (KIP-890, part
    /// 1).
    pub(super) fn verify(
        &self,
        producer: Producer,
        partition: &TopicPartition,
    ) -> Result<(), ErrorCode> {
        self.check_producer(producer)?;
        if self.state.ending().is_some() {
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        if self.partitions.contains(partition) {
            return Ok(());
        }
        Err(ErrorCode::TRANSACTION_ABORTABLE)
    }

    /// Returns true if the open transaction has exceeded its timeout.
    pub(super) fn is_timed_out(&self, now_ms: i64) -> bool {
        let deadline = self.start_ms.saturating_add(self.timeout_ms.into());
        self.state == TransactionState::Ongoing && deadline < now_ms
    }

    /// Returns true if no transaction is in progress and nothing has changed after `since_ms`.
    pub(super) fn is_idle(&self, since_ms: i64) -> bool {
        let at_rest = matches!(
            self.state,
            TransactionState::Empty
                | TransactionState::CompleteCommit
                | TransactionState::CompleteAbort
        );
        at_rest && self.updated_ms <= since_ms
    }
}

#[cfg(test)]
mod tests;

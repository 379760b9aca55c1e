//! The in-memory state of a transactional id: its durable metadata and the change being written.
//!
//! Only one change can be pending, and concurrent requests get a retriable error. A change is
//! applied once it is durable ([`TransactionalId::apply_change`]), and discarded if its write fails
//! ([`TransactionalId::discard_change`]).

use std::collections::BTreeSet;

use highwater_protocol::{ErrorCode, TopicPartition};

use super::metadata::{Init, Producer, TransactionMetadata, TransactionResult, TransactionState};

/// A pending change: new metadata or a tombstone.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    To(Box<TransactionMetadata>),
    Forget,
}

/// A transactional id's current metadata and pending change.
#[derive(Default, Debug)]
pub(crate) struct TransactionalId {
    /// The current metadata; `None` until a producer owns the id.
    metadata: Option<TransactionMetadata>,
    change: Option<Change>,
    forgotten: bool,
}

impl TransactionalId {
    /// Creates the state from metadata loaded from the topic.
    pub(crate) fn stored(metadata: TransactionMetadata) -> Self {
        Self { metadata: Some(metadata), ..Self::default() }
    }

    /// Returns the current metadata, if a producer owns the id.
    pub(super) fn metadata(&self) -> Option<&TransactionMetadata> {
        self.metadata.as_ref()
    }

    /// Returns the approximate memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let planned = match &self.change {
            Some(Change::To(next)) => next.bytes(),
            Some(Change::Forget) | None => 0,
        };
        size_of::<Self>() + self.metadata.as_ref().map_or(0, TransactionMetadata::bytes) + planned
    }

    /// Returns true if this entry was removed from the coordinator's map of transactional ids. The
    /// caller must then look the id up again.
    pub(super) fn is_forgotten(&self) -> bool {
        self.forgotten
    }

    /// Returns true if the id has no producer and no pending change.
    pub(crate) fn is_unused(&self) -> bool {
        self.metadata.is_none() && self.change.is_none()
    }

    pub(super) fn init(
        &mut self,
        init: Init,
        new_id: impl FnOnce() -> Result<i64, ErrorCode>,
    ) -> Result<TransactionMetadata, ErrorCode> {
        self.check_no_pending_change()?;
        let next = match &self.metadata {
            None => TransactionMetadata::first(new_id()?, init),
            Some(metadata) => metadata.init(init, new_id)?,
        };
        Ok(self.begin(next))
    }

    /// Makes the state that follows an AddPartitionsToTxn request the pending change, and returns
    /// it for writing. Returns `None` if the state does not change.
    pub(crate) fn add(
        &mut self,
        producer: Producer,
        partitions: BTreeSet<TopicPartition>,
        now_ms: i64,
    ) -> Result<Option<TransactionMetadata>, ErrorCode> {
        let next = self.metadata_for_change(producer)?.add(partitions, now_ms)?;
        Ok(next.map(|next| self.begin(next)))
    }

    /// Makes the state that follows an EndTxn request the pending change, and returns it for
    /// writing. Returns `None` if the state does not change.
    pub(super) fn end(
        &mut self,
        producer: Producer,
        result: TransactionResult,
        now_ms: i64,
    ) -> Result<Option<TransactionMetadata>, ErrorCode> {
        let next = self.metadata_for_change(producer)?.end(result, now_ms)?;
        Ok(next.map(|next| self.begin(next)))
    }

    /// Handles EndTxn in transaction protocol version 2, which also raises the epoch. Returns the
    /// producer id and epoch for the next transaction, and the new state to write, if any.
    pub(super) fn end_and_bump(
        &mut self,
        producer: Producer,
        result: TransactionResult,
        now_ms: i64,
        new_id: impl FnOnce() -> Result<i64, ErrorCode>,
    ) -> Result<(Producer, Option<TransactionMetadata>), ErrorCode> {
        let current = self.metadata.as_ref().ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)?;
        self.check_no_pending_change()?;
        let next = current.end_and_bump(producer, result, now_ms, new_id)?;
        let next_producer = next.as_ref().unwrap_or(current).next_producer();
        Ok((next_producer, next.map(|next| self.begin(next))))
    }

    /// If the open transaction has timed out, returns the state to write that aborts it and fences
    /// its producer. That state becomes the pending change.
    pub(super) fn time_out(&mut self, now_ms: i64) -> Option<TransactionMetadata> {
        let metadata = self.metadata.as_ref().filter(|_| self.change.is_none())?;
        let next = metadata.is_timed_out(now_ms).then(|| metadata.fenced(now_ms))?;
        Some(self.begin(next))
    }

    /// Returns the completed state to write for a transaction whose markers are all written. That
    /// state becomes the pending change.
    pub(super) fn complete(&mut self, now_ms: i64) -> Option<TransactionMetadata> {
        let metadata = self.metadata.as_ref().filter(|_| self.change.is_none())?;
        let next = metadata.complete(now_ms)?;
        Some(self.begin(next))
    }

    /// Removes a partition from the set of partitions that still need the transaction's commit or
    /// abort marker.
    pub(super) fn marked(&mut self, partition: &TopicPartition) {
        if let Some(metadata) =
            self.metadata.as_mut().filter(|metadata| metadata.state.ending().is_some())
        {
            metadata.partitions.remove(partition);
        }
    }

    /// Starts deleting the transactional id if it has been idle since `since_ms`. Returns true if
    /// the caller must now write the id's tombstone.
    pub(crate) fn expire(&mut self, since_ms: i64) -> bool {
        let idle = self.metadata.as_ref().is_some_and(|metadata| metadata.is_idle(since_ms));
        if !idle || self.change.is_some() {
            return false;
        }
        self.change = Some(Change::Forget);
        true
    }

    /// Applies the pending change, which is now durable.
    pub(crate) fn apply_change(&mut self) {
        match self.change.take() {
            Some(Change::To(next)) => self.metadata = Some(*next),
            Some(Change::Forget) => {
                self.metadata = None;
                self.forgotten = true;
            }
            None => {}
        }
    }

    /// Discards the pending change after its write failed.
    pub(super) fn discard_change(&mut self) {
        self.change = None;
    }

    /// Marks the transactional id as removed if it has no producer and no pending change. Returns
    /// true if the id is now marked as removed.
    pub(super) fn forget_unused(&mut self) -> bool {
        self.forgotten |= self.is_unused();
        self.forgotten
    }

    /// Checks that the producer's transaction is open and includes this partition.
    pub(super) fn verify(
        &self,
        producer: Producer,
        partition: &TopicPartition,
    ) -> Result<(), ErrorCode> {
        let metadata = self.metadata.as_ref().ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)?;
        metadata.verify(producer, partition)
    }

    /// Returns the metadata if `producer` owns the id and no change is pending.
    fn metadata_for_change(&self, producer: Producer) -> Result<&TransactionMetadata, ErrorCode> {
        let metadata = self.metadata.as_ref().ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)?;
        metadata.check_producer(producer)?;
        self.check_no_pending_change()?;
        Ok(metadata)
    }

    fn check_no_pending_change(&self) -> Result<(), ErrorCode> {
        match self.change {
            None => Ok(()),
            Some(_) => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
        }
    }

    /// Makes `next` the pending change, and returns it for writing.
    fn begin(&mut self, next: TransactionMetadata) -> TransactionMetadata {
        self.change = Some(Change::To(Box::new(next.clone())));
        next
    }

    /// Returns true if a transaction is open or ending.
    pub(super) fn is_open(&self) -> bool {
        self.metadata.as_ref().is_some_and(|metadata| {
            metadata.state == TransactionState::Ongoing || metadata.state.ending().is_some()
        })
    }
}

//! Queries and checks of a partition's producers and transactions.

use highwater_protocol::records::BatchHeader;

use crate::partition::Partition;
use crate::producer::state::Sequenced;
use crate::{LogError, OpenTransaction, Origin, ProducerState};

impl Partition {
    /// Returns the state of each idempotent or transactional producer, sorted by producer id.
    pub fn producer_states(&self) -> Vec<ProducerState> {
        self.writer.lock().producers.states()
    }

    /// Returns the oldest open transaction, which blocks `read_committed` readers (rule L8).
    pub fn oldest_open_transaction(&self) -> Option<OpenTransaction> {
        self.unstable.lock().oldest_open()
    }

    /// Returns true if the producer has an open transaction in this partition.
    ///
    /// If it has none, its next transactional batch must first be verified with the transaction
    /// coordinator (KIP-890).
    pub fn is_in_transaction(&self, producer_id: i64) -> bool {
        self.writer.lock().producers.is_open(producer_id)
    }

    /// Fails if this partition has already seen a newer epoch of the producer, in a batch or a
    /// transaction marker.
    ///
    /// # Errors
    /// [`LogError::InvalidProducerEpoch`].
    pub fn check_producer_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), LogError> {
        self.writer.lock().producers.check_epoch(producer_id, epoch)
    }

    /// Records that a transactional batch is waiting for the coordinator to confirm its transaction
    /// (KIP-890).
    ///
    /// Returns the [`Origin`] to use when appending the batch after the confirmation. Until then,
    /// the producer's batches with higher sequence numbers are rejected.
    ///
    /// # Errors
    /// [`LogError::InvalidProducerEpoch`] if a newer epoch of the producer is known.
    pub fn begin_verification(
        &self,
        header: &BatchHeader,
        now_ms: i64,
    ) -> Result<Origin, LogError> {
        let mut writer = self.writer.lock();
        if let Some(batch) = Sequenced::of(header) {
            writer.producers.begin_verification(&batch, now_ms)?;
        }
        Ok(Origin::Verified { at: self.positions().log_end.offset })
    }
}

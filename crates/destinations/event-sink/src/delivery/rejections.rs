//! The sink context that the engine gets while it sends a page.
//!
//! The engine reports a rejected request with its trail record. A page's message has none, so it gets a
//! placeholder record whose offset is the message's index.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConnectorError, Receipt, SinkContext, SinkRecord,
    TopicPartition,
};
use parking_lot::Mutex;

/// Collects rejections instead of applying `errors.tolerance`. Passes other calls to the worker.
pub(super) struct RejectionCollector {
    worker: Arc<dyn SinkContext>,
    rejected_indexes: Mutex<Vec<usize>>,
}

impl RejectionCollector {
    pub(super) fn new(worker: Arc<dyn SinkContext>) -> Self {
        Self { worker, rejected_indexes: Mutex::default() }
    }

    /// Returns the indexes of the messages that were rejected since the last call.
    pub(super) fn take(&self) -> Vec<usize> {
        std::mem::take(&mut *self.rejected_indexes.lock())
    }
}

#[async_trait]
impl SinkContext for RejectionCollector {
    fn rewind(&self, partition: &TopicPartition, offset: i64) {
        self.worker.rewind(partition, offset);
    }

    fn request_commit(&self) {
        self.worker.request_commit();
    }

    async fn report(
        &self,
        record: &SinkRecord,
        _error: ConnectorError,
    ) -> Result<(), ConnectorError> {
        self.rejected_indexes.lock().extend(usize::try_from(record.original.offset).ok());
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    fn note_attempt(&self, attempt: Attempt, content: AttemptContent) {
        self.worker.note_attempt(attempt, content);
    }

    async fn current_config(&self) -> Option<Config> {
        self.worker.current_config().await
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        self.worker.publish(receipts).await
    }
}

//! The worker's services, as the engine sees them while it sends documents.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::internal::AttemptContent;
use highwater_connector::{
    Attempt, Config, ConnectorError, Receipt, SinkContext, SinkRecord, TopicPartition,
};
use parking_lot::Mutex;

/// Collects rejections instead of applying `errors.tolerance`, because a document is no record of the trail.
pub(super) struct RejectionCollector {
    worker: Arc<dyn SinkContext>,
    positions: Mutex<Vec<usize>>,
}

impl RejectionCollector {
    pub(super) fn new(worker: Arc<dyn SinkContext>) -> Self {
        Self { worker, positions: Mutex::default() }
    }

    /// Returns the positions of the writes that were rejected since the last call.
    pub(super) fn take(&self) -> Vec<usize> {
        std::mem::take(&mut *self.positions.lock())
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
        self.positions.lock().extend(usize::try_from(record.original.offset).ok());
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    fn note_attempt_of(&self, attempt: Attempt, content: AttemptContent) {
        // An operator's repeat could overwrite a newer document.
        let content = AttemptContent { rows: Vec::new(), body: content.body, repeater: None };
        self.worker.note_attempt_of(attempt, content);
    }

    async fn current_config(&self) -> Option<Config> {
        self.worker.current_config().await
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        self.worker.publish(receipts).await
    }
}

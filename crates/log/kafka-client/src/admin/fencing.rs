//! Fences transactional producers: aborts their open transactions and rejects their later writes.

use std::sync::Arc;
use std::time::Duration;

use crate::producer::transaction_coordinator::TransactionCoordinator;
use crate::{Admin, KafkaError};

/// Transaction timeout sent when fencing. Any value works, because the new epoch opens no
/// transaction.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Admin {
    /// Fences the producers that use these transactional ids. On return, their open transactions
    /// are aborted, and commits that were in progress are complete.
    ///
    /// # Errors
    /// Fails if the cluster rejects a request or is unreachable. Some producers may already be
    /// fenced.
    pub async fn fence_producers(&self, ids: &[String]) -> Result<(), KafkaError> {
        for id in ids {
            let cluster = Arc::clone(self.shared_cluster());
            let coordinator = TransactionCoordinator::new(cluster, id, TIMEOUT);
            coordinator.persist(|| coordinator.request_producer_id()).await?;
        }
        Ok(())
    }
}

//! The state that all requests of a broker share.

use std::sync::Arc;

use highwater_coordinator::Coordinator;
use highwater_storage::{Log, Partition};
use tokio::sync::{Semaphore, watch};

use crate::api_error::ApiError;
use crate::config::{BrokerConfig, Endpoint};
use crate::wire::memory_pool::MemoryPool;

/// Maximum number of concurrent password hashes across all connections. Hashing is CPU-bound.
pub(crate) const MAX_CONCURRENT_HASHES: usize = 2;

/// The shared state of the cluster's single broker.
pub(crate) struct Node {
    pub(crate) log: Log,
    pub(crate) coordinator: Coordinator,
    pub(crate) config: BrokerConfig,
    pub(crate) advertised: Endpoint,
    pub(crate) memory: MemoryPool,
    /// Limits the number of concurrent password hashes.
    pub(crate) hashing: Semaphore,
    /// True once the broker shuts down.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Node {
    /// Waits until the broker shuts down or is dropped.
    pub(crate) async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|stop| *stop).await;
    }

    /// Returns a partition, or `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist.
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ApiError> {
        self.log.partition(topic, index).ok_or_else(|| ApiError::unknown_partition(topic, index))
    }
}

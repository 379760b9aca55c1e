//! The state that all requests of a broker share.

use std::sync::Arc;

use highwater_coordinator::Coordinator;
use highwater_log::{Log, Partition};
use tokio::sync::{Semaphore, watch};

use crate::api_error::ApiError;
use crate::config::{BrokerConfig, Endpoint};
use crate::wire::memory_pool::MemoryPool;

/// So many at once, whoever sends passwords: hashing is for the processor alone.
pub(crate) const HASHED_AT_ONCE: usize = 2;

/// The one broker of the cluster.
pub(crate) struct Node {
    pub(crate) log: Log,
    pub(crate) coordinator: Coordinator,
    pub(crate) config: BrokerConfig,
    pub(crate) advertised: Endpoint,
    pub(crate) memory: MemoryPool,
    /// Passwords that are hashed at once.
    pub(crate) hashing: Semaphore,
    /// True once the broker shuts down.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Node {
    /// Waits until the broker shuts down or is dropped.
    pub(crate) async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|stop| *stop).await;
    }

    /// A partition that exists.
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ApiError> {
        self.log.partition(topic, index).ok_or_else(|| ApiError::unknown_partition(topic, index))
    }
}

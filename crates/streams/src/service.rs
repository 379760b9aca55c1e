//! The state that all requests and connections share.

use std::sync::Arc;

use highwater_kafka::KafkaError;
use tokio::sync::{Mutex, MutexGuard, Semaphore};

use crate::config::StreamsConfig;
use crate::registry::Registry;
use crate::registry::lease::Leases;
use crate::registry::store;
use crate::source::log::{Log, TopicPartition};
use crate::source::schema_cache::SchemaCache;

/// What the handlers share.
pub(crate) struct Service {
    pub(crate) config: StreamsConfig,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) registry: Arc<Registry>,
    /// Changes of resources happen one after the other. Holds up to where their topic was followed.
    pub(crate) changing: Mutex<i64>,
    /// Places for those who read back over a trail.
    pub(crate) scans: Semaphore,
    pub(crate) leases: Leases,
    pub(crate) schemas: Arc<SchemaCache>,
}

impl Service {
    /// Waits for the turn to change a stream, and takes in what other servers have changed.
    pub(crate) async fn turn(&self) -> Result<MutexGuard<'_, i64>, KafkaError> {
        let mut followed = self.changing.lock().await;
        if self.config.is_shared {
            let (log, topic) = (self.log.as_ref(), &self.config.state_topic);
            let end = log.end_offset(&TopicPartition::first(topic)).await?;
            if end != *followed {
                self.registry.follow(store::read(log, topic).await?);
                *followed = end;
            }
        }
        Ok(followed)
    }
}

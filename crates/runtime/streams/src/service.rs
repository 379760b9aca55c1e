//! The state that all requests and connections share.

use std::sync::{Arc, OnceLock};

use highwater_cdc::baseline::Baselines;
use highwater_cdc::rules::Warning;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_kafka_client::KafkaError;
use tokio::sync::{Mutex, MutexGuard, Semaphore};

use crate::api_error::ApiError;
use crate::config::StreamsConfig;
use crate::registry::lease::Leases;
use crate::registry::store;
use crate::registry::{Checker, Registry, Stream};
use crate::resource::Resource;
use crate::source::log::{Log, TopicPartition};
use crate::source::schema_cache::SchemaCache;
use crate::source::stale_tables::StaleCache;

/// The state shared by all handlers and connections.
pub(crate) struct Service {
    pub(crate) config: StreamsConfig,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) registry: Arc<Registry>,
    /// The lock that is held while a stream is created, changed or deleted. Its value is the offset
    /// up to which the topic with the stream definitions has been read.
    pub(crate) changing: Mutex<i64>,
    /// Limits how many new connections may scan a topic for their starting point at the same time.
    pub(crate) scans: Semaphore,
    /// The lock that is held while the streams' warnings are refreshed.
    pub(crate) refreshing: Mutex<()>,
    /// The lock that is held during a preview, so that one runs at a time.
    pub(crate) previews: Mutex<LastPreview>,
    pub(crate) stale_tables: StaleCache,
    pub(crate) leases: Leases,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) secrets: OnceLock<SecretLookup>,
    pub(crate) filtered_baselines: OnceLock<FilteredBaselines>,
}

/// Returns the service that finds the snapshots for a stream whose shape has a condition.
pub(crate) type FilteredBaselines =
    Box<dyn Fn(DestinationShape) -> Arc<dyn Baselines> + Send + Sync>;

/// Returns the value of a reference such as `${env:NAME}`, or the reason why it has none.
pub(crate) type SecretLookup = Box<dyn Fn(&str) -> Result<String, String> + Send + Sync>;

/// The topic of the latest preview, and the checker of its rules.
#[derive(Default)]
pub(crate) struct LastPreview {
    pub(crate) topic: String,
    pub(crate) checker: Checker,
}

impl Service {
    /// Returns a stream, even if another server has only just created it.
    pub(crate) async fn stream(&self, name: &str) -> Result<Arc<Stream>, ApiError> {
        if self.config.is_shared && self.registry.check_exists(name).is_err() {
            drop(self.lock_changes().await?);
        }
        self.registry.get(name)
    }

    /// Returns a stream's shape, with the present value of its key.
    pub(crate) fn shape(&self, resource: &Resource) -> Result<DestinationShape, ApiError> {
        let resolve = |reference| match self.secrets.get() {
            Some(lookup) => lookup(reference),
            None => Err("cannot be resolved by this server".to_owned()),
        };
        let key = resource.mask_key.as_deref().map(resolve).transpose().map_err(|why| {
            ApiError::bad_request(
                "configuration_invalid",
                format!("maskKey {why}"),
                "give the server the key",
            )
        })?;

        DestinationShape::new(resource.shape.clone(), key.as_deref()).map_err(|error| {
            ApiError::bad_request("configuration_invalid", error.what, error.remedy)
        })
    }

    /// Returns the warnings about a stream's rules and masks.
    pub(crate) async fn warnings(&self, stream: &Stream) -> Vec<Warning> {
        stream
            .checker
            .warnings(&stream.resource, Some(&stream.creation), &self.schemas, &self.config)
            .await
    }

    /// Acquires the lock for changing streams, and first loads the changes made by other servers.
    pub(crate) async fn lock_changes(&self) -> Result<MutexGuard<'_, i64>, KafkaError> {
        let mut followed = self.changing.lock().await;
        if self.config.is_shared {
            let log = self.log.as_ref();
            let topic = &self.config.state_topic;
            let end = log.end_offset(&TopicPartition::first(topic)).await?;
            if end != *followed {
                self.registry.follow(store::read(log, topic).await?);
                *followed = end;
            }
        }
        Ok(followed)
    }
}

//! The public handle that starts, mounts and stops the streams service.

use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use highwater_api::streams::StreamStatus;
use highwater_cdc::baseline::Baselines;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_connector::Finding;
use tokio::sync::{Mutex, Semaphore};

use crate::api::rest;
use crate::config::StreamsConfig;
use crate::error::StreamsError;
use crate::registry::consumers::ListedConsumer;
use crate::registry::lease::Leases;
use crate::registry::{Registry, store};
use crate::service::Service;
use crate::source::kafka_log::KafkaLog;
use crate::source::log::Log;
use crate::source::schema_cache::SchemaCache;
use crate::{doctor, retention};

/// Maximum number of new connections that may scan a topic for their starting point at the same
/// time. Further connections wait.
const MAX_CONCURRENT_SCANS: usize = 4;

/// The interval at which this server checks whether other servers have changed the stream
/// definitions.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// A handle to the service that runs all data streams of a server. Clones are cheap and refer to
/// the same service.
#[derive(Clone)]
pub struct Streams {
    pub(crate) service: Arc<Service>,
}

/// Applies the changes that other servers make to streams and consumer names, while the service
/// exists.
async fn follow(service: Weak<Service>) {
    loop {
        tokio::time::sleep(FOLLOW_EVERY).await;
        let Some(service) = service.upgrade() else { return };
        // Taking the lock loads the changed streams.
        let streams = service.lock_changes().await.map(drop);
        if let Err(error) = streams.and(service.leases.follow(service.log.as_ref()).await) {
            tracing::debug!(%error, "could not read stream changes made by other servers");
        }
    }
}

impl std::fmt::Debug for Streams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Streams")
            .field("limits", &self.service.config.limits)
            .finish_non_exhaustive()
    }
}

impl Streams {
    /// Starts the service and loads the stream definitions from the topic `config.state_topic`.
    ///
    /// # Errors
    /// Fails if that topic cannot be created or read. A stream definition that this release cannot
    /// read does not cause an error here. Requests for that stream are rejected, and the other
    /// streams work.
    pub async fn start(config: StreamsConfig) -> Result<Self, StreamsError> {
        let log = Arc::new(KafkaLog::new(&config.bootstrap));
        Self::start_over(log, config).await
    }

    /// Sets the function that resolves a stream's `maskKey`. Only the first call has an effect.
    pub fn set_secret_lookup(
        &self,
        lookup: impl Fn(&str) -> Result<String, String> + Send + Sync + 'static,
    ) {
        self.service.secrets.get_or_init(|| Box::new(lookup));
    }

    /// Sets the function that supplies the snapshots for a stream with a `where`. Only the first call
    /// has an effect.
    pub fn set_filtered_baselines(
        &self,
        baselines: impl Fn(DestinationShape) -> Arc<dyn Baselines> + Send + Sync + 'static,
    ) {
        self.service.filtered_baselines.get_or_init(|| Box::new(baselines));
    }

    pub(crate) async fn start_over(
        log: Arc<dyn Log>,
        config: StreamsConfig,
    ) -> Result<Self, StreamsError> {
        let restored = store::restore(log.as_ref(), &config.state_topic).await?;
        let streams = restored.streams.len();
        tracing::info!(streams, topic = config.state_topic, "streams restored");
        let registry = Arc::new(Registry::new(config.limits.clone(), restored));
        let changing = Mutex::default();
        let schemas = Arc::new(SchemaCache::new(log.clone()));
        let scans = Semaphore::new(MAX_CONCURRENT_SCANS);
        let claims = config.is_shared.then(|| format!("{}.consumers", config.state_topic));
        let leases = Leases::new(claims.as_deref());
        let service = Arc::new(Service {
            config,
            log,
            registry,
            changing,
            scans,
            refreshing: Mutex::default(),
            stale_tables: Default::default(),
            previews: Mutex::default(),
            leases,
            schemas,
            secrets: Default::default(),
            filtered_baselines: Default::default(),
        });
        tokio::spawn(retention::watch(Arc::downgrade(&service)));
        if service.config.is_shared {
            tokio::spawn(follow(Arc::downgrade(&service)));
        }
        Ok(Self { service })
    }

    /// Returns the HTTP routes under `/services/v2/stream…` and `/highwater/v1/streams…`.
    ///
    /// The caller must authenticate requests and reject cross-origin browser requests (rule A3 in
    /// `internals/invariants.md`). It must add the user's [`highwater_access::Session`] to
    /// each request as an extension. A request without that extension is served without checking
    /// read permissions.
    pub fn router(&self) -> Router {
        rest::router(self.service.clone())
    }

    /// Returns the entries of `GET /highwater/v1/streams`.
    pub fn status(&self) -> Vec<serde_json::Value> {
        self.statuses().iter().map(|status| serde_json::json!(status)).collect()
    }

    /// Returns the status of every stream.
    pub fn statuses(&self) -> Vec<StreamStatus> {
        crate::api::status::all(&self.service)
    }

    /// Returns the same statuses without starting a check, which would log in to the sources.
    pub fn known_statuses(&self) -> Vec<StreamStatus> {
        crate::api::status::cached_statuses(&self.service)
    }

    /// Returns the consumers whose positions retention must spare. Their estimates advance only with these calls.
    pub fn listed_consumers(&self) -> Vec<ListedConsumer> {
        self.service.registry.all().iter().flat_map(|stream| stream.listed_consumers()).collect()
    }

    /// Runs the stream health checks for `highwater doctor`.
    pub async fn examine(&self) -> Vec<Finding> {
        doctor::examine(&self.service).await
    }

    /// Closes every connection with code 1001 and returns when they are closed.
    pub async fn shutdown(&self) {
        self.service.registry.stop().await;
        self.service.log.close().await;
    }
}

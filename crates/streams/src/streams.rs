//! The public handle that starts, mounts and stops the streams service.

use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use highwater_connector::Finding;
use tokio::sync::{Mutex, Semaphore};

use crate::api::rest;
use crate::config::StreamsConfig;
use crate::doctor;
use crate::error::StreamsError;
use crate::registry::Registry;
use crate::registry::lease::Leases;
use crate::registry::store;
use crate::retention;
use crate::service::Service;
use crate::source::kafka_log::KafkaLog;
use crate::source::log::Log;
use crate::source::schema_cache::SchemaCache;

/// Connections that may read back over a trail at a time; others wait their turn.
const SCANS: usize = 4;

/// How often the changes of other servers are looked for.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// All data streams of a server. Cheap to clone; clones are the same service.
#[derive(Clone)]
pub struct Streams {
    pub(crate) service: Arc<Service>,
}

async fn follow(service: Weak<Service>) {
    loop {
        tokio::time::sleep(FOLLOW_EVERY).await;
        let Some(service) = service.upgrade() else { return };
        let streams = service.turn().await.map(drop);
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
    /// Starts the service over the log that `config` names, with the streams that the state topic
    /// holds.
    ///
    /// # Errors
    /// When the state topic cannot be made or read. A stream in it that this release cannot read is
    /// refused by name; the others work.
    pub async fn start(config: StreamsConfig) -> Result<Self, StreamsError> {
        let log = Arc::new(KafkaLog::new(&config.bootstrap));
        Self::start_over(log, config).await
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
        let scans = Semaphore::new(SCANS);
        let claims = config.is_shared.then(|| format!("{}.consumers", config.state_topic));
        let leases = Leases::new(claims.as_deref());
        let service = Arc::new(Service { config, log, registry, changing, scans, leases, schemas });
        tokio::spawn(retention::watch(Arc::downgrade(&service)));
        if service.config.is_shared {
            tokio::spawn(follow(Arc::downgrade(&service)));
        }
        Ok(Self { service })
    }

    /// The routes: `/services/v2/stream…` and `/highwater/v1/streams…`. Who may address them by a
    /// browser (rule A3) is decided in front of them, as is who may at all: a request bears the
    /// [`highwater_access::Pass`] of its user as an extension, and without one needs no grant.
    pub fn router(&self) -> Router {
        rest::router(self.service.clone())
    }

    /// Returns the entries of `GET /highwater/v1/streams`.
    pub fn status(&self) -> Vec<serde_json::Value> {
        crate::api::status::all(&self.service)
    }

    /// What an operator should know of the streams.
    pub async fn examine(&self) -> Vec<Finding> {
        doctor::examine(&self.service).await
    }

    /// Closes every connection with code 1001 and returns when they are closed.
    pub async fn shutdown(&self) {
        self.service.registry.stop().await;
        self.service.log.close().await;
    }
}

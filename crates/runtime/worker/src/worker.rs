//! The public handle to a running worker.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use highwater_cdc::baseline::Baselines;
use highwater_cdc::encode::ValueModes;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{OLD_VALUES_REPORT, OldValues};
use highwater_connector::{ConnectorError, Finding};
use highwater_kafka_client::{ErrorCode, KafkaError};
use jiff::Timestamp;
use tokio::sync::Mutex;

use crate::config::{WorkerConfig, ownership};
use crate::doctor::{connectors, kafka};
use crate::herder::sink_inputs::{EffectiveSettings, SinkInputs, TrailPosition};
use crate::herder::{
    BaselineFinder, FilteredBaselines, Herder, Reconciler, Refusal, TaskHolds, answer_barriers,
};
use crate::plugins::{Plugin, Plugins};
use crate::reporter::keep_reporting;
use crate::rest;
use crate::status::Blocked;
use crate::summary::{self, ConnectorSummary};
use crate::task::StreamCheck;
use crate::trails::{freshness, metrics};

/// The reason why a worker could not start.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// The log rejected the worker, or could not be reached within the start timeout.
    #[error("the worker cannot use the log at {bootstrap}: {source}")]
    Log {
        /// The bootstrap addresses that were tried.
        bootstrap: String,
        /// The last error from the log.
        source: KafkaError,
    },
    /// The worker group has members of another protocol type, such as Kafka Connect workers.
    #[error(
        "the worker group {group} is in use by clients that are not Highwater workers: {source}"
    )]
    GroupTaken {
        /// Name of the group.
        group: String,
        /// The group coordinator's error.
        source: KafkaError,
    },
}

/// A running worker. Cheap to clone; clones are the same worker.
#[derive(Clone)]
pub struct Worker {
    pub(crate) herder: Arc<Herder>,
    /// The task that applies the folder of connector files.
    reconciler: Arc<Mutex<Option<Reconciler>>>,
}

impl Worker {
    /// Restores the state from the log, and starts the connectors that should run.
    ///
    /// # Errors
    /// The log cannot be used within [`WorkerConfig::start_timeout`], or the worker group has
    /// members of another type.
    pub async fn start(config: WorkerConfig, connectors: Vec<Plugin>) -> Result<Self, WorkerError> {
        let plugins = Plugins::new(connectors, Vec::new());
        Self::start_with(config, plugins, TaskHolds::Only(BTreeMap::new())).await
    }

    pub(crate) async fn start_with(
        config: WorkerConfig,
        plugins: Plugins,
        holds: TaskHolds,
    ) -> Result<Self, WorkerError> {
        let bootstrap = config.bootstrap.to_string();
        let group = config.group_id.clone();
        let sharing = config.sharing.clone();
        let address = bootstrap.clone();
        // Boxed, so that callers' futures stay within the compiler's nesting limit.
        let herder = Box::pin(Herder::start(config, plugins, holds))
            .await
            .map_err(|source| WorkerError::Log { bootstrap, source })?;
        if let Some(sharing) = sharing {
            let joined = herder.group.join(sharing, Arc::clone(&herder)).await;
            joined.map_err(|source| match source.is(ErrorCode::INCONSISTENT_GROUP_PROTOCOL) {
                true => WorkerError::GroupTaken { group, source },
                false => WorkerError::Log { bootstrap: address, source },
            })?;
            herder.until_shutdown(answer_barriers(Arc::downgrade(&herder.barriers)));
            herder.until_shutdown(keep_reporting(Arc::downgrade(&herder)));
        }

        herder.until_shutdown(freshness::follow(Arc::downgrade(&herder)));
        let reconciler = Arc::new(Mutex::new(Reconciler::start(&herder)));
        Ok(Self { herder, reconciler })
    }

    /// Returns Kafka Connect's REST API. It also handles unknown paths, so a router merged with it
    /// must not have its own fallback.
    pub fn router(&self) -> Router {
        rest::router(Arc::clone(&self.herder))
    }

    /// Returns the name and state of the connector that writes a topic, on any worker. The state is
    /// RUNNING only if its tasks are running too.
    pub fn writer_of(&self, topic: &str) -> Option<(String, &'static str)> {
        let name = self.herder.registry.names().into_iter().find(|name| {
            match self.herder.registry.plan(name) {
                Ok(plan) => {
                    plan.topics.as_ref().is_some_and(|topics| ownership::writes(topics, topic))
                }
                Err(_) => self.herder.shared.active_topics.of(name).contains(topic),
            }
        })?;
        let state = self.herder.statuses.status(&name).ok()?.state();
        Some((name, state.name()))
    }

    /// Returns the service with which new consumers start from the current rows.
    pub fn baselines(&self) -> Arc<dyn Baselines> {
        Arc::<BaselineFinder>::clone(&self.herder.baselines)
    }

    /// Returns the service that finds the start of a consumer whose `shape` has a condition.
    pub fn filtered_baselines(&self, shape: DestinationShape) -> Arc<dyn Baselines> {
        Arc::new(FilteredBaselines { finder: Arc::clone(&self.herder.baselines), shape })
    }

    /// Tells the worker how to find out whether a data stream may read a topic. Until then, the worker
    /// assumes that every topic has one.
    pub fn set_stream_check(&self, has_stream: impl Fn(&str) -> bool + Send + Sync + 'static) {
        let check: Arc<StreamCheck> = Arc::new(has_stream);
        self.herder.shared.stream_check.get_or_init(|| Arc::downgrade(&check));
        // The streams refer to the worker, so a reference in its state would keep both alive.
        self.herder.until_shutdown(async move {
            let _kept = check;
            std::future::pending::<()>().await;
        });
    }

    /// Returns the status and totals of every connector, ordered by name.
    pub fn summaries(&self) -> Vec<ConnectorSummary> {
        self.herder.registry.names().iter().filter_map(|name| self.summary(name)).collect()
    }

    /// Returns the status and totals of a connector, if it exists.
    pub fn summary(&self, name: &str) -> Option<ConnectorSummary> {
        summary::of(&self.herder, name)
    }

    /// Asks the source that writes `topic` for the tables whose old rows it does not log. Returns
    /// `None` if the source does not answer.
    pub async fn old_values(&self, topic: &str) -> Option<Vec<OldValues>> {
        let Some((name, _)) = self.writer_of(topic) else { return Some(Vec::new()) };
        match self.herder.sources.report(&name, OLD_VALUES_REPORT).await {
            Ok(report) => serde_json::from_value(report).ok(),
            Err(Refusal::Unknown(..)) => Some(Vec::new()),
            Err(_) => None,
        }
    }

    /// Returns a sink's settings and the connectors that feed it, or `None` for a source.
    ///
    /// # Errors
    /// The configuration is invalid, or the log cannot be read.
    pub async fn sink_inputs(&self, name: &str) -> Result<Option<SinkInputs>, ConnectorError> {
        Box::pin(self.herder.sink_inspector.sink_inputs(name)).await
    }

    /// Returns a sink's position in the trail of connector `source`, and that source's state.
    ///
    /// # Errors
    /// A configuration is invalid, or the log cannot be read.
    pub async fn trail_position(
        &self,
        sink: &str,
        source: &str,
        trail: &str,
    ) -> Result<TrailPosition, ConnectorError> {
        Box::pin(self.herder.sink_inspector.trail_position(sink, source, trail)).await
    }

    /// Returns a connector's settings with the current values of its secrets, for work that logs
    /// in as the connector does.
    ///
    /// # Errors
    /// The configuration is invalid, or a reference cannot be resolved.
    pub async fn current_settings(&self, name: &str) -> Result<EffectiveSettings, ConnectorError> {
        Box::pin(self.herder.sink_inspector.current_settings(name)).await
    }

    /// Returns the Debezium value formats of the source that writes `topic`, if it uses them.
    pub fn value_modes(&self, topic: &str) -> Option<ValueModes> {
        // `true` skips the check that the source has a topic for each table.
        ValueModes::read(&self.herder.registry.source_writing(topic)?.config, true).ok()?
    }

    /// Returns the topic with the connectors' configurations, which contain passwords.
    pub fn configs_topic(&self) -> &str {
        &self.herder.config.configs_topic
    }

    /// Tells the worker that the log's disk is full, with the error and its start time. `None`
    /// clears the condition.
    ///
    /// Tasks cannot detect a full disk themselves, because Kafka's protocol reports only a general
    /// storage error.
    pub fn set_log_full(&self, full: Option<(ConnectorError, Timestamp)>) {
        *self.herder.runners.log_full.lock() = full.map(|(cause, since)| Blocked { cause, since });
    }

    /// Returns the metrics of all local tasks in Prometheus' text format.
    pub fn metrics(&self) -> String {
        let shared = &self.herder.shared;
        self.recovery_metric()
            + &shared.meters.text()
            + &metrics::text(&shared.freshness.lock(), Timestamp::now())
    }

    /// Returns the doctor's findings about the connectors and their sources.
    pub async fn examine(&self) -> Vec<Finding> {
        // Boxed, because a future that contains a source's connection exceeds the compiler's type
        // depth limit.
        Box::pin(connectors::examine(&self.herder)).await
    }

    /// Returns the doctor's findings about the Kafka cluster: the settings of the worker's topics,
    /// and the brokers' clocks and disks.
    pub async fn examine_cluster(&self) -> Vec<Finding> {
        Box::pin(kafka::examine(&self.herder)).await
    }

    /// Drains each task to the end of a transaction, within its drain timeout, and stops it. Target
    /// states are unchanged, so the next start resumes the connectors.
    pub async fn shutdown(&self) {
        let reconciler = self.reconciler.lock().await.take();
        if let Some(reconciler) = reconciler {
            reconciler.stop().await;
        }
        Box::pin(self.herder.shutdown()).await;
    }
}

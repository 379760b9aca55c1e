//! The parts of a worker on which the server builds pipelines: their records, the stored
//! configurations, and the pipeline files of the followed folder.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn_with_state;
use highwater_api::warnings::Acknowledgement;
use highwater_connector::{Finding, MissingFeature, Problem};
use highwater_kafka_client::KafkaError;
use serde::Deserialize;
use serde_json::Value;

use crate::config::masking::masked;
use crate::herder::TaskHolds;
use crate::plugins::Plugins;
use crate::rest::forward::forwarded;
use crate::secrets::Redactor;
use crate::status::FileProblem;
use crate::storage::config_records;
use crate::{Plugin, Worker, WorkerConfig, WorkerError};

/// A connector's configuration as it is stored. It has no `Debug`, because it holds secrets.
pub struct StoredSettings {
    /// The settings with their literal secrets and unresolved references. They must never be shown.
    pub stored: BTreeMap<String, String>,
    /// The settings as the REST API shows them.
    pub shown: BTreeMap<String, String>,
}

/// Settings whose references are resolved. It has no `Debug`, because it holds secrets.
pub struct ResolvedSettings {
    /// The settings. They must never be shown.
    pub settings: BTreeMap<String, String>,
    redactor: Redactor,
}

impl ResolvedSettings {
    /// Returns a text without the secrets that the settings referred to.
    pub fn redact(&self, text: &str) -> String {
        self.redactor.text(text)
    }
}

impl Worker {
    /// Returns true if this worker makes the changes of its group.
    pub fn leads(&self) -> bool {
        self.herder.shared.leads()
    }

    /// Makes the leader answer the changes that are sent to these routes below
    /// `/highwater/v1/pipelines/`.
    pub fn forward_to_leader<S: Clone + Send + Sync + 'static>(
        &self,
        routes: Router<S>,
    ) -> Router<S> {
        routes.route_layer(from_fn_with_state(Arc::clone(&self.herder), forwarded))
    }

    /// Returns the record of each pipeline, by name.
    pub fn pipeline_records(&self) -> BTreeMap<String, Value> {
        self.herder.registry.configs().pipelines().clone()
    }

    /// Stores a pipeline's record, or removes it.
    ///
    /// # Errors
    /// This worker is not the leader, or the log fails.
    pub async fn store_pipeline(&self, name: &str, record: Option<&Value>) -> Result<(), String> {
        let _change_lock =
            self.herder.config_log.lock_changes().await.map_err(|refusal| refusal.message())?;
        let record = config_records::put_pipeline(&self.herder.config.configs_topic, name, record);
        Box::pin(self.herder.config_log.write(vec![record]))
            .await
            .map_err(|error| error.to_string())
    }

    /// Returns a connector's configuration, if the connector exists.
    pub fn stored_settings(&self, name: &str) -> Option<StoredSettings> {
        let stored = self.herder.registry.properties(name).ok()?;
        Some(StoredSettings {
            shown: masked(self.herder.registry.plugin(&stored), &stored),
            stored,
        })
    }

    /// Resolves references under the server's allow-lists. It blocks while it reads files.
    ///
    /// # Errors
    /// Returns a problem for each reference that cannot be resolved.
    pub fn resolve_references(
        &self,
        given: &BTreeMap<String, String>,
    ) -> Result<ResolvedSettings, Vec<Problem>> {
        let resolved = self.herder.config.secrets.resolve(given)?;
        Ok(ResolvedSettings { settings: resolved.properties, redactor: resolved.redactor })
    }

    /// Returns the interval between scans of the followed folder, if there is one.
    pub fn folder_interval(&self) -> Option<Duration> {
        let config = &self.herder.config;
        config.connectors_dir.as_ref().map(|_| config.connectors_interval)
    }

    /// Returns the absolute path of the followed folder, if there is one.
    pub fn followed_folder(&self) -> Option<PathBuf> {
        std::path::absolute(self.herder.config.connectors_dir.as_ref()?).ok()
    }

    /// Returns the files of the followed folder, each with its text if it is a pipeline file.
    /// Returns `None` before the first scan.
    pub fn followed_files(&self) -> Option<BTreeMap<PathBuf, Option<String>>> {
        self.herder.folder.files()
    }

    /// Replaces the findings about pipeline files that the doctor reports.
    pub fn report_pipeline_files(&self, findings: Vec<Finding>) {
        self.herder.folder.set_pipeline_findings(findings);
    }
}

/// Returns the reason why the file of this pipeline is not applied, whichever server follows it.
pub fn file_problem(worker: &Worker, pipeline: &str) -> Option<FileProblem> {
    let herder = &worker.herder;
    let mut problems =
        herder.peers.of_peers(|peer| peer.server.as_ref()?.unapplied.get(pipeline).cloned());
    problems.extend(herder.peers.own_report.lock().unapplied.get(pipeline).cloned());

    let configs = herder.registry.configs();
    let stored = configs.pipelines().get(pipeline).and_then(|record| record.get("unapplied"));
    let stored = stored.and_then(|problem| FileProblem::deserialize(problem).ok());
    stored.or_else(|| problems.into_iter().min_by(|one, other| one.what.cmp(&other.what)))
}

/// Returns the acknowledged warnings of all pipelines.
pub fn acknowledgements(worker: &Worker) -> Vec<Acknowledgement> {
    crate::doctor::acknowledged::of_all_pipelines(&worker.herder)
}

/// Returns the [revision](Worker::revision) of each connector.
pub fn revisions(worker: &Worker) -> BTreeMap<String, u64> {
    let configs = worker.herder.registry.configs();
    configs.names().map(|name| (name.to_owned(), configs.revision(name))).collect()
}

/// Starts a worker that runs no task of `holds` until [`hold_tasks`] allows it, and that names the
/// `missing` features in its errors.
///
/// # Errors
/// Those of [`Worker::start`].
pub async fn start_held(
    config: WorkerConfig,
    connectors: Vec<Plugin>,
    missing: Vec<MissingFeature>,
    holds: TaskHolds,
) -> Result<Worker, WorkerError> {
    Worker::start_with(config, Plugins::new(connectors, missing), holds).await
}

/// Stops this worker's tasks of the held connectors, and lets the others run.
///
/// # Errors
/// The log cannot be read. The earlier holds then stay.
pub async fn hold_tasks(worker: &Worker, holds: TaskHolds) -> Result<(), KafkaError> {
    Box::pin(worker.herder.hold(holds)).await
}

/// Returns false until the worker has tried to read every file of the followed folder.
pub fn is_folder_read(worker: &Worker) -> bool {
    worker.herder.folder.is_read()
}

/// Returns the errors of the followed files that are not known to be pipeline files.
pub fn file_errors(worker: &Worker) -> BTreeMap<PathBuf, String> {
    let folder = worker.followed_folder().unwrap_or_default();
    worker.herder.folder.errors().into_iter().map(|(file, why)| (folder.join(file), why)).collect()
}

/// Returns the connector that created each topic, by the topic's id.
pub fn topic_creators(worker: &Worker) -> BTreeMap<String, String> {
    worker.herder.shared.active_topics.created.creators()
}

/// Returns the offset in a trail that a sink's consumer group had when the sink was deleted.
///
/// # Errors
/// The offsets topic cannot be read.
pub async fn deleted_sink_offset(
    worker: &Worker,
    group: &str,
    trail: &str,
) -> Result<Option<i64>, KafkaError> {
    Box::pin(worker.herder.shared.offsets.deleted_sink_offset(group, trail)).await
}

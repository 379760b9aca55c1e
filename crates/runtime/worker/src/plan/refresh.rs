//! Resolves the secret references of a task's plan again. Secrets can change while the server runs,
//! so each task start and each query of a source uses their current values.

use std::sync::Arc;

use highwater_connector::remedy::{Action, RESTART_TASK, TASK_RETRIES};
use highwater_connector::{ConnectorError, ErrorKind, Problem, advice};

use super::sink_pipeline::SinkPipeline;
use super::source_pipeline::SourcePipeline;
use super::task_plan::TaskPlan;
use crate::config::{Unanswered, WorkerConfig, keys, none_free};
use crate::plugins::{Properties, listed, no_response_error, panic_guard};
use crate::secrets::has_reference;

impl TaskPlan {
    /// Returns the plan with its secret references resolved again.
    ///
    /// # Errors
    /// A reference cannot be resolved, or its value is invalid.
    pub(crate) async fn fresh(&self, worker: &WorkerConfig) -> Result<Self, ConnectorError> {
        match self {
            Self::Source(pipeline) => Ok(Self::Source(pipeline.fresh(worker).await?)),
            Self::Sink(pipeline) => Ok(Self::Sink(pipeline.fresh(worker).await?)),
        }
    }
}

impl SourcePipeline {
    /// Returns the source pipeline with its secret references resolved again.
    ///
    /// # Errors
    /// A reference cannot be resolved, or its value is invalid.
    pub(crate) async fn fresh(
        self: &Arc<Self>,
        worker: &WorkerConfig,
    ) -> Result<Arc<Self>, ConnectorError> {
        let old = Arc::clone(self);
        let plan = move |worker: &WorkerConfig| {
            Self::plan(&old.name, old.task, &old.connector, &old.given, worker)
        };
        let new = replan_with_secrets(&self.given, worker, plan).await?;
        let endpoints = |it: &Self| {
            let partition_readers =
                it.partition_readers.iter().map(|reader| reader.partition.clone());
            let partitions: Vec<_> = partition_readers.chain([it.partition.clone()]).collect();
            (it.topics.clone(), partitions, it.connector.claims(&it.config))
        };
        require_same_endpoints(self, new, &self.name, endpoints)
    }
}

impl SinkPipeline {
    /// Returns the sink pipeline with its secret references resolved again.
    ///
    /// # Errors
    /// A reference cannot be resolved, or its value is invalid.
    pub(crate) async fn fresh(
        self: &Arc<Self>,
        worker: &WorkerConfig,
    ) -> Result<Arc<Self>, ConnectorError> {
        let old = Arc::clone(self);
        let plan = move |worker: &WorkerConfig| {
            Self::plan(&old.name, old.task, &old.connector, &old.given, worker)
        };
        let new = replan_with_secrets(&self.given, worker, plan).await?;
        require_same_endpoints(self, new, &self.name, |it| it.connector.claims(&it.config))
    }
}

/// Returns the pipeline `new`, which was rebuilt with the current secrets, or `old` if nothing was
/// rebuilt.
///
/// Fails if the two pipelines use a different source, sink or topics. `endpoints` extracts the value
/// to compare from a pipeline.
fn require_same_endpoints<T, U: PartialEq>(
    old: &Arc<T>,
    new: Option<T>,
    name: &str,
    endpoints: impl Fn(&T) -> U,
) -> Result<Arc<T>, ConnectorError> {
    match new {
        None => Ok(Arc::clone(old)),
        Some(new) if endpoints(&new) == endpoints(old) => Ok(Arc::new(new)),
        Some(_) => Err(reference_moved(name)),
    }
}

/// Calls `plan` to rebuild a pipeline with the current secrets. Returns `None` if the configuration
/// has no secret references.
///
/// Reading a secret's file can block indefinitely, so `plan` runs on a validation thread with a
/// timeout.
async fn replan_with_secrets<T: Send + 'static>(
    given: &Properties,
    worker: &WorkerConfig,
    plan: impl FnOnce(&WorkerConfig) -> Result<T, Vec<Problem>> + Send + 'static,
) -> Result<Option<T>, ConnectorError> {
    if !given.values().any(|value| has_reference(value)) {
        return Ok(None);
    }

    let given = given.clone();
    let worker = worker.clone();
    let limit = worker.source_timeout;
    let checks = worker.checks.clone();
    let work = move || {
        let resolved =
            worker.secrets.resolve(&given).map_err(|problems| secret_unavailable(&problems))?;
        // `plan` resolves the references again. If a file changed in between, the error names the
        // key.
        let planned = panic_guard::caught(|| plan(&worker));
        let planned =
            planned.map_err(|panic| panic_guard::panicked(&resolved.redactor.text(&panic)))?;
        planned.map_err(|problems| invalid_secret(&problems))
    };
    match checks.run(limit, work).await {
        Ok(planned) => planned.map(Some),
        Err(Unanswered::NoneFree(number)) => {
            Err(secret_unavailable(&[Problem::new(keys::CLASS, none_free(number))]))
        }
        Err(Unanswered::Silent) => Err(no_response_error("a request for its secrets", limit)),
        Err(Unanswered::Broken(error)) => Err(panic_guard::panicked(&error.to_string())),
    }
}

/// Returns the error for secret references that cannot be resolved. The error is retriable, because
/// a secret's file may be in the middle of being replaced.
fn secret_unavailable(problems: &[Problem]) -> ConnectorError {
    let what = format!("a secret is unavailable: {}", listed(problems));
    ConnectorError {
        remedy: advice!(
            "provide the secret at the location that the configuration refers to; {TASK_RETRIES}"
        ),
        ..ConnectorError::again("SECRET_UNAVAILABLE", ErrorKind::Configuration, what)
    }
}

fn invalid_secret(problems: &[Problem]) -> ConnectorError {
    ConnectorError::stop(
        "CONFIG_INVALID",
        ErrorKind::Configuration,
        format!(
            "a value that the configuration refers to is no longer valid: {}",
            listed(problems)
        ),
        advice!("correct the referenced value, then {RESTART_TASK}"),
    )
}

/// Returns the error for a secret reference whose new value selects a different source, sink or
/// topic.
///
/// The change is rejected because conflicts with other connectors are checked only when a
/// configuration is submitted.
fn reference_moved(name: &str) -> ConnectorError {
    ConnectorError::stop(
        "REFERENCE_MOVED",
        ErrorKind::Configuration,
        "a reference in the configuration now resolves to a different source, sink or topic than when the \
         configuration was submitted",
        advice!("submit the same configuration again: {}", Action::Update.of(name)),
    )
}

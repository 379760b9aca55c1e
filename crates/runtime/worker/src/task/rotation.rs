//! Notices that a failed task's secrets or certificates have been replaced, so that it runs again.

use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;

use crate::config::WorkerConfig;
use crate::plan::TaskPlan;
use crate::secrets::Redactor;

/// The endings of the keys that name a TLS file. Other paths, such as a sink's output, change by
/// themselves.
const TLS_KEY_SUFFIXES: [&str; 10] = [
    ".sslrootcert",
    ".sslcert",
    ".sslkey",
    ".sslcrl",
    ".ssl.key",
    ".keystore",
    ".truststore",
    ".trustStore",
    ".keystore.path",
    ".truststore.path",
];

#[derive(PartialEq, Eq)]
struct Credentials {
    secrets: Redactor,
    /// The modification time of each TLS file that exists.
    files: Vec<Option<SystemTime>>,
}

impl Credentials {
    async fn read(plan: &TaskPlan, worker: &WorkerConfig) -> Self {
        let config = match plan {
            TaskPlan::Source(pipeline) => &pipeline.config,
            TaskPlan::Sink(pipeline) => &pipeline.config,
        };
        let paths: Vec<String> = config
            .keys()
            .filter(|key| TLS_KEY_SUFFIXES.iter().any(|ending| key.ends_with(ending)))
            .filter_map(|key| config.given(key).map(str::to_owned))
            .collect();
        let mut files = Vec::new();
        for path in paths {
            // A file system can block indefinitely.
            let modified = move || std::fs::metadata(path).ok()?.modified().ok();
            files.push(worker.checks.run(worker.source_timeout, modified).await.ok().flatten());
        }
        Self { secrets: plan.redactor().clone(), files }
    }
}

/// The credentials with which a task last ran. `None` if they could not be resolved.
#[derive(Clone, Default)]
pub(super) struct UsedSecrets(Arc<Mutex<Option<Credentials>>>);

impl UsedSecrets {
    pub(super) async fn set(&self, resolved: Option<&TaskPlan>, worker: &WorkerConfig) {
        let used = match resolved {
            Some(plan) => Some(Credentials::read(plan, worker).await),
            None => None,
        };
        *self.0.lock() = used;
    }

    /// Returns true if a secret or a TLS file has changed since the last run. The same secrets are never
    /// tried twice, which could lock an account (rule R8).
    async fn are_replaced(&self, plan: &TaskPlan, worker: &WorkerConfig) -> bool {
        let Ok(fresh) = Box::pin(plan.fresh(worker)).await else { return false };
        let current = Credentials::read(&fresh, worker).await;
        *self.0.lock() != Some(current)
    }

    /// Returns true if the task ran, and its secrets were replaced meanwhile.
    pub(super) async fn were_outdated(&self, plan: &TaskPlan, worker: &WorkerConfig) -> bool {
        let has_run = self.0.lock().as_ref().is_some_and(|used| !used.secrets.is_empty());
        has_run && self.are_replaced(plan, worker).await
    }

    /// Waits until [`Self::are_replaced`].
    pub(super) async fn wait_for_replacement(&self, plan: &TaskPlan, worker: &WorkerConfig) {
        loop {
            tokio::time::sleep(worker.hold_interval).await;
            if self.are_replaced(plan, worker).await {
                return;
            }
        }
    }
}

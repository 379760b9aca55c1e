//! Periodically asks a source how much data it retains for a connector that is not running, and
//! lets the connector protect the source meanwhile.

use std::sync::Arc;

use highwater_connector::{ConnectorError, Hold};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::config::WorkerConfig;
use crate::plan::SourcePipeline;
use crate::plugins::no_response_error;
use crate::status::{Held, Status};

/// A periodic query of how much data, such as WAL, a source system retains for a connector.
#[derive(Clone, Debug)]
pub(crate) struct RetentionProbe {
    worker: WorkerConfig,
}

impl RetentionProbe {
    pub(crate) fn new(worker: &WorkerConfig) -> Self {
        Self { worker: worker.clone() }
    }

    /// Queries the source immediately and then periodically, and stores each result in `status`.
    /// Runs until dropped. Without a pipeline, does nothing.
    pub(crate) async fn run(
        self,
        pipeline: Option<Arc<SourcePipeline>>,
        status: watch::Sender<Status>,
    ) -> ! {
        let Some(pipeline) = pipeline else { std::future::pending::<!>().await };
        let has_answered = Notify::new();
        tokio::select! {
            never = self.measure(&pipeline, &status, &has_answered) => match never {},
            never = self.protect(&pipeline, &has_answered) => match never {},
        }
    }

    async fn measure(
        &self,
        pipeline: &Arc<SourcePipeline>,
        status: &watch::Sender<Status>,
        has_answered: &Notify,
    ) -> ! {
        loop {
            let hold = self.query_source(pipeline).await.map_err(|error| error.what);
            if hold.is_ok() {
                has_answered.notify_one();
            }
            status.send_modify(|status| status.held = Some(Held::now(hold)));
            tokio::time::sleep(self.worker.hold_interval).await;
        }
    }

    /// Each attempt waits for a successful query, so that a rejected login is not repeated (rule R8).
    async fn protect(&self, pipeline: &Arc<SourcePipeline>, has_answered: &Notify) -> ! {
        loop {
            has_answered.notified().await;
            let Ok(fresh) = Box::pin(pipeline.fresh(&self.worker)).await else { continue };
            match fresh.redacted(fresh.connector.protect(&fresh.config)).await {
                Ok(()) => break,
                Err(error) => tracing::warn!(%error, "the check of the idle source failed"),
            }
        }
        std::future::pending::<!>().await
    }

    pub(crate) async fn query_source(
        &self,
        pipeline: &Arc<SourcePipeline>,
    ) -> Result<Option<Hold>, ConnectorError> {
        let limit = self.worker.source_timeout;
        let pipeline = pipeline.fresh(&self.worker).await?;
        let query = pipeline.redacted(pipeline.connector.hold(&pipeline.config));
        match timeout(limit, query).await {
            Ok(hold) => Ok(hold?.map(|hold| hold.of(&pipeline.name))),
            Err(_) => Err(no_response_error("a retention check", limit)),
        }
    }
}

//! Deletes connectors, and releases their resources in the source system.

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_connector::{ConnectorError, Retry};

use super::leftovers::Leftovers;
use super::lifecycle::Lifecycle;
use crate::herder::Refusal;
use crate::herder::offsets::OffsetReader;
use crate::herder::state::{
    ConfigLog, ConnectorRegistry, GroupWork, Runners, StatusLog, StatusView, WorkerState,
};
use crate::plan::SourcePipeline;
use crate::plugins::no_response_error;
use crate::storage::{TargetState, config_records};
use crate::task::Shared;

/// Deletes connectors.
pub(crate) struct ConnectorRemover {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    work: Arc<GroupWork>,
    config_log: Arc<ConfigLog>,
    status_log: Arc<StatusLog>,
    statuses: Arc<StatusView>,
    offsets: Arc<OffsetReader>,
    leftovers: Arc<Leftovers>,
    lifecycle: Arc<Lifecycle>,
}

impl ConnectorRemover {
    pub(crate) fn new(
        state: &WorkerState,
        offsets: &Arc<OffsetReader>,
        leftovers: &Arc<Leftovers>,
        lifecycle: &Arc<Lifecycle>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            runners: Arc::clone(&state.runners),
            work: Arc::clone(&state.work),
            config_log: Arc::clone(&state.config_log),
            status_log: Arc::clone(&state.status_log),
            statuses: Arc::clone(&state.statuses),
            offsets: Arc::clone(offsets),
            leftovers: Arc::clone(leftovers),
            lifecycle: Arc::clone(lifecycle),
        }
    }

    /// Deletes a connector, but keeps its topics and offsets. Waits, up to a timeout, until its
    /// tasks have stopped.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Refusal> {
        let change_lock = self.config_log.lock_changes().await?;
        // A replication slot outlives its connector. It is recorded before the deletion, so that a
        // crash cannot lose track of it.
        Box::pin(self.leftovers.record_left_slot(name, &self.registry.properties(name)?)).await;
        // The deletion removes the plan and the runner, so everything from them is taken first.
        let stop_timeout = self.lifecycle.stop_timeout(name);
        let plan = self.registry.plan(name);
        let topic = &self.shared.worker.configs_topic;
        let mut records = config_records::delete(topic, name, self.registry.configs().tasks(name));
        // Remove the mark, so that a later connector of the same name is not attributed to the
        // file.
        if self.registry.configs().mark(name).is_some() {
            records.push(config_records::put_mark(topic, name, None));
        }

        let status = self.runners.watch(name);
        self.config_log.write(records).await.map_err(Refusal::Log)?;
        drop(change_lock);
        let tasks_stopped = async {
            if let Some(mut status) = status {
                // The runner drops the status sender when it exits.
                drop(status.wait_for(|_| false).await);
            }
            self.work.wait_until_unassigned(name).await;
        };
        drop(tokio::time::timeout(stop_timeout, tasks_stopped).await);

        // This follows the stop, because a sink's tasks commit offsets until they end.
        if let Ok(plan) = plan {
            Box::pin(self.leftovers.record_sink_offsets(&plan)).await;
        }
        Box::pin(self.forget_unless_recreated(name)).await;
        Ok(())
    }

    /// Removes a deleted connector's stored health and events. Both are stored by name, so they
    /// stay if a connector of that name was created while the tasks were stopping.
    async fn forget_unless_recreated(&self, name: &str) {
        let _change_lock = self.config_log.pause_changes().await;
        if self.registry.properties(name).is_ok() {
            return;
        }

        Box::pin(self.leftovers.forget_health(name)).await;
        Box::pin(self.status_log.forget_events(name)).await;
    }

    /// Stops a connector and releases its resources in the source system, such as a replication
    /// slot. Returns a description of the released resources.
    ///
    /// # Errors
    /// The connector does not exist, or the source rejects the request or is unreachable. After a
    /// source error, the connector stays stopped.
    pub(crate) async fn release(&self, name: &str) -> Result<Option<String>, Refusal> {
        self.lifecycle.set_target(name, TargetState::Stopped).await?;
        let _change_lock = self.config_log.lock_changes().await?;
        // This fails if the connector is still stopping, or was resumed before the lock was taken.
        let plan = self.statuses.stopped_plan(name)?;
        let tasks = plan.readers().into_iter();
        // Release concurrently, because other changes are waiting for the lock.
        let results = join_all(tasks.map(|task| self.release_task(task))).await;
        let per_task: Vec<_> = results.into_iter().collect::<Result<_, _>>()?;
        let released: Vec<String> = per_task.into_iter().flatten().collect();
        Box::pin(self.leftovers.forget_released_slot(name)).await;
        Ok((!released.is_empty()).then(|| released.join("; ")))
    }

    /// Releases the resources of one source partition, with the current values of its secrets.
    async fn release_task(&self, planned: &Arc<SourcePipeline>) -> Result<Option<String>, Refusal> {
        let pipeline = planned.fresh(&self.shared.worker).await.map_err(Refusal::Connector)?;
        let offset = self.offsets.of_partition(&pipeline).await?;
        let limit = self.shared.worker.source_timeout;
        let request = pipeline.connector.release(&pipeline.config, offset.as_ref());
        let request = pipeline.redacted(request);

        match tokio::time::timeout(limit, request).await {
            Ok(Ok(released)) => Ok(released),
            Ok(Err(error)) if error.retry == Retry::Never => {
                Err(Refusal::Connector(release_error(&pipeline.name, error)))
            }
            Ok(Err(mut error)) => {
                // The task is stopped, so nothing retries automatically.
                error.remedy = "retry when the source is reachable".into();
                Err(Refusal::Source(release_error(&pipeline.name, error)))
            }
            Err(_) => Err(Refusal::Source(release_error(
                &pipeline.name,
                no_response_error("a request to release its resources", limit),
            ))),
        }
    }
}

fn release_error(connector: &str, error: ConnectorError) -> ConnectorError {
    error.of(connector).keeping("the connector (now stopped), its topics and its offset")
}

#[cfg(test)]
mod tests {
    use highwater_cdc::HandledEvent;

    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::storage::FileMark;

    #[tokio::test]
    async fn a_deleted_connector_leaves_no_plan_runner_or_file_mark() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let mark = FileMark { file: "shelf.json".to_owned(), is_created_from_file: true };
        herder.config_editor.set_mark(SINK, Some(&mark)).await.unwrap();

        Box::pin(herder.remover.delete(SINK)).await.unwrap();
        assert!(herder.registry.plan(SINK).is_err());
        assert!(herder.runners.watch(SINK).is_none());
        assert!(herder.registry.configs().mark(SINK).is_none());
    }

    #[tokio::test]
    async fn a_deletion_keeps_the_events_of_a_recreated_connector() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let events = &herder.shared.events;
        events.add(SINK, "0", HandledEvent::now("started"));

        Box::pin(herder.remover.forget_unless_recreated(SINK)).await;
        assert_eq!(events.logs.lock().of(SINK).len(), 1);

        Box::pin(herder.remover.delete(SINK)).await.unwrap();
        assert!(events.logs.lock().of(SINK).is_empty());
    }
}

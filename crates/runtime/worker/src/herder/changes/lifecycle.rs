//! Pauses, resumes, stops and restarts connectors.
//!
//! A connector's *target state* is the one that an operator has asked for. A change writes it to
//! the configuration topic, and each worker's runners act when they read the record. Only the
//! restart of a single task is not written there.

use std::sync::Arc;
use std::time::Duration;

use highwater_kafka_client::OutgoingRecord;

use crate::distributed::Work;
use crate::herder::Refusal;
use crate::herder::state::{
    ConfigLog, ConnectorRegistry, GroupWork, Runners, StatusLog, WorkerState, wanted_tasks,
};
use crate::plugins::Properties;
use crate::status::{State, Status};
use crate::storage::{Restart, TargetState, config_records};
use crate::task::Shared;

/// Extra time that a request waits for a connector to stop, in addition to the time that its tasks
/// have to finish their transactions (the drain timeout).
const STOP_GRACE: Duration = Duration::from_secs(10);

/// Maximum time that a request waits for a connector to stop. The value leaves time to query the
/// source afterwards, within the REST client's 90 s timeout.
const MAX_STOP_WAIT: Duration = Duration::from_secs(50);

/// Changes connectors' target states, and waits for them to stop.
pub(crate) struct Lifecycle {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    work: Arc<GroupWork>,
    config_log: Arc<ConfigLog>,
    status_log: Arc<StatusLog>,
}

impl Lifecycle {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            runners: Arc::clone(&state.runners),
            work: Arc::clone(&state.work),
            config_log: Arc::clone(&state.config_log),
            status_log: Arc::clone(&state.status_log),
        }
    }

    /// Sets a connector's target state. For a stop, waits up to a timeout until the tasks have
    /// stopped, so that the offsets can be changed next.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn set_target(&self, name: &str, target: TargetState) -> Result<(), Refusal> {
        let change_lock = self.config_log.lock_changes().await?;
        self.registry
            .properties(name)
            .map_err(|_| Refusal::NotFound(format!("Unknown connector {name}")))?;
        if self.registry.configs().target(name) != target {
            self.config_log.write(self.target_records(name, target)).await.map_err(Refusal::Log)?;
        }
        drop(change_lock);
        if target == TargetState::Stopped {
            self.wait_until_stopped(name).await;
        }
        Ok(())
    }

    /// Returns the records that store a target state and its tasks. A stopped connector has none.
    fn target_records(&self, name: &str, target: TargetState) -> Vec<OutgoingRecord> {
        let topic = &self.shared.worker.configs_topic;
        match self.registry.plan(name) {
            Ok(plan) => {
                config_records::put_target(topic, name, target, wanted_tasks(target, &plan))
            }
            // An invalid configuration has no tasks in any target state.
            Err(_) => config_records::put_target(topic, name, target, &[]),
        }
    }

    /// Waits until the connector has stopped on every worker. A timeout is not an error.
    async fn wait_until_stopped(&self, name: &str) {
        let stopped = async {
            let status = self.runners.watch(name);
            if let Some(mut status) = status {
                drop(status.wait_for(|status: &Status| status.state == State::Stopped).await);
            }
            self.work.wait_until_unassigned(name).await;
            self.wait_for_stored_stop(name).await;
        };
        // Another request may have resumed or deleted the connector, in which case it never reaches
        // STOPPED.
        let mut configs = self.registry.subscribe();
        let target_changed =
            configs.wait_for(|configs| configs.target(name) != TargetState::Stopped);
        let settled = async {
            tokio::select! {
                () = stopped => {}
                _ = target_changed => {}
            }
        };
        drop(tokio::time::timeout(self.stop_timeout(name), settled).await);
    }

    /// Waits until the status topic shows the connector as stopped. Other workers answer status
    /// requests from that topic, so they would otherwise still report the connector as running.
    async fn wait_for_stored_stop(&self, name: &str) {
        // Catch up first: the last status read so far may be from an earlier stop.
        if let Err(error) = self.status_log.catch_up().await {
            tracing::debug!(%error, "the status topic could not be read to the end");
        }
        let instance = Work::Connector(name.to_owned());
        let mut statuses = self.shared.statuses.subscribe();
        let stopped = statuses.wait_for(|statuses| {
            statuses.get(&instance).is_some_and(|stored| stored.state == State::Stopped)
        });
        drop(stopped.await);
    }

    /// Returns the time to wait for a connector to stop, based on its drain timeout.
    pub(crate) fn stop_timeout(&self, name: &str) -> Duration {
        let planned = self.registry.plan(name).map(|plan| plan.settings.drain_timeout);
        capped_stop_timeout(planned.unwrap_or(self.shared.worker.drain_timeout))
    }

    /// Restarts a connector and, if requested, its tasks. Each task is drained first.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn restart(&self, name: &str, restart: Restart) -> Result<(), Refusal> {
        let _change_lock = self.config_log.lock_changes().await?;
        self.require_connector(name)?;
        let record = config_records::restart(&self.shared.worker.configs_topic, name, restart);
        self.config_log.write(vec![record]).await.map_err(Refusal::Log)?;
        // A connector whose configuration was invalid before may have tasks now.
        let changed = self.registry.changed_tasks(name);
        if changed.is_empty() {
            Ok(())
        } else {
            self.config_log.write(changed).await.map_err(Refusal::Log)
        }
    }

    /// Drains and restarts a task that runs on this worker.
    ///
    /// # Errors
    /// The connector or task does not exist, or the task is being moved between workers.
    pub(crate) fn restart_task(&self, name: &str, id: u32) -> Result<(), Refusal> {
        self.require_connector(name)?;
        let is_here = self.runners.restart(name, |task, _| task == id);
        if is_here { Ok(()) } else { Err(Refusal::rebalancing()) }
    }

    /// Returns a connector's configuration, or the error for an unknown connector.
    fn require_connector(&self, name: &str) -> Result<Properties, Refusal> {
        self.registry
            .properties(name)
            .map_err(|_| Refusal::NotFound(format!("Unknown connector: {name}")))
    }
}

fn capped_stop_timeout(drain: Duration) -> Duration {
    (drain + STOP_GRACE).min(MAX_STOP_WAIT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};

    #[test]
    fn stop_timeout_exceeds_the_drain_timeout_up_to_a_limit() {
        let bound = |seconds| capped_stop_timeout(Duration::from_secs(seconds)).as_secs();
        assert_eq!([5, 30, 600].map(bound), [15, 40, 50]);
    }

    #[tokio::test]
    async fn resuming_stores_the_tasks_that_a_stopped_connector_lacks() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        assert_eq!(herder.registry.configs().task_count(SINK), 0);

        herder.lifecycle.set_target(SINK, TargetState::Started).await.unwrap();
        assert_eq!(herder.registry.configs().task_count(SINK), 1);
    }
}

//! Applies operators' changes to connectors. Each change is written to the log before the runners
//! receive it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_connector::text::ROW_DATA_START;
use highwater_connector::{CONNECTOR_NAME, ConnectorError, Problem, Retry};
use highwater_kafka::OutgoingRecord;

use super::Herder;
use super::error::Refusal;
use super::restore::wanted_tasks;
use super::validation::Admitted;
use crate::config::edit::{Patch, patched};
use crate::config::{debezium, keys, ownership};
use crate::connectors_dir::Declaration;
use crate::distributed::Work;
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::{Properties, no_response_error};
use crate::status::{State, Status};
use crate::storage::{FileMark, Restart, StoredStatuses, TargetState, config_records};

/// Extra time that a request waits for a connector to stop, in addition to the time that its tasks
/// have to finish their transactions (the drain timeout).
const STOP_GRACE: Duration = Duration::from_secs(10);

/// Maximum time that a request waits for a connector to stop. The value leaves time to query the
/// source afterwards, within the REST client's 90 s timeout.
const MAX_STOP_WAIT: Duration = Duration::from_secs(50);

/// Whether a configuration created a connector or updated one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Put {
    Created,
    Updated,
}

impl Herder {
    /// Creates a connector.
    ///
    /// # Errors
    /// The name is taken, the configuration is invalid, or the log fails.
    pub(crate) async fn create(
        &self,
        name: &str,
        properties: Properties,
        target: TargetState,
    ) -> Result<(), Refusal> {
        let admitted = self.admit(name, || Ok(properties.clone())).await?;
        if self.configs().properties(name).is_some() {
            return Err(Refusal::Exists(format!("Connector {name} already exists")));
        }
        check_new_names(&admitted.plan)?;
        self.put(name, target, admitted).await
    }

    /// Replaces a connector's configuration, creating the connector if it does not exist.
    ///
    /// # Errors
    /// The configuration is invalid, or the log fails.
    pub(crate) async fn put_config(
        &self,
        name: &str,
        properties: Properties,
    ) -> Result<Put, Refusal> {
        let admitted = self.admit(name, || Ok(properties.clone())).await?;
        let put = match self.configs().properties(name) {
            Some(_) => Put::Updated,
            None => check_new_names(&admitted.plan).map(|()| Put::Created)?,
        };
        let target = self.configs().target(name);
        self.put(name, target, admitted).await?;
        Ok(put)
    }

    /// Changes some keys of a connector's configuration; `None` removes a key (KIP-477).
    ///
    /// # Errors
    /// The connector does not exist, it no longer has the given `revision`, the configuration is
    /// invalid, or the log fails.
    pub(crate) async fn patch_config(
        &self,
        name: &str,
        patch: &Patch,
        revision: Option<&str>,
    ) -> Result<(), Refusal> {
        let wanted = || Ok(patched(self.properties_at(name, revision)?, patch));
        let admitted = self.admit(name, wanted).await?;
        let target = self.configs().target(name);
        self.put(name, target, admitted).await
    }

    /// Creates or updates a connector from its file.
    ///
    /// The connector is recorded as managed by the file before its configuration is written.
    /// Otherwise a crash between the two writes would leave a connector that is not deleted with
    /// its file.
    ///
    /// # Errors
    /// The configuration is invalid, or the log fails.
    pub(crate) async fn declare(
        &self,
        declaration: &Declaration,
        mark: &FileMark,
    ) -> Result<(), Refusal> {
        let Declaration { name, properties, target, .. } = declaration;
        if self.configs().mark(name) != Some(mark) {
            self.set_mark(name, Some(mark)).await?;
        }
        let stored = self.configs().properties(name).map(debezium::as_given);
        match stored {
            None => self.create(name, properties.clone(), *target).await,
            Some(stored) if stored == *properties => Ok(()),
            Some(_) => self.put_config(name, properties.clone()).await.map(drop),
        }
    }

    /// Records which file manages a connector. `None` records that no file does.
    ///
    /// # Errors
    /// The log fails.
    pub(crate) async fn set_mark(
        &self,
        name: &str,
        mark: Option<&FileMark>,
    ) -> Result<(), Refusal> {
        let _turn = self.lock_changes().await?;
        let record = config_records::put_mark(&self.config.configs_topic, name, mark);
        self.write(vec![record]).await.map_err(Refusal::Log)
    }

    /// Stores a validated configuration. For a new connector, first removes the audit, the removal evidence
    /// and the events of a deleted one of its name. The offsets stay.
    async fn put(
        &self,
        name: &str,
        target: TargetState,
        Admitted { turn: _turn, properties, plan }: Admitted<'_>,
    ) -> Result<(), Refusal> {
        // The audit of a deleted sink is removed with a delay, and must not pass to a new one.
        if self.configs().properties(name).is_none() && self.shared.audits.of(name).is_some() {
            self.store_audit(name, None).await.map_err(Refusal::Log)?;
        }
        if self.configs().properties(name).is_none() {
            self.clear_removal_evidence(name).await.map_err(Refusal::Source)?;
            Box::pin(self.forget_events(name)).await;
        }
        let topic = &self.config.configs_topic;
        let tasks = wanted_tasks(target, &plan);
        let records = config_records::put_connector(topic, name, &properties, target, tasks);
        // Like every other worker, this one plans the connector only when it reads the records
        // back.
        self.write(records).await.map_err(Refusal::Log)
    }

    /// Deletes a connector, but keeps its topics and offsets. Waits, up to a timeout, until its
    /// tasks have stopped.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Refusal> {
        let turn = self.lock_changes().await?;
        // The slot is stored first, so that a crash cannot lose track of it.
        Box::pin(self.record_left_slot(name, &self.properties(name)?)).await;
        let stop_timeout = self.stop_timeout(name);
        let plan = self.plan(name);
        let topic = &self.config.configs_topic;
        let mut records = config_records::delete(topic, name, self.configs().tasks(name));
        // Remove the mark, so that a later connector of the same name is not attributed to the
        // file.
        if self.configs().mark(name).is_some() {
            records.push(config_records::put_mark(topic, name, None));
        }

        let status = self.runners.watch(name);
        self.write(records).await.map_err(Refusal::Log)?;
        drop(turn);
        let tasks_stopped = async {
            if let Some(mut status) = status {
                // The runner drops the status sender when it exits.
                drop(status.wait_for(|_| false).await);
            }
            self.wait_for_others(name).await;
        };
        drop(tokio::time::timeout(stop_timeout, tasks_stopped).await);
        if let Ok(plan) = plan {
            Box::pin(self.record_sink_offsets(&plan)).await;
        }
        Box::pin(self.forget_health(name)).await;
        Box::pin(self.forget_events(name)).await;
        Ok(())
    }

    /// Deletes a connector's events, so that a later connector of its name does not show them.
    async fn forget_events(&self, name: &str) {
        for tombstone in self.shared.events.forget(name).await {
            if let Err(error) = self.write_status(tombstone).await {
                return tracing::warn!(%error, connector = name, "its recent events were not deleted");
            }
        }
    }

    /// Sets a connector's target state. For a stop, waits up to a timeout until the tasks have
    /// stopped, so that the offsets can be changed next.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn set_target(&self, name: &str, target: TargetState) -> Result<(), Refusal> {
        let turn = self.lock_changes().await?;
        let unknown = || Refusal::NotFound(format!("Unknown connector {name}"));
        self.properties(name).map_err(|_| unknown())?;
        if self.configs().target(name) != target {
            self.write(self.target_records(name, target)).await.map_err(Refusal::Log)?;
        }
        drop(turn);
        if target == TargetState::Stopped {
            self.wait_until_stopped(name).await;
        }
        Ok(())
    }

    fn target_records(&self, name: &str, target: TargetState) -> Vec<OutgoingRecord> {
        let topic = &self.config.configs_topic;
        match self.plan(name) {
            Ok(plan) => {
                config_records::put_target(topic, name, target, wanted_tasks(target, &plan))
            }
            // An invalid configuration has no tasks in any target state.
            Err(_) => config_records::put_target(topic, name, target, &[]),
        }
    }

    /// Stops a connector and releases its resources in the source system, such as a replication
    /// slot. Returns a description of the released resources.
    ///
    /// # Errors
    /// The connector does not exist, or the source rejects the request or is unreachable. After a
    /// source error, the connector stays stopped.
    pub(crate) async fn release(&self, name: &str) -> Result<Option<String>, Refusal> {
        self.set_target(name, TargetState::Stopped).await?;
        let _turn = self.lock_changes().await?;
        let plan = self.stopped(name)?;
        let tasks = plan.readers().into_iter();
        // Release concurrently, because other changes are waiting for the lock.
        let results = join_all(tasks.map(|task| self.release_task(task))).await;
        let per_task: Vec<_> = results.into_iter().collect::<Result<_, _>>()?;
        let released: Vec<String> = per_task.into_iter().flatten().collect();
        Box::pin(self.forget_released_slot(name)).await;
        Ok((!released.is_empty()).then(|| released.join("; ")))
    }

    async fn release_task(&self, planned: &Arc<SourcePipeline>) -> Result<Option<String>, Refusal> {
        let pipeline = planned.fresh(&self.config).await.map_err(Refusal::Connector)?;
        let offset = self.offset_of(&pipeline).await?;
        let limit = self.config.source_timeout;
        let request = pipeline.connector.release(&pipeline.config, offset.as_ref());
        let request = pipeline.redacted(request);
        let with_context = |error: ConnectorError| {
            let kept = "the connector (now stopped), its topics and its offset";
            error.of(&pipeline.name).keeping(kept)
        };
        match tokio::time::timeout(limit, request).await {
            Ok(Ok(released)) => Ok(released),
            Ok(Err(error)) if error.retry == Retry::Never => {
                Err(Refusal::Connector(with_context(error)))
            }
            Ok(Err(mut error)) => {
                // The task is stopped, so nothing retries automatically.
                error.remedy = "retry when the source is reachable".to_owned();
                Err(Refusal::Source(with_context(error)))
            }
            Err(_) => Err(Refusal::Source(with_context(no_response_error(
                "a request to release its resources",
                limit,
            )))),
        }
    }

    async fn wait_until_stopped(&self, name: &str) {
        let stopped = async {
            let status = self.runners.watch(name);
            if let Some(mut status) = status {
                drop(status.wait_for(|status: &Status| status.state == State::Stopped).await);
            }
            self.wait_for_others(name).await;
            self.wait_for_stored_stop(name).await;
        };
        // Another request may have resumed or deleted the connector, in which case it never reaches
        // STOPPED.
        let mut configs = self.configs.subscribe();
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
        if let Err(error) = self.read_statuses().await {
            tracing::debug!(%error, "the status topic could not be read to the end");
        }
        let instance = Work::Connector(name.to_owned());
        let is_stopped = |statuses: &StoredStatuses| {
            statuses.get(&instance).is_some_and(|stored| stored.state == State::Stopped)
        };
        drop(self.shared.statuses.subscribe().wait_for(is_stopped).await);
    }

    /// Waits until no other worker has a task of the connector.
    async fn wait_for_others(&self, name: &str) {
        drop(self.round.subscribe().wait_for(|round| !round.has_tasks_of(name)).await);
    }

    /// Returns the time to wait for a connector to stop, based on its drain timeout.
    fn stop_timeout(&self, name: &str) -> Duration {
        let planned = self.plan(name).map(|plan| plan.settings.drain_timeout);
        capped_stop_timeout(planned.unwrap_or(self.config.drain_timeout))
    }

    /// Restarts a connector and, if requested, its tasks. Each task is drained first.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn restart(&self, name: &str, restart: Restart) -> Result<(), Refusal> {
        let _turn = self.lock_changes().await?;
        self.require_connector(name)?;
        let record = config_records::restart(&self.config.configs_topic, name, restart);
        self.write(vec![record]).await.map_err(Refusal::Log)?;
        // A connector whose configuration was invalid before may have tasks now.
        let changed = self.changed_tasks(name);
        if changed.is_empty() { Ok(()) } else { self.write(changed).await.map_err(Refusal::Log) }
    }

    /// Clears the stored warnings of one task of a sink, or with `None` of all its tasks.
    ///
    /// # Errors
    /// The log fails.
    pub(crate) async fn clear_shortfall(
        &self,
        name: &str,
        task: Option<u32>,
    ) -> Result<(), Refusal> {
        if self.plan(name).is_ok_and(|plan| plan.sink().is_some()) {
            let removals = Box::pin(self.shared.offsets.shortfall_removals(name, task)).await;
            let removals = removals.map_err(Refusal::Unread)?;
            if !removals.is_empty() {
                Box::pin(self.shared.journal.write(removals)).await.map_err(Refusal::Log)?;
                tracing::warn!(
                    connector = name,
                    "the warnings of undelivered changes were cleared"
                );
            }
        }
        Ok(())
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
        let unknown = |_| Refusal::NotFound(format!("Unknown connector: {name}"));
        self.properties(name).map_err(unknown)
    }
}

/// Rejects a new connector's name or topic names if commands, URLs or error messages cannot handle
/// them. Connectors that earlier releases stored keep their names.
fn check_new_names(Plan { name, topics, .. }: &Plan) -> Result<(), Refusal> {
    if let Some(problem) = topics.as_ref().and_then(ownership::unusable) {
        return Err(Refusal::Invalid(vec![problem]));
    }
    let rule = if name.starts_with('-') && name != "-" {
        "must not begin with a hyphen, which commands read as an option"
    } else if matches!(name.as_str(), "." | "..") {
        "must not be . or .., which HTTP clients remove from a URL"
    } else if name.contains(ROW_DATA_START) || name.contains(CONNECTOR_NAME) {
        "must not contain ⟦⟦ or <connector>, which are placeholders in error messages"
    } else {
        return Ok(());
    };
    Err(Refusal::Invalid(vec![Problem::new(keys::NAME, rule)]))
}

fn capped_stop_timeout(drain: Duration) -> Duration {
    (drain + STOP_GRACE).min(MAX_STOP_WAIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_timeout_exceeds_the_drain_timeout_up_to_a_limit() {
        let bound = |seconds| capped_stop_timeout(Duration::from_secs(seconds)).as_secs();
        assert_eq!([5, 30, 600].map(bound), [15, 40, 50]);
    }
}

//! Combines the local runners, the status topic and the other servers' reports into one status of
//! each connector.
//!
//! A connector has one status for its *instance*, the connector itself, and one for each task. Each
//! can run on another worker. *Freshness facts* are named texts that tell how current its data is.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_api::InstanceStatus;
use serde_json::{Map, Value};

use super::group_work::GroupWork;
use super::peers::Peers;
use super::registry::ConnectorRegistry;
use super::runners::Runners;
use crate::distributed::{LocalAssignment, Work};
use crate::herder::Refusal;
use crate::plan::Plan;
use crate::status::{ConnectorStatus, KnownStatus, State, Status, StoredStatus};
use crate::storage::{TargetState, status_store};
use crate::task::Shared;

/// The facts that promise a sink's completeness up to a time. Each server measures them for the sources
/// that it runs, so the sink has the earliest time, and none if any measurement lacks one.
const GUARANTEED_TIMES: [&str; 2] = ["complete_until", "delivered_until"];

/// Reports the status of any connector, wherever it runs.
pub(crate) struct StatusView {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    peers: Arc<Peers>,
    work: Arc<GroupWork>,
}

impl StatusView {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        registry: &Arc<ConnectorRegistry>,
        runners: &Arc<Runners>,
        peers: &Arc<Peers>,
        work: &Arc<GroupWork>,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            registry: Arc::clone(registry),
            runners: Arc::clone(runners),
            peers: Arc::clone(peers),
            work: Arc::clone(work),
        }
    }

    /// Returns a connector's status, as far as this worker knows it.
    ///
    /// # Errors
    /// The connector does not exist.
    pub(crate) fn status(&self, name: &str) -> Result<ConnectorStatus, Refusal> {
        let instance = Work::Connector(name.to_owned());
        let (own, assignment) = self.runners.statuses(name);
        let (own_instance, own_tasks) = own.unzip();
        let stored_statuses = self.shared.statuses.borrow();

        // For work that is assigned here, the runner is more recent than the status topic.
        let mut tasks = BTreeMap::new();
        for (id, stored) in status_store::of_connector(&stored_statuses, name) {
            let task = Work::Task(name.to_owned(), id);
            if !assignment.has(&task) {
                tasks.insert(id, self.known_from_topic(&task, stored, &assignment));
            }
        }
        let own_tasks = own_tasks.into_iter().flatten();
        tasks.extend(own_tasks.map(|(id, status)| (id, KnownStatus::Here(status.into()))));

        let exists = self.registry.configs().properties(name).is_some();
        let connector = match (own_instance, stored_statuses.get(&instance)) {
            (Some(own), _) if assignment.has(&instance) => KnownStatus::Here(own.into()),
            (_, Some(stored)) => self.known_from_topic(&instance, stored, &assignment),
            // A connector that has not been assigned yet still exists.
            (_, None) if exists => KnownStatus::Here(Status::unassigned().into()),
            (_, None) => {
                return Err(Refusal::NotFound(format!("No status found for connector {name}")));
            }
        };
        Ok(ConnectorStatus { connector, tasks })
    }

    /// Returns the status of work that no runner of this worker reports.
    fn known_from_topic(
        &self,
        work: &Work,
        stored: &StoredStatus,
        assignment: &LocalAssignment,
    ) -> KnownStatus {
        let status = self.peers.remote_status(work, stored, assignment);
        // This worker wrote the status earlier, for work that it no longer owns.
        if status.stored.worker_id == self.shared.worker.worker_id {
            return KnownStatus::Here(Status::released().into());
        }
        KnownStatus::Remote(status)
    }

    /// Returns a connector's plan if the connector has fully stopped, so that its offsets may be
    /// changed.
    pub(crate) fn stopped_plan(&self, name: &str) -> Result<Arc<Plan>, Refusal> {
        self.registry.properties(name)?;
        let has_stopped = self.status(name)?.connector.state() == State::Stopped
            && !self.runners.has_tasks_of(name)
            && !self.work.may_run_tasks_of(name);
        if self.registry.configs().target(name) != TargetState::Stopped || !has_stopped {
            return Err(Refusal::NotStopped(name.to_owned()));
        }
        self.registry.plan(name).map_err(Refusal::Invalid)
    }

    /// Returns the facts about a connector's freshness, if this server measures it.
    pub(crate) fn measured_freshness(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let facts = self.shared.freshness.lock().get(name)?.facts();
        Some(facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// Adds the freshness facts of all servers to `highwater.facts` in a connector instance's status.
    /// Except for the [`GUARANTEED_TIMES`], this server's value takes precedence.
    pub(crate) fn add_freshness(&self, name: &str, status: &mut InstanceStatus) {
        let mut measured = self.peers.of_peers(|peer| peer.connectors.get(name)?.freshness.clone());
        measured.extend(self.measured_freshness(name));
        if measured.iter().all(BTreeMap::is_empty) {
            return;
        }

        let Some(highwater_fields) = status.highwater.as_object_mut() else { return };
        let Value::Object(facts) =
            highwater_fields.entry("facts").or_insert_with(|| Map::new().into())
        else {
            return;
        };
        facts
            .extend(measured.iter().flatten().map(|(name, it)| (name.clone(), it.as_str().into())));

        for time_fact in GUARANTEED_TIMES {
            // The times have one format, so they sort as text. A missing one sorts first, as `None`.
            match measured.iter().map(|facts| facts.get(time_fact)).min().flatten() {
                Some(earliest) => facts.insert(time_fact.to_owned(), earliest.as_str().into()),
                None => facts.remove(time_fact),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::storage::StoredStatuses;

    #[tokio::test]
    async fn an_own_stored_status_does_not_count_after_the_assignment_is_lost() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        assert!(herder.statuses.stopped_plan(SINK).is_ok());

        herder.runners.assign(LocalAssignment::Out);
        let instance = Work::Connector(SINK.to_owned());
        let stored = StoredStatus {
            state: State::Stopped,
            trace: None,
            error: None,
            worker_id: herder.config.worker_id.clone(),
            generation: 1,
            version: None,
        };
        herder.shared.statuses.send_replace(StoredStatuses::from([(instance, stored)]));
        assert_eq!(herder.statuses.status(SINK).unwrap().connector.state(), State::Unassigned);
        assert!(matches!(herder.statuses.stopped_plan(SINK), Err(Refusal::NotStopped(_))));
        assert!(matches!(herder.statuses.status("absent"), Err(Refusal::NotFound(_))));
    }
}

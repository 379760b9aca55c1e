//! Decides the desired state of each connector on this worker, and sends it to the runner.
//!
//! A *runner* starts and stops one connector's tasks. A *portion* is the part of a connector that
//! is assigned to this worker. A *hold* keeps a started connector's tasks from running, so that a
//! pipeline file's column exclusions apply before any record is read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::connector_runner::ConnectorCommand;
use super::group_work::GroupWork;
use super::registry::{ConnectorRegistry, unplannable};
use super::runners::Runners;
use crate::distributed::Portion;
use crate::status::State;
use crate::storage::{Restart, TargetState};

/// The connectors whose tasks this worker must not run yet (rule U11).
#[derive(Clone)]
pub enum TaskHolds {
    /// All of them, until the server has read its pipeline files.
    All,
    /// These, each with the reason.
    Only(BTreeMap<String, String>),
}

impl TaskHolds {
    fn reason(&self, name: &str) -> Option<String> {
        match self {
            Self::All => Some("Waiting until the server has read its pipeline files".to_owned()),
            Self::Only(reasons) => reasons.get(name).cloned(),
        }
    }
}

/// Keeps the runners in line with the registry, the assignment and the holds.
pub(crate) struct Supervisor {
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    work: Arc<GroupWork>,
    holds: Mutex<TaskHolds>,
}

impl Supervisor {
    pub(crate) fn new(
        registry: &Arc<ConnectorRegistry>,
        runners: &Arc<Runners>,
        work: &Arc<GroupWork>,
        holds: TaskHolds,
    ) -> Self {
        Self {
            registry: Arc::clone(registry),
            runners: Arc::clone(runners),
            work: Arc::clone(work),
            holds: Mutex::new(holds),
        }
    }

    /// Replaces the holds, and updates the runners whose hold has changed.
    pub(crate) fn replace_holds(&self, holds: &TaskHolds) {
        let earlier = std::mem::replace(&mut *self.holds.lock(), holds.clone());
        for name in self.registry.names() {
            if earlier.reason(&name) != holds.reason(&name) {
                self.update_runner(&name);
            }
        }
    }

    /// Sends each connector's desired state to its runner.
    pub(crate) fn update_all_runners(&self) {
        self.registry.names().iter().for_each(|name| self.update_runner(name));
    }

    /// Sends a connector's desired state to its runner.
    pub(crate) fn update_runner(&self, name: &str) {
        self.runners.steer(name, |portion| self.desired_state(name, portion));
    }

    fn desired_state(&self, name: &str, portion: Portion) -> ConnectorCommand {
        let target = self.registry.configs().target(name);
        match (target, self.registry.plan(name)) {
            (TargetState::Stopped, plan) => ConnectorCommand::Stop(plan.ok(), portion),
            (TargetState::Started, Ok(plan)) => match self.holds.lock().reason(name) {
                Some(reason) => ConnectorCommand::Wait(reason, portion),
                None => ConnectorCommand::Run(plan, portion),
            },
            (TargetState::Paused, Ok(plan)) => ConnectorCommand::Pause(plan, portion),
            (_, Err(problems)) => {
                let error = self.registry.feature_error(name);
                let error = error.unwrap_or_else(|| unplannable(name, &problems));
                ConnectorCommand::Refuse(error, portion)
            }
        }
    }

    /// Brings a connector's plan and runner in line with its stored configuration.
    pub(crate) async fn settle(&self, name: &str) {
        let exists = self.registry.configs().properties(name).is_some();
        if exists {
            self.registry.replan(name).await;
            self.update_runner(name);
        } else {
            self.registry.plans.remove(name);
            self.runners.vanish(name);
        }
        self.work.update_wanted();
    }

    /// Handles a restart request. An invalid configuration is planned again first.
    pub(crate) async fn apply_restart(&self, name: &str, restart: Restart) {
        if self.registry.plan(name).is_err() {
            self.registry.replan(name).await;
            self.update_runner(name);
            self.work.update_wanted();
        }
        if restart.tasks {
            self.runners
                .restart(name, |_, status| !restart.only_failed || status.state == State::Failed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};

    #[tokio::test]
    async fn a_hold_affects_only_the_connector_that_it_names() {
        let (_log, herder) = herder_with_sink(TargetState::Started).await;
        let supervisor = &herder.supervisor;

        *supervisor.holds.lock() =
            TaskHolds::Only(BTreeMap::from([(SINK.to_owned(), "why".to_owned())]));
        let command = supervisor.desired_state(SINK, Portion::All);
        assert!(matches!(command, ConnectorCommand::Wait(reason, _) if reason == "why"));

        *supervisor.holds.lock() =
            TaskHolds::Only(BTreeMap::from([("other".to_owned(), "why".to_owned())]));
        assert!(matches!(supervisor.desired_state(SINK, Portion::All), ConnectorCommand::Run(..)));
    }
}

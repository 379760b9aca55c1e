//! The set of runners on this worker. A runner is an async task that keeps one connector in its
//! target state.
//!
//! One lock protects both the runners and the worker's assignment, so that a task that was just
//! revoked is never started.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::connector_runner::{ConnectorCommand, Handle, Here};
use crate::distributed::{LocalAssignment, Portion};
use crate::status::{Blocked, State, Status, unconfirmed_since};
use crate::task::Shared;

/// Task statuses by task ID.
pub(crate) type TaskStatuses = BTreeMap<u32, Status>;

/// The runners of all connectors that have a part on this worker.
pub(crate) struct Runners {
    shared: Arc<Shared>,
    runner_set: Mutex<RunnerSet>,
    /// Set while the embedded log is full.
    pub(crate) log_full: Mutex<Option<Blocked>>,
}

#[derive(Default)]
struct RunnerSet {
    running: BTreeMap<String, Handle>,
    /// Runners of revoked or deleted connectors that have not exited yet. A new runner of the same
    /// name waits for its predecessor.
    leaving: BTreeMap<String, JoinHandle<()>>,
}

impl Runners {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            runner_set: Mutex::default(),
            log_full: Mutex::default(),
        }
    }

    /// Replaces this worker's assignment.
    pub(crate) fn assign(&self, assignment: LocalAssignment) {
        let _runner_set = self.runner_set.lock();
        self.shared.assignment.send_replace(assignment);
    }

    /// Sends the desired state to a connector's runner, spawning one if needed. If no part of the
    /// connector is assigned here, stops the runner instead.
    pub(crate) fn steer(&self, name: &str, command: impl FnOnce(Portion) -> ConnectorCommand) {
        let mut runner_set = self.runner_set.lock();
        let portion = self.shared.assignment.borrow().portion(name);
        if portion.is_empty() {
            runner_set.leave(name, ConnectorCommand::Leave);
            return;
        }
        let command = command(portion);
        match runner_set.running.get(name) {
            Some(handle) => handle.send(command),
            None => {
                let predecessor = runner_set.leaving.remove(name);
                let handle = Handle::spawn(name, command, Arc::clone(&self.shared), predecessor);
                runner_set.running.insert(name.to_owned(), handle);
            }
        }
    }

    /// Stops the runner of a deleted connector.
    pub(crate) fn vanish(&self, name: &str) {
        self.runner_set.lock().leave(name, ConnectorCommand::Vanish);
    }

    /// Drains all tasks, and waits until all runners have exited.
    pub(crate) async fn end_all(&self) {
        let RunnerSet { running, leaving } = std::mem::take(&mut *self.runner_set.lock());
        let ending: Vec<_> =
            running.into_values().map(|it| it.end(ConnectorCommand::Leave)).collect();
        for ended in ending.into_iter().chain(leaving.into_values()) {
            drop(ended.await);
        }
    }

    /// Waits for the exiting runners of connectors that have no part assigned here.
    pub(crate) async fn wait_for_unassigned(&self) {
        let unassigned: Vec<_> = {
            let mut runner_set = self.runner_set.lock();
            let assignment = self.shared.assignment.borrow().clone();
            let (still_assigned, unassigned) = std::mem::take(&mut runner_set.leaving)
                .into_iter()
                .partition(|(name, _)| !assignment.portion(name).is_empty());
            runner_set.leaving = still_assigned;
            BTreeMap::into_values(unassigned).collect()
        };
        for ended in unassigned {
            drop(ended.await);
        }
    }

    /// Returns one entry for each connector that has a runner. An entry has the connector's name, a
    /// channel that reports what is running on this worker, and what is assigned to this worker.
    pub(crate) fn portions(&self) -> Vec<(String, watch::Receiver<Here>, Portion)> {
        let runner_set = self.runner_set.lock();
        let assignment = self.shared.assignment.borrow();
        let running = runner_set.running.iter();
        running
            .map(|(name, handle)| (name.clone(), handle.watch_here(), assignment.portion(name)))
            .collect()
    }

    /// Returns the statuses of a connector and its local tasks, if it has a runner here, together
    /// with the current assignment.
    pub(crate) fn statuses(&self, name: &str) -> (Option<(Status, TaskStatuses)>, LocalAssignment) {
        let runner_set = self.runner_set.lock();
        let here = runner_set.running.get(name).map(|handle| {
            let mut own = handle.status();
            own.facts
                .extend(self.shared.freshness.lock().get(name).iter().flat_map(|it| it.facts()));
            (own, self.tasks_of(name, handle))
        });
        (here, self.shared.assignment.borrow().clone())
    }

    /// Returns the statuses of all local tasks, by connector name.
    pub(crate) fn tasks(&self) -> BTreeMap<String, TaskStatuses> {
        let runner_set = self.runner_set.lock();
        runner_set
            .running
            .iter()
            .map(|(name, handle)| (name.clone(), self.tasks_of(name, handle)))
            .collect()
    }

    /// Returns the statuses of a connector's tasks, each with the condition that blocks it.
    fn tasks_of(&self, name: &str, handle: &Handle) -> TaskStatuses {
        let mut tasks = handle.tasks();
        let log_full = self.log_full.lock().clone();
        for (id, status) in &mut tasks {
            let Some(meter) = self.shared.meters.of(name, *id) else { continue };
            let blocked = Blocked::of(status, &meter, log_full.as_ref(), Timestamp::now());
            status.unconfirmed_since = match status.state {
                State::Failed => None,
                _ => unconfirmed_since(&meter, Timestamp::now()),
            };
            if meter.is_filling.load(Ordering::Acquire) {
                status.facts.push(("filling", "true".to_owned()));
            }
            status.blocked = blocked.map(|it| Blocked { cause: it.cause.of(name), ..it });
        }
        tasks
    }

    /// Returns true if any task of the connector is on this worker.
    pub(crate) fn has_tasks_of(&self, name: &str) -> bool {
        let runner_set = self.runner_set.lock();
        runner_set.running.get(name).is_some_and(|handle| handle.watch_here().borrow().has_tasks())
    }

    /// Subscribes to the status of a connector instance. The channel closes when its runner exits.
    pub(crate) fn watch(&self, name: &str) -> Option<watch::Receiver<Status>> {
        self.runner_set.lock().running.get(name).map(Handle::watch)
    }

    /// Restarts the connector's local tasks that `which` selects. Returns true if there were any.
    pub(crate) fn restart(&self, name: &str, which: impl Fn(u32, &Status) -> bool) -> bool {
        let runner_set = self.runner_set.lock();
        runner_set.running.get(name).is_some_and(|handle| handle.restart(which))
    }
}

impl RunnerSet {
    fn leave(&mut self, name: &str, command: ConnectorCommand) {
        if let Some(handle) = self.running.remove(name) {
            self.leaving.insert(name.to_owned(), handle.end(command));
        }
    }
}

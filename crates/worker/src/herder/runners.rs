//! The runners of the connectors of which this worker has a part, and which part of the work that is:
//! both change behind one lock, so that nothing is started that was taken away a moment before.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::connector_runner::{ConnectorWish, Handle, Here};
use crate::distributed::{LocalAssignment, Portion};
use crate::status::{Blocked, State, Status, unconfirmed_since};
use crate::task::Shared;

/// How tasks stand, by their ids.
pub(crate) type TaskStatuses = BTreeMap<u32, Status>;

/// See the module's text.
pub(crate) struct Runners {
    shared: Arc<Shared>,
    kept: Mutex<Kept>,
    /// Set while the embedded log is full.
    pub(crate) log_full: Mutex<Option<Blocked>>,
}

#[derive(Default)]
struct Kept {
    running: BTreeMap<String, Handle>,
    /// Of connectors that have gone elsewhere or are deleted, and have not ended. Who is made under
    /// such a name next waits for it.
    leaving: BTreeMap<String, JoinHandle<()>>,
}

impl Runners {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self { shared: Arc::clone(shared), kept: Mutex::default(), log_full: Mutex::default() }
    }

    /// Says which part of the work is this worker's from now on.
    pub(crate) fn assign(&self, assignment: LocalAssignment) {
        let _kept = self.kept.lock();
        self.shared.assignment.send_replace(assignment);
    }

    /// Tells a connector's runner what is wanted of this worker's part, starting it where there is none.
    /// One that has no part here any more leaves.
    pub(crate) fn steer(&self, name: &str, wish: impl FnOnce(Portion) -> ConnectorWish) {
        let mut kept = self.kept.lock();
        let portion = self.shared.assignment.borrow().portion(name);
        if portion.is_empty() {
            kept.leave(name, ConnectorWish::Leave);
            return;
        }
        let wish = wish(portion);
        match kept.running.get(name) {
            Some(handle) => handle.send(wish),
            None => {
                let predecessor = kept.leaving.remove(name);
                let handle = Handle::spawn(name, wish, Arc::clone(&self.shared), predecessor);
                kept.running.insert(name.to_owned(), handle);
            }
        }
    }

    /// Has the runner of a connector that is deleted end.
    pub(crate) fn vanish(&self, name: &str) {
        self.kept.lock().leave(name, ConnectorWish::Vanish);
    }

    /// Drains all tasks, and waits until they have ended.
    pub(crate) async fn end_all(&self) {
        let Kept { running, leaving } = std::mem::take(&mut *self.kept.lock());
        let ending: Vec<_> = running.into_values().map(|it| it.end(ConnectorWish::Leave)).collect();
        for ended in ending.into_iter().chain(leaving.into_values()) {
            drop(ended.await);
        }
    }

    /// Waits until those have ended of whose connector this worker has no part.
    pub(crate) async fn have_left(&self) {
        let gone: Vec<_> = {
            let mut kept = self.kept.lock();
            let assignment = self.shared.assignment.borrow().clone();
            let (here, gone) = std::mem::take(&mut kept.leaving)
                .into_iter()
                .partition(|(name, _)| !assignment.portion(name).is_empty());
            kept.leaving = here;
            BTreeMap::into_values(gone).collect()
        };
        for ended in gone {
            drop(ended.await);
        }
    }

    /// What of each connector is here from now on, and which part of it is this worker's.
    pub(crate) fn portions(&self) -> Vec<(String, watch::Receiver<Here>, Portion)> {
        let (kept, assignment) = (self.kept.lock(), self.shared.assignment.borrow());
        let portion = |(name, handle): (&String, &Handle)| {
            (name.clone(), handle.watch_here(), assignment.portion(name))
        };
        kept.running.iter().map(portion).collect()
    }

    /// How a connector itself and its tasks stand that are here, and what this worker has of the work.
    pub(crate) fn statuses(&self, name: &str) -> (Option<(Status, TaskStatuses)>, LocalAssignment) {
        let kept = self.kept.lock();
        let here =
            kept.running.get(name).map(|handle| (handle.status(), self.tasks_of(name, handle)));
        (here, self.shared.assignment.borrow().clone())
    }

    /// How the tasks of all connectors stand that are here.
    pub(crate) fn tasks(&self) -> BTreeMap<String, TaskStatuses> {
        let kept = self.kept.lock();
        kept.running
            .iter()
            .map(|(name, handle)| (name.clone(), self.tasks_of(name, handle)))
            .collect()
    }

    /// Returns the statuses of a connector's tasks, each with the condition that blocks it.
    fn tasks_of(&self, name: &str, handle: &Handle) -> TaskStatuses {
        let (mut tasks, log_full) = (handle.tasks(), self.log_full.lock().clone());
        for (id, status) in &mut tasks {
            let Some(meter) = self.shared.meters.of(name, *id) else { continue };
            let blocked = Blocked::of(status, &meter, log_full.as_ref(), Timestamp::now());
            status.unconfirmed_since = unconfirmed_since(&meter, Timestamp::now())
                .filter(|_| status.state != State::Failed);
            status.blocked = blocked.map(|it| Blocked { cause: it.cause.of(name), ..it });
        }
        tasks
    }

    /// Whether any task of a connector is here.
    pub(crate) fn has_tasks_of(&self, name: &str) -> bool {
        let kept = self.kept.lock();
        kept.running.get(name).is_some_and(|handle| handle.watch_here().borrow().has_tasks())
    }

    /// Sees how a connector itself stands from now on; its end is that of the runner.
    pub(crate) fn watch(&self, name: &str) -> Option<watch::Receiver<Status>> {
        self.kept.lock().running.get(name).map(Handle::watch)
    }

    /// Restarts these of a connector's tasks, as far as they are here; whether any is.
    pub(crate) fn restart(&self, name: &str, which: impl Fn(u32, &Status) -> bool) -> bool {
        let kept = self.kept.lock();
        kept.running.get(name).is_some_and(|handle| handle.restart(which))
    }
}

impl Kept {
    fn leave(&mut self, name: &str, wish: ConnectorWish) {
        if let Some(handle) = self.running.remove(name) {
            self.leaving.insert(name.to_owned(), handle.end(wish));
        }
    }
}

//! Background tasks that stop with the coordinator.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// A set of background tasks. Dropping the set aborts them.
#[derive(Debug)]
pub(crate) struct Tasks(Mutex<Option<JoinSet<()>>>);

/// A weak handle for spawning tasks into a [`Tasks`] set. Because the handle is weak, a task that
/// holds one does not prevent the set from being dropped.
#[derive(Clone, Debug)]
pub(crate) struct Spawner(Weak<Tasks>);

impl Tasks {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(JoinSet::new()))))
    }

    /// Aborts all tasks and prevents new ones.
    pub(crate) async fn shutdown(&self) {
        let tasks = self.0.lock().take();
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
    }

    pub(crate) fn spawner(self: &Arc<Self>) -> Spawner {
        Spawner(Arc::downgrade(self))
    }
}

impl Spawner {
    /// Spawns a task, unless the [`Tasks`] set has been dropped or shut down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let Some(tasks) = self.0.upgrade() else { return };
        let mut tasks = tasks.0.lock();
        let Some(tasks) = tasks.as_mut() else { return };
        while let Some(ended) = tasks.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%error, "a coordinator task failed");
            }
        }
        tasks.spawn(task);
    }

    /// Runs `work` to completion even if the caller is cancelled, so a client disconnect leaves no
    /// partial change. Returns `None` if the coordinator has stopped.
    pub(crate) async fn finish<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.spawn(async move {
            let _ = sender.send(work.await);
        });
        receiver.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_outlives_its_caller_but_not_its_owner() {
        let tasks = Tasks::new();
        let spawner = tasks.spawner();
        let (tell, told) = oneshot::channel();
        let started = spawner.clone();
        let waiting = tokio::spawn(async move {
            let work = started.finish(async move {
                tokio::task::yield_now().await;
                let _ = tell.send(());
            });
            work.await
        });
        tokio::task::yield_now().await;
        waiting.abort();
        assert_eq!(told.await, Ok(()));

        let (tell, told) = oneshot::channel::<()>();
        spawner.spawn(async move {
            std::future::pending::<()>().await;
            drop(tell);
        });
        drop(tasks);
        assert!(told.await.is_err(), "its owner is gone, and so is it");
        assert_eq!(spawner.finish(async {}).await, None);
    }
}

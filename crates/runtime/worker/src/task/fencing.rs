//! Fences a connector's previous tasks before new ones start (KIP-618). A zombie task, on a server
//! that is cut off or slow to stop, can then no longer write to the log.
//!
//! The previous task count is stored in the configuration topic under `tasks-fencing-NAME`, in
//! Kafka Connect's format.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind};
use highwater_kafka_client::{Admin, Journal, KafkaError};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::config::transactional_id;
use crate::distributed::{LocalAssignment, Work};
use crate::storage::{ConfigState, log_error, put_fencing};

/// Maximum time that a task waits for the connector's worker to fence the previous tasks.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);

type FenceLock = tokio::sync::Mutex<()>;

/// Fences the producers of a connector's previous tasks, on the worker that owns the connector
/// instance.
///
/// Fencing happens only once for each new set of tasks. A second fencing would also fence the new
/// tasks that are already running.
pub(crate) struct Fences {
    topic: String,
    group: String,
    configs: watch::Receiver<ConfigState>,
    assignment: watch::Receiver<LocalAssignment>,
    /// One lock per connector, which exists while it is held or awaited.
    locks: Mutex<BTreeMap<String, Weak<FenceLock>>>,
}

impl Fences {
    pub(crate) fn new(
        topic: &str,
        group: &str,
        configs: watch::Receiver<ConfigState>,
        assignment: watch::Receiver<LocalAssignment>,
    ) -> Self {
        let topic = topic.to_owned();
        let group = group.to_owned();
        Self { topic, group, configs, assignment, locks: Mutex::default() }
    }

    /// Waits until the connector's previous tasks are fenced, and fences them if this worker owns
    /// the connector instance.
    ///
    /// # Errors
    /// The log fails, or the owning worker did not fence in time. No task may start in that case.
    pub(crate) async fn pass(
        &self,
        connector: &str,
        admin: &Admin,
        journal: &Journal,
    ) -> Result<(), ConnectorError> {
        let guard = self.lock_of(connector).lock_owned().await;
        if !self.configs.borrow().is_fence_due(connector) {
            return Ok(());
        }

        let own = Work::Connector(connector.to_owned());
        // Hold the lock until the fencing record is read back. Otherwise the next caller would
        // fence again, and cut off tasks that other workers have already started.
        let _guard = if self.assignment.borrow().has(&own) {
            self.fence_and_record(connector, admin, journal)
                .await
                .map_err(|error| log_error(&error))?;
            Some(guard)
        } else {
            // Release the lock: the other worker's fencing may depend on a lock that waits for this
            // one.
            drop(guard);
            None
        };
        let mut configs = self.configs.clone();
        let passed = configs.wait_for(|configs| !configs.is_fence_due(connector));
        match timeout(FENCE_TIMEOUT, passed).await {
            Ok(_) => Ok(()),
            Err(_) => Err(not_fenced(connector)),
        }
    }

    fn lock_of(&self, connector: &str) -> Arc<FenceLock> {
        let mut locks = self.locks.lock();
        if let Some(lock) = locks.get(connector).and_then(Weak::upgrade) {
            return lock;
        }
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::new(FenceLock::default());
        locks.insert(connector.to_owned(), Arc::downgrade(&lock));
        lock
    }

    async fn fence_and_record(
        &self,
        connector: &str,
        admin: &Admin,
        journal: &Journal,
    ) -> Result<(), KafkaError> {
        self.fence(connector, admin).await?;
        let tasks = self.configs.borrow().task_count(connector);
        journal.write(vec![put_fencing(&self.topic, connector, tasks)]).await
    }

    /// Fences the producers of a connector's tasks, so that they can no longer write. The number of
    /// tasks comes from the latest `tasks-fencing-NAME` record.
    ///
    /// # Errors
    /// Fails if a Kafka request fails.
    pub(crate) async fn fence(&self, connector: &str, admin: &Admin) -> Result<(), KafkaError> {
        let tasks = self.configs.borrow().fenced().get(connector).copied().unwrap_or(0);
        let id = |task| transactional_id(&self.group, connector, task);
        admin.fence_producers(&(0..tasks).map(id).collect::<Vec<_>>()).await
    }
}

/// Returns the error for a fencing that did not finish in time.
pub(crate) fn not_fenced(connector: &str) -> ConnectorError {
    let waited = FENCE_TIMEOUT.as_secs();
    let what = format!(
        "the worker that runs connector {connector} did not fence the previous tasks within {waited} s"
    );
    ConnectorError::again("TASKS_NOT_FENCED", ErrorKind::Log, what)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::storage::config_records::tasks_of;

    #[test]
    fn fencing_lock_is_per_connector() {
        let configs = watch::Sender::default();
        let assignment = watch::Sender::default();
        let fences = Fences::new("c", "g", configs.subscribe(), assignment.subscribe());
        let turn = |connector: &str| fences.lock_of(connector).try_lock_owned();
        let first = turn("a").unwrap();
        assert!(turn("a").is_err());
        let second = turn("b").unwrap();
        drop((first, second));
        let _third = turn("c").unwrap();
        assert_eq!(
            fences.locks.lock().keys().collect::<Vec<_>>(),
            ["c"],
            "who is done is forgotten"
        );
    }

    #[test]
    fn fencing_record_has_kafka_connects_format() {
        let record = put_fencing("configs", "shop", 3);
        assert_eq!(record.key.as_deref(), Some(&b"tasks-fencing-shop"[..]));
        assert_eq!(record.value.as_deref(), Some(&br#"{"task-count":3}"#[..]));
        assert_eq!(tasks_of(&json!({ "task-count": 3 })), Some(3));
        assert_eq!(tasks_of(&json!({ "task-count": u64::MAX })), Some(10_000));
        assert_eq!(tasks_of(&json!({ "tasks": 3 })), None);
    }
}

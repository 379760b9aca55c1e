//! Reads and writes the configuration topic, and serializes the changes to it.
//!
//! A record is applied in two steps, whichever worker wrote it. Reading it updates the registry at
//! once and queues its effect. Applying the effect plans the connector, which can hang in the
//! connector's code. Each step has its own lock, so that reading continues meanwhile.
//!
//! A *change* is a request that checks the state and then writes records. Only the group's leader
//! makes changes, one at a time.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures_util::future::join_all;
use highwater_kafka_client::{KafkaError, OutgoingRecord, ReadRecord};
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, watch};

use super::listener::StateTopic;
use super::registry::ConnectorRegistry;
use super::supervisor::Supervisor;
use crate::distributed::LocalAssignment;
use crate::herder::Refusal;
use crate::storage::{ConfigState, Effect, Replay, WatermarkWatch};
use crate::task::Shared;
use crate::telemetry::LogLevel;

/// The worker's reader and writer of the configuration topic.
pub(crate) struct ConfigLog {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    supervisor: Arc<Supervisor>,
    /// Serializes changes, as Kafka Connect's herder does.
    changing: tokio::sync::Mutex<()>,
    /// The position in the topic. Held while records are read.
    tail: tokio::sync::Mutex<Replay>,
    /// The effects of the records that have been read but not yet applied, in log order.
    pending_effects: Mutex<VecDeque<Effect>>,
    /// Held while effects are applied.
    applying: tokio::sync::Mutex<()>,
}

impl ConfigLog {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        registry: &Arc<ConnectorRegistry>,
        supervisor: &Arc<Supervisor>,
        tail: Replay,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            registry: Arc::clone(registry),
            supervisor: Arc::clone(supervisor),
            changing: Default::default(),
            tail: tail.into(),
            pending_effects: Default::default(),
            applying: Default::default(),
        }
    }

    /// Acquires the lock that serializes changes.
    ///
    /// # Errors
    /// This worker is not the leader once it has the lock.
    pub(crate) async fn lock_changes(&self) -> Result<MutexGuard<'_, ()>, Refusal> {
        let change_lock = self.pause_changes().await;
        if self.shared.leads() { Ok(change_lock) } else { Err(Refusal::rebalancing()) }
    }

    /// Acquires the lock that serializes changes, whether or not this worker is the leader.
    pub(crate) async fn pause_changes(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Writes records to the configuration topic, then reads them back and applies them.
    pub(crate) async fn write(&self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        let deletes = records.iter().any(|record| record.value.is_none());
        self.shared.journal.write(records).await?;
        self.catch_up().await?;

        if deletes && let Some(erase) = self.shared.worker.erase_deleted.clone() {
            drop(tokio::task::spawn_blocking(move || erase()).await);
        }
        Ok(())
    }

    /// Reads the configuration topic to its end and applies the effects.
    ///
    /// # Errors
    /// The log cannot be read. The records read so far are still applied.
    pub(crate) async fn catch_up(&self) -> Result<(), KafkaError> {
        let read = self.queue_effects().await;
        self.apply_effects().await;
        read
    }

    /// Reads the configuration topic to its end and queues the effects.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) async fn queue_effects(&self) -> Result<(), KafkaError> {
        let mut tail = self.tail.lock().await;
        tail.catch_up(&mut |record| self.queue_effect(&record)).await
    }

    fn queue_effect(&self, record: &ReadRecord) {
        // The effect is queued before the registry's subscribers wake, so that they find it.
        self.registry.modify(|configs| {
            let effect = configs.apply(record.key.as_deref(), record.value.as_deref());
            self.pending_effects.lock().extend(effect);
        });
    }

    /// Applies the configuration changes that have been read and queued. A change that hangs does
    /// not block reading the configuration topic.
    pub(crate) async fn apply_effects(&self) {
        let _applying = self.applying.lock().await;
        let effects: Vec<Effect> = self.pending_effects.lock().iter().cloned().collect();
        let names: BTreeSet<&str> = effects.iter().map(Effect::name).collect();
        let each = names.into_iter().map(async |name| {
            for effect in effects.iter().filter(|effect| effect.name() == name) {
                self.apply_effect(effect).await;
            }
        });
        // Handle connectors concurrently, so that the timeouts of hanging validations overlap.
        join_all(each).await;
        // Dequeue only now, so that the next call applies the effects if this one is cancelled.
        self.pending_effects.lock().drain(..effects.len());
    }

    async fn apply_effect(&self, effect: &Effect) {
        match effect {
            Effect::Settled(name) => self.supervisor.settle(name).await,
            Effect::Restart(name, restart) => self.supervisor.apply_restart(name, *restart).await,
            Effect::Level(name, level) => {
                if let Some(level) = LogLevel::from_name(level) {
                    self.shared.worker.loggers.set(name, level);
                }
            }
        }
    }

    /// On the leader, rewrites outdated task configurations and deletes statuses that a crash left
    /// behind.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) async fn repair_as_leader(&self) -> Result<(), KafkaError> {
        let _change_lock = self.pause_changes().await;
        if !self.shared.leads() {
            return Ok(());
        }

        self.catch_up().await?;
        // As a follower, this worker used the earlier leader's division into tasks. Now its own
        // division counts, and replaces the stored one where they differ.
        let from_other_leader = self.registry.plans.divided_by_others();
        join_all(from_other_leader.iter().map(|name| self.registry.rebuild_plan(name))).await;
        let names = self.registry.names();
        let records: Vec<_> =
            names.iter().flat_map(|name| self.registry.changed_tasks(name)).collect();
        if !records.is_empty() {
            self.write(records).await?;
        }

        let existing = self.registry.all_work();
        let statuses = self.shared.statuses.borrow().clone();
        let stale = statuses.keys().filter(|part| !existing.contains(part));
        let stale: Vec<_> =
            stale.map(|part| part.status_tombstone(&self.shared.worker.status_topic)).collect();
        if stale.is_empty() {
            return Ok(());
        }
        self.shared.journal.write(stale).await
    }
}

#[async_trait]
impl StateTopic for ConfigLog {
    const NAME: &'static str = "Configs";

    async fn watch_watermarks(&self) -> Result<WatermarkWatch, KafkaError> {
        self.tail.lock().await.watch_watermarks().await
    }

    async fn read_new_records(&self) -> Result<(), KafkaError> {
        self.queue_effects().await
    }
}

/// Calls [`ConfigLog::repair_as_leader`] whenever this worker's assignment changes, so that a new
/// leader repairs the stored task configurations and statuses.
///
/// Runs as a separate async task. The repair may wait for a change that an unresponsive source
/// blocks, and group membership must continue meanwhile.
pub(crate) async fn repair_on_assignment(
    config_log: Weak<ConfigLog>,
    mut assignment: watch::Receiver<LocalAssignment>,
) {
    while assignment.changed().await.is_ok() {
        let Some(config_log) = config_log.upgrade() else { return };
        if let Err(error) = config_log.repair_as_leader().await {
            tracing::warn!(%error, "the leader could not reconcile the state stored in the log");
        }
    }
}

/// Applies queued configuration changes. Runs as a separate async task, so that reading the
/// configuration topic is never blocked.
pub(crate) async fn apply_queued_effects(
    config_log: Weak<ConfigLog>,
    mut configs: watch::Receiver<ConfigState>,
) {
    while configs.changed().await.is_ok() {
        let Some(config_log) = config_log.upgrade() else { return };
        config_log.apply_effects().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, empty_herder, herder_on, sink_properties};
    use crate::storage::TargetState;

    #[tokio::test]
    async fn reading_a_change_does_not_wait_for_its_effect() {
        let (log, reader) = empty_herder().await;
        let writer = herder_on(&log).await;
        Box::pin(writer.config_editor.create(SINK, sink_properties(), TargetState::Started))
            .await
            .unwrap();

        let hanging_effect = reader.config_log.applying.lock().await;
        reader.config_log.queue_effects().await.unwrap();
        assert_eq!(reader.registry.names(), [SINK]);
        assert!(reader.registry.plan(SINK).is_err());

        drop(hanging_effect);
        reader.config_log.apply_effects().await;
        assert!(reader.registry.plan(SINK).is_ok());
        assert!(reader.config_log.pending_effects.lock().is_empty());
    }

    #[tokio::test]
    async fn a_change_is_rejected_if_the_leadership_ends_while_it_waits() {
        let (_log, herder) = empty_herder().await;
        let earlier_change = herder.config_log.lock_changes().await.unwrap();
        let mut waiting = Box::pin(herder.config_log.lock_changes());
        assert!(futures_util::FutureExt::now_or_never(&mut waiting).is_none());

        herder.runners.assign(LocalAssignment::Out);
        drop(earlier_change);
        let outcome = waiting.await.map(drop);
        assert!(matches!(outcome, Err(Refusal::Rebalancing(_))));
    }
}

//! Follows the configuration and status topics, and applies their records regardless of which
//! worker wrote them.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use highwater_kafka::{KafkaError, OutgoingRecord};
use serde_json::Value;
use tokio::sync::watch;

use super::Herder;
use super::restore::{self, wanted_tasks};
use crate::distributed::{LocalAssignment, Work};
use crate::status::{State, Status};
use crate::storage::{
    Audits, ConfigState, Effect, ReportKey, Restart, WatermarkWatch, status_store,
};
use crate::telemetry::LogLevel;

/// Delay before retrying a state topic that could not be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A state topic that the herder follows.
#[derive(Clone, Copy, Debug)]
enum StateTopic {
    Configs,
    Statuses,
}

impl Herder {
    /// Spawns the background tasks that follow the state topics and apply them until shutdown.
    pub(crate) fn follow(self: &Arc<Self>) {
        for topic in [StateTopic::Configs, StateTopic::Statuses] {
            let follower = tokio::spawn(follow(Arc::downgrade(self), topic)).abort_handle();
            self.followers.lock().push(follower);
        }
        let leader_repair =
            repair_on_assignment(Arc::downgrade(self), self.shared.assignment.subscribe());
        let effects = apply_queued_effects(Arc::downgrade(self), self.configs.subscribe());
        let counting = super::dead_letters::keep_counting(Arc::downgrade(self));
        let slots = tokio::spawn(super::leftovers::keep_counting(Arc::downgrade(self)));
        let tasks =
            [tokio::spawn(leader_repair), tokio::spawn(effects), tokio::spawn(counting), slots];
        self.followers.lock().extend(tasks.map(|follower| follower.abort_handle()));
    }

    async fn read(&self, topic: StateTopic) -> Result<(), KafkaError> {
        match topic {
            StateTopic::Configs => self.queue_config_effects().await,
            StateTopic::Statuses => self.read_statuses().await,
        }
    }

    async fn watch_topic(&self, topic: StateTopic) -> Result<WatermarkWatch, KafkaError> {
        match topic {
            StateTopic::Configs => self.config_tail.lock().await.watch_watermarks().await,
            StateTopic::Statuses => self.status_tail.lock().await.watch_watermarks().await,
        }
    }

    /// Reads the configuration topic to its end and applies the effects.
    ///
    /// # Errors
    /// The log cannot be read. The records read so far are still applied.
    pub(crate) async fn read_configs(&self) -> Result<(), KafkaError> {
        let read = self.queue_config_effects().await;
        self.apply_effects().await;
        read
    }

    /// Reads the configuration topic to its end and queues the effects.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) async fn queue_config_effects(&self) -> Result<(), KafkaError> {
        let mut each = |record: highwater_kafka::ReadRecord| {
            self.configs.send_modify(|configs| {
                let effect = configs.apply(record.key.as_deref(), record.value.as_deref());
                self.pending_effects.lock().extend(effect);
            });
        };
        self.config_tail.lock().await.catch_up(&mut each).await
    }

    /// Applies the configuration changes that have been read and queued. A change that hangs does
    /// not block reading the configuration topic.
    pub(crate) async fn apply_effects(&self) {
        let _acting = self.acting.lock().await;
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

    /// Reads the status topic to its end.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) async fn read_statuses(&self) -> Result<(), KafkaError> {
        let active_topics = &self.shared.active_topics;
        let mut each = |record: highwater_kafka::ReadRecord| {
            let key = record.key.as_deref();
            let value = record.value.as_deref();
            if let Some(key) = ReportKey::parse(key) {
                self.peers.lock().apply(&key, value, Some(Instant::now()));
                return;
            }

            self.shared.statuses.send_modify(|statuses| status_store::apply(statuses, key, value));
            self.shared.events.logs.lock().apply(key, value);
            active_topics.apply(key, value.is_some());
            self.shared.audits.apply(key, value);
        };
        self.status_tail.lock().await.catch_up(&mut each).await
    }

    /// Writes the state of a sink's audit, or its tombstone, and reads the record back.
    pub(crate) async fn store_audit(
        &self,
        sink: &str,
        audit: Option<&Value>,
    ) -> Result<(), KafkaError> {
        self.write_status(Audits::record(&self.config.status_topic, sink, audit)).await
    }

    /// Writes a record to the status topic, and reads it back.
    pub(super) async fn write_status(&self, record: OutgoingRecord) -> Result<(), KafkaError> {
        self.shared.journal.write(vec![record]).await?;
        self.read_statuses().await
    }

    async fn apply_effect(&self, effect: &Effect) {
        match effect {
            Effect::Settled(name) => self.settle(name).await,
            Effect::Restart(name, restart) => self.apply_restart(name, *restart).await,
            Effect::Level(name, level) => {
                if let Some(level) = LogLevel::from_name(level) {
                    self.config.loggers.set(name, level);
                }
            }
        }
    }

    /// Brings a connector's plan and runner in line with its stored configuration.
    async fn settle(&self, name: &str) {
        let exists = self.configs().properties(name).is_some();
        if exists {
            self.replan(name).await;
            self.update_runner(name);
        } else {
            self.plans.remove(name);
            self.runners.vanish(name);
        }
        self.update_wanted();
    }

    /// Handles a restart request. An invalid configuration is planned again first.
    async fn apply_restart(&self, name: &str, restart: Restart) {
        if self.plan(name).is_err() {
            self.replan(name).await;
            self.update_runner(name);
            self.update_wanted();
        }
        if restart.tasks {
            let failed = |status: &Status| status.state == State::Failed;
            self.runners.restart(name, |_, status| !restart.only_failed || failed(status));
        }
    }

    /// On the leader, rewrites outdated task configurations and deletes statuses that a crash left
    /// behind.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) async fn lead(&self) -> Result<(), KafkaError> {
        let _turn = self.turn.lock().await;
        if !self.leads() {
            return Ok(());
        }

        self.read_configs().await?;
        let from_other_leader = self.plans.divided_by_others();
        join_all(from_other_leader.iter().map(|name| self.rebuild_plan(name))).await;
        let names = self.names();
        let records: Vec<_> = names.iter().flat_map(|name| self.changed_tasks(name)).collect();
        if !records.is_empty() {
            self.write(records).await?;
        }

        let existing = self.all_work();
        let statuses = self.shared.statuses.borrow().clone();
        let stale = statuses.keys().filter(|part| !existing.contains(part));
        let stale: Vec<_> =
            stale.map(|part| part.status_tombstone(&self.shared.worker.status_topic)).collect();
        if stale.is_empty() {
            return Ok(());
        }
        self.shared.journal.write(stale).await
    }

    pub(crate) fn changed_tasks(&self, name: &str) -> Vec<highwater_kafka::OutgoingRecord> {
        let topic = &self.config.configs_topic;
        restore::changed_tasks(topic, name, &self.configs(), &self.plan(name))
    }

    /// Returns all connectors and tasks in the configuration topic.
    fn all_work(&self) -> BTreeSet<Work> {
        self.names().iter().flat_map(|name| self.works(name)).collect()
    }

    fn works(&self, name: &str) -> BTreeSet<Work> {
        let tasks = self.configs().task_count(name);
        let tasks = (0..).take(tasks).map(|id| Work::Task(name.to_owned(), id));
        std::iter::once(Work::Connector(name.to_owned())).chain(tasks).collect()
    }

    /// Recomputes the connectors and tasks that the leader must assign. Omits connectors whose
    /// stored task configurations are about to be rewritten.
    pub(crate) fn update_wanted(&self) {
        self.wanted.send_if_modified(|old| {
            // Compute under the channel's lock, so that an older result never overwrites a newer
            // one.
            let names = self.names();
            let settled = names.iter().filter(|name| self.has_settled_tasks(name));
            let wanted: BTreeSet<Work> = settled.flat_map(|name| self.works(name)).collect();
            let changed = *old != wanted;
            *old = wanted;
            changed
        });
    }

    /// Returns true if the stored task configurations are complete and will not be rewritten.
    fn has_settled_tasks(&self, name: &str) -> bool {
        let configs = self.configs();
        let stored = configs.tasks(name).committed();
        match (stored, self.plan(name)) {
            (None, _) => false,
            (Some(_), Err(_)) => true,
            (Some(stored), Ok(plan)) => {
                stored.into_iter().eq(wanted_tasks(configs.target(name), &plan))
            }
        }
    }
}

/// Calls `Herder::lead` whenever this worker's assignment changes, so that a new leader repairs the
/// stored task configurations and statuses.
///
/// Runs as a separate async task. The repair may wait for a change that an unresponsive source
/// blocks, and group membership must continue meanwhile.
async fn repair_on_assignment(
    herder: Weak<Herder>,
    mut assignment: watch::Receiver<LocalAssignment>,
) {
    while assignment.changed().await.is_ok() {
        let Some(herder) = herder.upgrade() else { return };
        if let Err(error) = herder.lead().await {
            tracing::warn!(%error, "the leader could not reconcile the state stored in the log");
        }
    }
}

/// Applies queued configuration changes. Runs as a separate async task, so that reading the
/// configuration topic is never blocked.
async fn apply_queued_effects(herder: Weak<Herder>, mut configs: watch::Receiver<ConfigState>) {
    while configs.changed().await.is_ok() {
        let Some(herder) = herder.upgrade() else { return };
        herder.apply_effects().await;
    }
}

/// Reads a state topic whenever it has new records.
async fn follow(herder: Weak<Herder>, topic: StateTopic) {
    while let Some(strong) = herder.upgrade() {
        let watermarks = match strong.watch_topic(topic).await {
            Ok(watermarks) => strong.read(topic).await.map(|()| watermarks),
            Err(error) => Err(error),
        };
        drop(strong);
        if let Err(error) = match watermarks {
            Ok(watermarks) => read_on_change(&herder, topic, watermarks).await,
            Err(error) => Err(error),
        } {
            tracing::warn!(?topic, %error, "a worker state topic cannot be read");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Reads a state topic after each change of its watermarks, until the watch ends.
async fn read_on_change(
    herder: &Weak<Herder>,
    topic: StateTopic,
    mut watermarks: WatermarkWatch,
) -> Result<(), KafkaError> {
    while watermarks.wait().await {
        let Some(herder) = herder.upgrade() else { return Ok(()) };
        herder.read(topic).await?;
    }
    Ok(())
}

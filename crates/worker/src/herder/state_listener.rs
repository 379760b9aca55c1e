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
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// A state topic that the herder follows.
#[derive(Clone, Copy, Debug)]
enum Topic {
    Configs,
    Statuses,
}

impl Herder {
    /// Spawns the background tasks that follow the state topics and apply them until shutdown.
    pub(crate) fn follow(self: &Arc<Self>) {
        for topic in [Topic::Configs, Topic::Statuses] {
            let follower = tokio::spawn(follow(Arc::downgrade(self), topic)).abort_handle();
            self.followers.lock().push(follower);
        }
        let leading = put_in_order(Arc::downgrade(self), self.shared.assignment.subscribe());
        let doing = do_what_is_read(Arc::downgrade(self), self.configs.subscribe());
        let counting = super::dead_letters::keep_counting(Arc::downgrade(self));
        let slots = tokio::spawn(super::leftovers::keep_counting(Arc::downgrade(self)));
        let own = [tokio::spawn(leading), tokio::spawn(doing), tokio::spawn(counting), slots];
        self.followers.lock().extend(own.map(|follower| follower.abort_handle()));
    }

    async fn read(&self, topic: Topic) -> Result<(), KafkaError> {
        match topic {
            Topic::Configs => self.hear_configs().await,
            Topic::Statuses => self.read_statuses().await,
        }
    }

    async fn news(&self, topic: Topic) -> Result<WatermarkWatch, KafkaError> {
        match topic {
            Topic::Configs => self.config_tail.lock().await.news().await,
            Topic::Statuses => self.status_tail.lock().await.news().await,
        }
    }

    /// Reads the configuration topic to its end and applies the effects.
    ///
    /// # Errors
    /// The log cannot be read. The records read so far are still applied.
    pub(crate) async fn read_configs(&self) -> Result<(), KafkaError> {
        let read = self.hear_configs().await;
        self.act().await;
        read
    }

    /// Reads the configuration topic to its end and queues the effects.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) async fn hear_configs(&self) -> Result<(), KafkaError> {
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
    pub(crate) async fn act(&self) {
        let _acting = self.acting.lock().await;
        let effects: Vec<Effect> = self.pending_effects.lock().iter().cloned().collect();
        let names: BTreeSet<&str> = effects.iter().map(Effect::name).collect();
        let each = names.into_iter().map(async |name| {
            for effect in effects.iter().filter(|effect| effect.name() == name) {
                self.do_one(effect).await;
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

            self.shared.statuses.send_modify(|book| status_store::apply(book, key, value));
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

    async fn do_one(&self, effect: &Effect) {
        match effect {
            Effect::Settled(name) => self.settle(name).await,
            Effect::Restart(name, restart) => self.start_anew(name, *restart).await,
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
            self.tell(name);
        } else {
            self.plans.remove(name);
            self.runners.vanish(name);
        }
        self.update_wanted();
    }

    async fn start_anew(&self, name: &str, restart: Restart) {
        if self.plan(name).is_err() {
            self.replan(name).await;
            self.tell(name);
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
        let theirs = self.plans.divided_by_others();
        join_all(theirs.iter().map(|name| self.plan_anew(name))).await;
        let names = self.names();
        let records: Vec<_> = names.iter().flat_map(|name| self.changed_tasks(name)).collect();
        if !records.is_empty() {
            self.write(records).await?;
        }

        let there = self.everything();
        let book = self.shared.statuses.borrow().clone();
        let stale = book.keys().filter(|part| !there.contains(part));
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
    fn everything(&self) -> BTreeSet<Work> {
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
            let orderly = names.iter().filter(|name| self.is_orderly(name));
            let wanted: BTreeSet<Work> = orderly.flat_map(|name| self.works(name)).collect();
            let changed = *old != wanted;
            *old = wanted;
            changed
        });
    }

    fn is_orderly(&self, name: &str) -> bool {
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
async fn put_in_order(herder: Weak<Herder>, mut assignment: watch::Receiver<LocalAssignment>) {
    while assignment.changed().await.is_ok() {
        let Some(herder) = herder.upgrade() else { return };
        if let Err(error) = herder.lead().await {
            tracing::warn!(%error, "the leader could not reconcile the state stored in the log");
        }
    }
}

/// Applies queued configuration changes. Runs as a separate async task, so that reading the
/// configuration topic is never blocked.
async fn do_what_is_read(herder: Weak<Herder>, mut configs: watch::Receiver<ConfigState>) {
    while configs.changed().await.is_ok() {
        let Some(herder) = herder.upgrade() else { return };
        herder.act().await;
    }
}

/// Reads a state topic whenever it has new records.
async fn follow(herder: Weak<Herder>, topic: Topic) {
    while let Some(strong) = herder.upgrade() {
        let news = match strong.news(topic).await {
            Ok(news) => strong.read(topic).await.map(|()| news),
            Err(error) => Err(error),
        };
        drop(strong);
        if let Err(error) = match news {
            Ok(news) => while_new(&herder, topic, news).await,
            Err(error) => Err(error),
        } {
            tracing::warn!(?topic, %error, "a worker state topic cannot be read");
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

async fn while_new(
    herder: &Weak<Herder>,
    topic: Topic,
    mut news: WatermarkWatch,
) -> Result<(), KafkaError> {
    while news.wait().await {
        let Some(herder) = herder.upgrade() else { return Ok(()) };
        herder.read(topic).await?;
    }
    Ok(())
}

//! Reads the engine's journal and signal topics through the worker.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{Hw, LoggedRecord, OwnRecord, Routing, TaskStore};
use tokio::runtime::Handle;

use crate::OracleError;
use crate::engine::output::RecordOutput;
use crate::engine::{Engine, JournalTopic, SignalTopic, Stopped};
use crate::settings::Settings;
use crate::snapshot::SnapshotMode;
use crate::transaction::journal::record::JournalRecord;

/// Interval between polls of the signal topics.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of signals taken per poll of a topic. The rest wait for the next poll.
const MAX_SIGNALS: usize = 64;

/// Blocking access to the journal and signal topics, for the engine's thread.
pub(crate) struct SideTopics {
    store: Arc<dyn TaskStore>,
    settings: Arc<Settings>,
    runtime: Handle,
    next_poll: Instant,
}

impl SideTopics {
    /// Creates the reader. Must be called inside the Tokio runtime.
    pub(crate) fn new(store: Arc<dyn TaskStore>, settings: Arc<Settings>) -> Self {
        Self { store, settings, runtime: Handle::current(), next_poll: Instant::now() }
    }

    /// Returns the offset of the last record in the signal topic.
    pub(crate) fn last_signal(&self) -> Result<Option<u64>, OracleError> {
        let mut last = None;
        self.read_back(&self.settings.topics.signals, 0, &mut |at, _| last = Some(at))?;
        Ok(last)
    }

    /// Returns the `hw` header of the trail's last record.
    pub(crate) fn last_written(&self) -> Result<Option<Hw>, OracleError> {
        let Routing::Trail(trail) = &self.settings.records.routing else { return Ok(None) };
        let mut last = None;
        let mut take = |record: LoggedRecord| {
            last = record.hw;
            ControlFlow::Break(())
        };
        let read = self.runtime.block_on(self.store.read_newest_first(trail, &mut take));
        read.map(|()| last).map_err(|error| OracleError::again(error.what))
    }

    /// Passes new records from the connector's signal topic and Debezium's signal topic to the
    /// engine. Does nothing until the poll interval has elapsed.
    ///
    /// Returns true if the topics were read to their ends.
    pub(crate) fn pass_signals<O: RecordOutput>(
        &mut self,
        engine: &mut Engine<O>,
    ) -> Result<bool, Stopped> {
        if self.settings.snapshot.mode == SnapshotMode::Only || Instant::now() < self.next_poll {
            return Ok(false);
        }

        let settings = &self.settings;
        let [mut own, mut debezium] = engine.signal_topics();
        // An unavailable broker also fails the task's records. Otherwise the next poll finds the signals.
        let signals = self.unread(&settings.topics.signals, &mut own).ok();
        let debezium_signals = settings.debezium.options.signal_topic.as_ref().and_then(|topic| {
            self.skip_old_signals(topic, &mut debezium).ok()?;
            self.unread(topic, &mut debezium).ok()
        });
        engine.set_signal_topics([own, debezium]);
        let is_whole =
            |read: &Option<Vec<_>>| read.as_ref().is_some_and(|all| all.len() < MAX_SIGNALS);
        let is_drained = is_whole(&signals)
            && (settings.debezium.options.signal_topic.is_none() || is_whole(&debezium_signals));
        for (offset, OwnRecord { key, value, .. }) in signals.unwrap_or_default() {
            engine.signal(
                offset,
                value.as_deref().filter(|_| settings.takes_signal(key.as_deref())),
            )?;
        }

        for (offset, OwnRecord { key, value, .. }) in debezium_signals.unwrap_or_default() {
            let is_for_connector = key.as_deref() == Some(settings.records.prefix.as_bytes());
            engine.debezium_signal(offset, value.as_deref().filter(|_| is_for_connector));
        }
        self.next_poll = Instant::now() + SIGNAL_POLL_INTERVAL;
        Ok(is_drained)
    }

    /// Skips the signals that a topic held before the connector first read it.
    fn skip_old_signals(&self, topic: &str, state: &mut SignalTopic) -> Result<(), OracleError> {
        if state.id.is_none() {
            let id = self.topic_id(topic)?;
            let mut handled = None;
            if id.is_some() {
                self.read_back(topic, 0, &mut |at, _| handled = Some(at))?;
            }
            *state = SignalTopic { id: Some(id.unwrap_or_default()), handled };
        }
        Ok(())
    }

    /// Returns the next unhandled records of a signal topic, with their offsets. If the topic was
    /// deleted and recreated, it is read from its beginning.
    fn unread(
        &self,
        topic: &str,
        state: &mut SignalTopic,
    ) -> Result<Vec<(u64, OwnRecord)>, OracleError> {
        let mut records = Vec::new();
        let Some(id) = self.topic_id(topic)? else { return Ok(records) };
        if state.id.replace(id.clone()).is_some_and(|before| before != id) {
            state.handled = None;
        }
        let from = state.handled.map_or(0, |last| last.saturating_add(1));
        self.read_back(topic, from, &mut |at, record| {
            if records.len() < MAX_SIGNALS {
                records.push((at, record));
            }
        })?;
        Ok(records)
    }

    fn topic_id(&self, topic: &str) -> Result<Option<String>, OracleError> {
        let id = self.runtime.block_on(self.store.topic_id(topic));
        id.map_err(|error| OracleError::again(error.what))
    }

    fn read_back(
        &self,
        topic: &str,
        from: u64,
        take: &mut (dyn FnMut(u64, OwnRecord) + Send),
    ) -> Result<(), OracleError> {
        let mut each = |record: OwnRecord| take(record.offset.unsigned_abs(), record);
        let read = self.store.read_back(topic, i64::try_from(from).unwrap_or(i64::MAX), &mut each);
        self.runtime.block_on(read).map_err(|error| OracleError::again(error.what))
    }
}

impl JournalTopic for SideTopics {
    fn read(&self, take: &mut (dyn FnMut(u64, JournalRecord) + Send)) -> Result<(), OracleError> {
        self.read_back(&self.settings.topics.journal, 0, &mut |at, record| {
            let key = record.key.unwrap_or_default().into();
            let value = record.value.map(Into::into);
            take(at, JournalRecord { key, value });
        })
    }
}

//! The part of a running source that is the same for every database.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, LoggedRecord, Position, SourceItem, TableDescription,
    TaskStore, start_over_remedy,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::task::{LoopMessage, TaskLinks};
use super::{DatabaseSource, State, StoredOffset as _};
use crate::schema::TableSchema;
use crate::settings::{signals_topic, state_topic};
use crate::source::{CodedWarning, Jobs, Output, Result, SourceSettings, Stamp, Status, Warnings};
use crate::task::journal::StoredRecords;
use crate::task::vanished::Search;
use crate::task::{Background, Signals, topic_end};
use crate::{SnapshotMark, SourceFields};

/// The size in bytes at which buffered records are passed to the worker. `BATCH_RECORDS` is the
/// corresponding limit on their number.
const BATCH_BYTES: usize = 512 << 10;
const BATCH_RECORDS: usize = 4_096;

/// A topic from which the task reads signals, such as snapshot requests.
pub(super) struct SignalTopic {
    pub(super) name: String,
    /// True for Highwater's own signals topic, and false for the Debezium-compatible one
    /// (`signal.kafka.topic`).
    pub(super) is_own: bool,
    pub(super) signals: Signals,
}

/// The database-independent state of a running source: its buffered records, offset, table state,
/// snapshot jobs and channel to the worker.
pub struct Context<S: DatabaseSource> {
    /// The source's settings.
    pub settings: Arc<S::Settings>,
    /// The source offset from which to resume after the newest record in `output`.
    pub offset: S::Offset,
    /// The records that are not yet passed to the worker.
    pub output: Output,
    /// The stored state of the tables.
    pub state: State<S>,
    /// The snapshot jobs, which are stored with the state.
    pub jobs: Jobs<S::Name, S::Cursor>,
    /// The warnings in the status.
    pub warnings: Warnings,
    /// The handle through which the task reads its topics and stores its offset.
    pub store: Arc<dyn TaskStore>,
    pub(super) links: TaskLinks,
    pub(super) signal_topics: Vec<SignalTopic>,
    pub(super) next_tick: Instant,
    pub(super) next_heartbeat: Instant,
    /// The most recent offset passed to the worker. It is updated only between transactions.
    sent: S::Offset,
}

impl<S: DatabaseSource> Context<S> {
    pub(super) fn new(
        settings: &Arc<S::Settings>,
        generation: Generation,
        descriptions: Vec<TableDescription>,
        store: Arc<dyn TaskStore>,
        links: TaskLinks,
    ) -> Self {
        let shared = (**settings).as_ref();
        let descriptions = S::own_descriptions(settings, descriptions);
        let mut output = Output::new(shared, S::format(settings), generation, descriptions);
        output.is_tolerant = store.tolerates_errors();
        let (state, jobs) = State::load(shared, StoredRecords::default(), None);
        Self {
            settings: Arc::clone(settings),
            offset: S::Offset::default(),
            output,
            state,
            jobs,
            warnings: Warnings::default(),
            store,
            links,
            signal_topics: Vec::new(),
            next_tick: Instant::now(),
            next_heartbeat: Instant::now(),
            sent: S::Offset::default(),
        }
    }

    /// Returns the settings that every source has.
    pub fn shared(&self) -> &SourceSettings {
        (*self.settings).as_ref()
    }

    /// Resumes from a stored offset: loads the table state and snapshot jobs as of that offset, and
    /// starts reading the signal topics.
    ///
    /// # Errors
    /// When a topic cannot be read, or the state topic lacks records that the offset depends on.
    pub async fn resume(&mut self, offset: S::Offset) -> Result<()> {
        let topic = state_topic(&self.shared().scope);
        let mark = offset.state();
        self.sent = offset.clone();
        self.offset = offset;

        let mut records = StoredRecords::<S::Entry>::default();
        self.store.read_back(&topic, 0, &mut |record| records.add(&record)).await?;
        (self.state, self.jobs) = State::load(self.shared(), records, mark);
        if mark.is_some_and(|mark| mark.entries != self.state.mark().entries) {
            return Err(ConnectorError::stop(
                self.shared().dialect.offset_code,
                ErrorKind::Position,
                format!("topic {topic} is missing table state that the stored offset depends on"),
                start_over_remedy("start over with a new snapshot"),
            ));
        }

        self.links.shared.stored_sequence.store(self.state.mark().sequence, Ordering::Relaxed);
        self.follow_signals().await
    }

    /// Starts the source at `offset`. The offset is stored immediately, so that a restart cannot
    /// begin at a later position and miss changes.
    ///
    /// Set `replaces_stored` if an earlier stored offset is being abandoned. A new source
    /// generation then begins.
    ///
    /// # Errors
    /// When the offset cannot be stored, or [`Self::resume`] fails.
    pub async fn begin(&mut self, offset: S::Offset, replaces_stored: bool) -> Result<()> {
        self.offset = offset.clone();
        if replaces_stored {
            self.start_generation().await?;
        } else {
            self.store.store(&offset.offset()).await?;
        }
        self.resume(offset).await
    }

    /// Begins a new source generation and stores the current offset in it, so that consumers do not
    /// compare new positions with earlier ones (rule P4).
    ///
    /// Only `DatabaseSource::open` may call this.
    ///
    /// # Errors
    /// When the offset cannot be stored.
    pub async fn start_generation(&mut self) -> Result<()> {
        self.output.factory.generation = self.store.start_generation(&self.offset.offset()).await?;
        Ok(())
    }

    /// Starts reading the signal topics at their stored offsets. A topic without a stored offset is
    /// read from its end, so its earlier signals are ignored.
    async fn follow_signals(&mut self) -> Result<()> {
        let own_topic = signals_topic(&self.shared().scope);
        let debezium = self.shared().options.signal_topic.clone();
        self.signal_topics.clear();
        for name in debezium.into_iter().chain([own_topic.clone()]) {
            let next = match self.state.header().signals.get(&name).copied() {
                Some(next) => next,
                None => {
                    let end = topic_end(self.store.as_ref(), &name, 0).await?;
                    self.state.header_mut().signals.insert(name.clone(), end);
                    end
                }
            };
            let signals = Signals::follow(name.clone(), Arc::clone(&self.store), next);
            self.signal_topics.push(SignalTopic { is_own: name == own_topic, name, signals });
        }
        Ok(())
    }

    /// Returns a copy of the current offset, for use as a record's position.
    pub fn position(&self) -> Arc<dyn Position> {
        Arc::new(self.offset.clone())
    }

    /// Returns true if the state or the jobs changed since they were saved.
    #[inline]
    pub fn has_changes(&self) -> bool {
        self.state.has_changes(&self.jobs)
    }

    /// Appends the unsaved changes of the table state and snapshot jobs to the output, as records
    /// for the state topic.
    ///
    /// It updates `self.offset` to refer to those records. A restart sees the changes only after
    /// that offset has been stored.
    pub fn save_state(&mut self) {
        if self.has_changes() {
            self.save_state_at(&self.position());
        }
    }

    /// Appends the unsaved changes of the table state and snapshot jobs to the output, as records
    /// for the state topic.
    ///
    /// Unlike in [`Self::save_state`], the records carry `before` as their restart position,
    /// instead of the current offset.
    pub fn save_state_at(&mut self, before: &Arc<dyn Position>) {
        if self.has_changes() {
            let stored = self.links.shared.stored_sequence.load(Ordering::Relaxed);
            self.state.save(&mut self.jobs, stored, &mut self.output, before);
            self.offset.set_state(self.state.mark());
        }
    }

    /// Attaches the current offset to the last buffered record, so that a restart resumes after it.
    /// `self.offset` must already be past all buffered records.
    pub fn end_batch(&mut self) {
        let is_between = !self.offset.is_inside_transaction();
        if let Some(last) = self.output.records.last_mut() {
            last.position = Arc::new(self.offset.clone());
            last.boundary = is_between;
        }
    }

    /// Returns true if the output is large enough to be passed to the worker.
    #[inline]
    pub const fn is_full(&self) -> bool {
        self.output.bytes >= BATCH_BYTES || self.output.records.len() >= BATCH_RECORDS
    }

    /// Passes all buffered records to the worker. Nothing is lost if this call is cancelled.
    ///
    /// Between transactions, it also passes `self.offset`, which must already be past those
    /// records.
    ///
    /// # Errors
    /// When the task was stopped.
    pub async fn flush(&mut self) -> Result<()> {
        if self.offset.is_inside_transaction() {
            return self.send_first(self.output.records.len()).await;
        }

        // Mark the last record as a transaction boundary. A stopping worker waits for one, and state records and
        // heartbeats are not boundaries by themselves.
        self.end_batch();

        // If no record carries the new offset, an idle item does.
        let is_moved = self.sent != self.offset;
        let is_idle = is_moved && self.output.records.is_empty();
        let idle = if is_idle { Some(self.position()) } else { None };
        self.send(self.output.records.len(), idle).await?;
        if is_moved {
            self.sent = self.offset.clone();
        }
        Ok(())
    }

    /// Passes the oldest `count` records to the worker, each with its own position.
    ///
    /// # Errors
    /// When the task was stopped.
    pub async fn send_first(&mut self, count: usize) -> Result<()> {
        self.send(count, None).await
    }

    async fn send(&mut self, count: usize, idle: Option<Arc<dyn Position>>) -> Result<()> {
        let Output { records, skipped, bytes, .. } = &mut self.output;
        if count == 0 && skipped.is_empty() && idle.is_none() {
            return Ok(());
        }

        // The records leave the buffer only after the last await, so cancellation loses none.
        let permit = self.links.messages.reserve().await;
        let permit = permit.map_err(|_| stopped((*self.settings).as_ref()))?;
        let items =
            records.drain(..count).map(SourceItem::Record).chain(idle.map(SourceItem::Idle));
        permit
            .send(LoopMessage::Items { items: items.collect(), skipped: std::mem::take(skipped) });
        *bytes = 0;
        Ok(())
    }

    pub(super) async fn send_message(&mut self, message: LoopMessage) -> Result<()> {
        self.links.messages.send(message).await.map_err(|_| stopped(self.shared()))
    }

    /// Saves the state, flushes the buffered records, and asks the worker to store the offset
    /// before it writes any later record.
    ///
    /// # Errors
    /// When the task was stopped.
    pub async fn checkpoint(&mut self) -> Result<()> {
        self.save_state();
        self.checkpoint_records().await
    }

    /// Does [`Self::checkpoint`] without saving the state. The log therefore has the buffered records
    /// before any state that is saved later.
    ///
    /// # Errors
    /// When the task was stopped.
    pub async fn checkpoint_records(&mut self) -> Result<()> {
        self.request_store().await.map(drop)
    }

    /// Saves the state, flushes the buffered records, and waits until the worker has stored the
    /// offset.
    ///
    /// # Errors
    /// When the task was stopped.
    pub async fn checkpoint_and_wait(&mut self) -> Result<()> {
        self.save_state();
        self.request_store().await?.await.map_err(|_| stopped(self.shared()))
    }

    /// Flushes the buffered records. The receiver completes when the worker has stored the offset.
    async fn request_store(&mut self) -> Result<oneshot::Receiver<()>> {
        self.flush().await?;
        let (done, stored) = oneshot::channel();
        self.send_message(LoopMessage::Store { offset: self.offset.offset(), done }).await?;
        self.links.shared.stored_sequence.fetch_max(self.state.mark().sequence, Ordering::Relaxed);
        Ok(stored)
    }

    /// After a snapshot of `table`, writes a tombstone for each key that is in the table's topic
    /// but was not in the snapshot (rule R7).
    ///
    /// `began` is the position of the snapshot's first record. It must belong to the current source
    /// generation.
    ///
    /// # Errors
    /// When the topic cannot be read, or the task was stopped.
    pub async fn write_tombstones(
        &mut self,
        table: &TableSchema,
        began: String,
        stamp: &mut Stamp,
        source: impl SourceFields + Send,
    ) -> Result<()> {
        // The search must not start before the log has all rows of the snapshot.
        self.checkpoint_and_wait().await?;

        let (sender, mut found) = mpsc::channel(4);
        let search = Search::new(table, &self.output.topics, began, self.output.generation());
        let _search = Background::spawn(search.run(Arc::clone(&self.store), sender));

        let position = self.position();
        let dialect = self.shared().dialect;
        let search_ended = || Err(dialect.transient("the search for vanished keys ended early"));
        while let Some(keys) = found.recv().await.unwrap_or_else(search_ended)? {
            for key in keys {
                let origin = stamp.origin(SnapshotMark::Incremental);
                self.output.tombstone(table, key, origin, source, &position)?;
            }
            self.flush().await?;
        }
        Ok(())
    }

    /// Loads the keys of the rows that an interrupted snapshot already wrote to `topic` at the
    /// position `point`. `Output::take_delivered` then recognizes those rows.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn load_delivered(&mut self, topic: &str, point: &str) -> Result<()> {
        self.output.delivered.clear();
        if !self.shared().options.has_row_keys() {
            return Ok(());
        }

        let generation = self.output.generation();
        let delivered = &mut self.output.delivered;
        let mut collect_key = |record: LoggedRecord| {
            // The topic is read backwards, until a record is older than the snapshot's position.
            let hw = record.hw.filter(|hw| hw.generation == generation && *hw.position >= *point);
            let Some(hw) = hw else { return ControlFlow::Break(()) };
            // The key is copied, because it shares its memory with the values of its batch.
            if let Some(key) = &record.key
                && hw.position == point
            {
                delivered.insert(Bytes::copy_from_slice(key));
            }
            ControlFlow::Continue(())
        };
        self.store.read_newest_first(topic, &mut collect_key).await
    }

    /// Replaces the activity sentence in the task's status, to show progress during a long
    /// operation.
    pub fn show_activity(&self, activity: String) {
        self.links.shared.status.send_modify(|status| status.activity = activity);
    }

    /// Returns a function that updates the value called `name` in the task's status.
    ///
    /// Background work can call it while the source's loop is waiting. It does nothing if the
    /// status has no value of that name.
    pub fn fact_updater(&self, name: &'static str) -> impl Fn(String) + Send + use<S> {
        let shared = Arc::clone(&self.links.shared);
        move |value| {
            shared.status.send_modify(|status| {
                if let Some((_, old)) = status.facts.iter_mut().find(|(fact, _)| *fact == name) {
                    *old = value;
                }
            });
        }
    }

    /// Publishes a status, with the stale tables and the warnings.
    pub(super) fn publish(&self, status: Status) {
        let of_topics = self.output.topics.warnings().map(CodedWarning::of_shared_topic);
        let warnings = self.warnings.coded().chain(of_topics);
        let mut status = status.with_warnings(self.jobs.stale_tables(), warnings);
        status.facts.extend(self.warnings.events());
        self.links.shared.status.send_replace(status);
    }
}

fn stopped(settings: &SourceSettings) -> ConnectorError {
    settings.dialect.transient("the task was stopped")
}

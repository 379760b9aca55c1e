//! The sink task. Its `put` method only queues records, which are sent in the background.
//! Waiting for a slow request could make the task miss its consumer group's poll deadline.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::rules::shape::ShapeRule;
use highwater_connector::{
    Begin, ConnectorError, Fact, LogRecord, SinkContext, SinkFailure, SinkOffsets, SinkProgress,
    SinkRecord, SinkTask, TopicPartition, schema_topic,
};
use highwater_sink_task::waits::{Effect, Reach, StopKind, Subject};
use tokio::time::{Instant, sleep};

use crate::delivery::{Engine, EngineState, OnRefusal};
use crate::encode::{EncodeError, Encoder};
use crate::settings::{EventSettings, Mode};
use crate::transport::{Failure, Transport};
use crate::waiting::ledger::{self, Ledger};
use crate::waiting::{Loss, Opening, Pass, Standing};

/// The time that requests in flight get to finish when the task stops or loses partitions.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The task of a destination of events.
pub struct EventTask {
    settings: Arc<EventSettings>,
    transport: Arc<dyn Transport>,
    encoder: Encoder,
    topic_ids: HashMap<Arc<str>, String>,
    /// The topics that hold database changes, whose receivers know gap records.
    trails: HashSet<Arc<str>>,
    /// The waiting tables of each open partition. Empty if the worker cannot store their positions.
    passes: BTreeMap<TopicPartition, Pass>,
    /// Whether the worker closes the partitions only because the task has asked for a new pass.
    is_reopening: AtomicBool,
    /// The delivery engine. `None` before `start` and after `stop`.
    engine: Option<Arc<Engine>>,
}

impl EventTask {
    /// Creates a task without connecting.
    ///
    /// # Errors
    /// If the JSON converter cannot be created.
    pub fn new(
        settings: EventSettings,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, ConnectorError> {
        let settings = Arc::new(settings);
        let encoder = Encoder::new(Arc::clone(&settings))?;
        Ok(Self {
            settings,
            transport,
            encoder,
            topic_ids: HashMap::new(),
            trails: HashSet::new(),
            passes: BTreeMap::new(),
            is_reopening: AtomicBool::new(false),
            engine: None,
        })
    }

    fn change(&self, change: impl FnOnce(&mut EngineState)) {
        if let Some(engine) = &self.engine {
            engine.change(change);
        }
    }

    /// Describes the request that has been failing for the longest time.
    fn describe_oldest_failure(&self, state: &EngineState) -> Option<String> {
        let (since, cause) = state.oldest_failure()?;
        let receiver = self.transport.receiver();
        let wait = match state.requested_wait().as_secs() {
            0 => String::new(),
            seconds => format!("; the requested pause ends in {seconds} s"),
        };
        Some(format!("a request to {receiver} has been failing since {since:.0}: {cause}{wait}"))
    }

    /// Drops the engine, and cancels its requests.
    fn end(&mut self) {
        if let Some(engine) = self.engine.take() {
            engine.cancel();
        }
    }

    /// Begins a pass through each partition, at the first record that one of its tables needs.
    async fn open_passes(
        &mut self,
        engine: &Engine,
        partitions: &SinkOffsets,
    ) -> Result<(), ConnectorError> {
        let context = &*engine.context;
        let Some(store) = ledger::store_of(context) else { return Ok(()) };
        let ledger = Ledger::read(store).await?;

        for (partition, &group_offset) in partitions {
            let is_trail = self.trails.contains(&partition.topic);
            if is_trail {
                self.encoder.notes.recall(&ledger.of_encoder, &self.settings);
                self.encoder.notes.source = store.pipeline_of(&partition.topic).await;
            }

            let earlier = self.passes.remove(partition);
            let handover = earlier.map(|pass| pass.hand_over(&mut engine.state().queue));
            let topic_id = topic_id(&self.topic_ids, partition);
            let keeps_rows = self.settings.keeps_rows();
            let opening = Opening { partition, topic_id, group_offset, is_trail, keeps_rows };
            let (pass, loss) =
                Pass::open(context, opening, &ledger, handover.unwrap_or_default()).await?;
            self.passes.insert(partition.clone(), pass);

            if let Some(Loss { tables, offsets }) = loss {
                for table in tables {
                    self.encoder.note_lost_records("table", &table, offsets.end);
                }
                if !offsets.is_empty()
                    && let Some(gap) = self.encoder.gap(partition, offsets, topic_id)
                {
                    engine.state().queue.push(gap);
                }
            }
        }
        self.store_notes(context).await
    }

    /// Stores the encoder's notes if they have changed. This must precede the commit of the record
    /// that changed them, because no later run would see that record.
    async fn store_notes(&mut self, context: &dyn SinkContext) -> Result<(), ConnectorError> {
        match self.encoder.notes.take_unstored() {
            Some(entries) => Ledger::store_of_encoder(context, &entries).await,
            None => Ok(()),
        }
    }

    /// Stops the tables whose requests the receiver has refused since the last call.
    async fn park_refused(&mut self, engine: &Arc<Engine>) {
        let refusals = std::mem::take(&mut engine.state().refusals);
        for refusal in refusals {
            if let Some(pass) = self.passes.get_mut(&refusal.message.record.from)
                && let Err(error) = pass.park(engine, refusal).await
            {
                engine.state().failure.get_or_insert(error);
            }
        }
    }

    /// Returns true if a new pass must follow as soon as the queue is empty.
    fn has_outdated_pass(&self, state: &EngineState) -> bool {
        self.passes.values().any(|pass| pass.is_outdated(&state.queue))
    }

    /// Queues a record's messages, unless its table has it already, or must wait.
    async fn accept(&mut self, engine: &Engine, record: &SinkRecord) -> Result<(), ConnectorError> {
        let LogRecord { from, offset, .. } = &record.original;
        let context = &*engine.context;
        let Some(pass) = self.passes.get_mut(from) else {
            return self.enqueue(engine, record, None).await;
        };
        let mut subject = match pass.screen(context, &record.original).await? {
            Standing::Due => return self.enqueue(engine, record, None).await,
            Standing::Passed => return Ok(()),
            Standing::Lacking(subject) => subject,
        };

        // A snapshot replaces no change if the rules fail for its rows too.
        if subject.effect == Effect::RequestedRead
            && !self.encoder.fits(&record.original, context.side_topics()).await?
        {
            subject = Arc::new(Subject { effect: Effect::Other, ..Subject::clone(&subject) });
        }

        let table = &subject.table.name;
        let cause = pass.cause_of(&subject, *offset);
        if let Some(cause) = &cause
            && !(pass.may_use_lane(table) && engine.state().lane_has_room(from, cause))
        {
            engine.state().queue.close_lane(from, cause);
            pass.withhold(table, *offset);
            return Ok(());
        }
        self.enqueue(engine, record, cause.as_deref()).await
    }

    /// Encodes a record, and adds its messages to the queue, or to the lane of a stopped table.
    async fn enqueue(
        &mut self,
        engine: &Engine,
        record: &SinkRecord,
        lane: Option<&str>,
    ) -> Result<(), ConnectorError> {
        let original = &record.original;
        let context = &*engine.context;
        let topic_id = topic_id(&self.topic_ids, &original.from);
        let (error, unshaped) =
            match self.encoder.encode(record, topic_id, context.side_topics()).await {
                Ok(messages) => {
                    engine.state().enqueue(messages, lane);
                    return Ok(());
                }
                Err(EncodeError::BadRecord(why)) => return engine.report(record, &why).await,
                Err(EncodeError::BadShaped(letter, why)) => {
                    return engine.report(&SinkRecord::raw(*letter), &why).await;
                }
                Err(EncodeError::Stop(error)) => return Err(error),
                Err(EncodeError::Partial(error)) => (error, None),
                Err(EncodeError::Unshaped(error)) => {
                    (self.encoder.stop_error(original, &error), Some(error))
                }
            };

        let Some(pass) = self.passes.get_mut(&original.from) else { return Err(error) };
        if let Some(lane) = lane {
            engine.state().queue.close_lane(&original.from, lane);
        }
        let is_review = unshaped.as_ref().is_some_and(|error| error.rule == ShapeRule::New);
        let kind = if is_review { StopKind::Review } else { StopKind::Rules(Reach::Table) };
        // A partial row needs no gap, because the snapshot that follows has all of its values.
        if pass.stop(context, original, kind, error).await?
            && let Some(error) = unshaped
        {
            let gap = self.encoder.give_up(original, error, topic_id)?;
            engine.state().enqueue(Vec::from_iter(gap), lane);
        }
        Ok(())
    }
}

fn topic_id<'a>(ids: &'a HashMap<Arc<str>, String>, partition: &TopicPartition) -> &'a str {
    ids.get(&partition.topic).map_or("", String::as_str)
}

/// Cancels the task's requests. This is needed because the worker drops a task that does not
/// stop in time, without waiting for `stop` to cancel them.
impl Drop for EventTask {
    fn drop(&mut self) {
        self.end();
    }
}

#[async_trait]
impl SinkTask for EventTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<(), ConnectorError> {
        let allows_repeats = !self.settings.keeps_rows();
        // A single request at a time and a message key both promise an order across tables.
        let may_overtake =
            self.transport.limits().requests > 1 && self.settings.message_keys.is_empty();
        let on_refusal = match ledger::store_of(&*context) {
            Some(_) if may_overtake => OnRefusal::StopTable,
            _ => OnRefusal::Wait,
        };
        let transport = Arc::clone(&self.transport);
        self.engine = Some(Engine::new(transport, context, allows_repeats, on_refusal));
        Ok(())
    }

    fn keeps_ledger(&self) -> bool {
        true
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        let Some(engine) = self.engine.clone() else { return Ok(()) };
        if !std::mem::take(self.is_reopening.get_mut()) {
            self.encoder.drift.is_resumed |= partitions.values().any(|offset| *offset > 0);
        }

        let mut topics: Vec<_> = partitions.keys().map(|partition| &partition.topic).collect();
        topics.dedup();
        for topic in topics {
            let id = engine.context.topic_id(topic).await?;
            self.topic_ids.insert(Arc::clone(topic), id.unwrap_or_default());
            if engine.context.topic_id(&schema_topic(topic)).await?.is_some() {
                self.trails.insert(Arc::clone(topic));
            }
            if let Some(topics) = engine.context.side_topics() {
                self.encoder.open(topic, topics).await?;
            }
        }
        self.open_passes(&engine, partitions).await?;
        engine.change(|_| {});
        Ok(())
    }

    fn begin(&self, partition: &TopicPartition) -> Begin {
        // Any other answer would make the worker replace the start of a replay.
        if self.passes.get(partition).is_some_and(|pass| pass.is_rewound) {
            return Begin::Earliest;
        }
        match self.settings.mode {
            Some(Mode::Events) => Begin::Now,
            Some(Mode::Copy) => Begin::Complete,
            None => Begin::Earliest,
        }
    }

    fn moved(
        &mut self,
        partition: &TopicPartition,
        from: i64,
        to: i64,
    ) -> Result<(), ConnectorError> {
        if to <= from {
            return Ok(());
        }
        // The next task finds the tables that have lost records, and reports their gap.
        if self.passes.get(partition).is_some_and(|pass| pass.replays(from)) {
            let what = "retention deleted records that a table waited for".to_owned();
            return Err(self.transport.error(Failure::Unavailable, what));
        }

        self.encoder.note_lost_records("topic", &partition.topic, to);
        let topic_id = topic_id(&self.topic_ids, partition);
        if self.trails.contains(&partition.topic)
            && let Some(gap) = self.encoder.gap(partition, from..to, topic_id)
        {
            self.change(|state| state.queue.push(gap));
        }
        Ok(())
    }

    fn reads_raw(&self, record: &LogRecord) -> bool {
        self.encoder.reads_raw(record)
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize, ConnectorError> {
        let Some(engine) = self.engine.clone() else { return Ok(0) };
        self.park_refused(&engine).await;
        // While a request fails, only further ones can show whether its record is at fault.
        let is_draining = {
            let state = engine.state();
            self.has_outdated_pass(&state) && state.oldest_failure().is_none()
        };

        let mut accepted = 0;
        for record in records {
            if is_draining || engine.state().queue.is_full() {
                break;
            }

            let queued = self.accept(&engine, record).await;
            let stored = self.store_notes(&*engine.context).await;
            if let Err(error) = queued.and(stored) {
                // Unlike an error from `put`, this lets the requests in flight finish.
                engine.state().failure.get_or_insert(error);
                break;
            }
            accepted += 1;
        }

        // An empty change starts the deliveries. They start only after the loop, so that the batches are full.
        engine.change(|_| {});
        Ok(accepted)
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError> {
        let Some(engine) = self.engine.clone() else { return Ok(SinkOffsets::new()) };
        self.park_refused(&engine).await;
        engine.change(|_| {});

        let durable = engine.state().queue.durable(accepted);
        for (partition, offset) in &durable {
            if let Some(pass) = self.passes.get_mut(partition) {
                pass.advance(&*engine.context, *offset).await?;
            }
        }
        Ok(durable)
    }

    fn progress(&self, accepted: &SinkOffsets) -> Option<SinkProgress> {
        let progress = self.engine.as_ref()?.state().progress(accepted);
        let needed_from = self.passes.values().filter_map(Pass::needed_from).min();
        Some(SinkProgress { needed_from, ..progress })
    }

    fn needs_reopening(&self) -> bool {
        let Some(engine) = &self.engine else { return false };
        let state = engine.state();
        let is_due = state.queue.len() == 0 && self.has_outdated_pass(&state);
        self.is_reopening.store(is_due, Ordering::Relaxed);
        is_due
    }

    fn trouble(&self) -> Option<SinkFailure> {
        let state = self.engine.as_ref()?.state();
        if let Some(failure) = state.fatal_error() {
            return Some(SinkFailure::Failed(failure));
        }
        let failing = self.describe_oldest_failure(&state).filter(|_| !state.is_paused)?;
        Some(SinkFailure::Stalled(self.transport.error(Failure::Unavailable, failing)))
    }

    fn set_paused(&mut self, paused: bool) {
        self.change(|state| state.is_paused = paused);
    }

    async fn drain(&mut self, partitions: &[TopicPartition]) {
        self.change(|state| state.queue.drain(partitions));
        let Some(engine) = &self.engine else { return };
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while engine.state().is_sending(partitions) && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        // The next pass takes the stops and their lanes over.
        if *self.is_reopening.get_mut() {
            return;
        }

        self.change(|state| state.close(partitions));
        let Some(engine) = self.engine.clone() else { return };
        for partition in partitions {
            if let Some(pass) = self.passes.remove(partition)
                && let Err(error) = pass.close(&*engine.context).await
            {
                tracing::warn!(%error, "the end of a replay was not stored");
            }
        }
    }

    async fn stop(&mut self) {
        self.end();
    }

    fn activity(&self) -> String {
        let Some(engine) = &self.engine else { return "Opening the sink".to_owned() };
        let state = engine.state();
        let delivered = state.delivered;
        let rejected = state.rejected;
        let waiting = state.queue.len();
        let counts = format!("{delivered} delivered, {rejected} rejected, {waiting} waiting");
        match self.describe_oldest_failure(&state) {
            Some(failing) => format!("Retrying: {failing}; {counts}"),
            None => format!("Sending to {}: {counts}", self.transport.receiver()),
        }
    }

    fn facts(&self) -> Vec<Fact> {
        let Some(engine) = &self.engine else { return Vec::new() };
        let state = engine.state();
        let mut facts = vec![
            ("delivered", state.delivered.to_string()),
            ("rejected", state.rejected.to_string()),
            ("retries", state.retries.to_string()),
            ("waiting", state.queue.len().to_string()),
        ];

        for pass in self.passes.values() {
            pass.status().add_facts(&mut facts, |_| false);
        }
        for warning in self.encoder.warnings() {
            warning.report(&mut facts);
        }
        let drift: Vec<_> = self.encoder.drift.warnings.iter().map(|it| it.as_str()).collect();
        facts.extend((!drift.is_empty()).then(|| ("receiver_differs", drift.join("; "))));
        facts.extend(self.encoder.missed.fact());
        facts
    }
}

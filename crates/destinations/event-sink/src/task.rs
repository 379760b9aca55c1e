//! The sink task. Its `put` method only queues records, which are sent in the background.
//! Waiting for a slow request could make the task miss its consumer group's poll deadline.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Begin, ConnectorError, Fact, LogRecord, RebuildLedger, RebuildStore, SinkContext, SinkFailure,
    SinkOffsets, SinkProgress, SinkRecord, SinkTask, TopicPartition, schema_topic,
};
use tokio::time::{Instant, sleep};

use crate::delivery::{Engine, EngineState};
use crate::encode::{EncodeError, Encoder};
use crate::settings::{EventSettings, Mode};
use crate::transport::{Failure, Transport};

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
            seconds => format!("; Retry-After ends in {seconds} s"),
        };
        Some(format!("a request to {receiver} has been failing since {since:.0}: {cause}{wait}"))
    }

    /// Drops the engine, and cancels its requests.
    fn end(&mut self) {
        if let Some(engine) = self.engine.take() {
            engine.cancel();
        }
    }
}

/// Returns the worker's storage for stopped tables.
fn stop_store(context: &dyn SinkContext) -> Option<&dyn RebuildStore> {
    context.removal_evidence()?.rebuild_store()
}

/// Stores the stopped tables if they have changed. This must precede the commit of the record that
/// changed them, because no later run would see that record.
async fn store_stops(
    encoder: &mut Encoder,
    context: &dyn SinkContext,
) -> Result<(), ConnectorError> {
    if let Some(stopped) = encoder.stops.take_unstored()
        && let Some(store) = stop_store(context)
    {
        let replace = |ledger: &mut RebuildLedger| ledger.stopped.clone_from(&stopped);
        store.edit_rebuilds(&replace).await?;
    }
    Ok(())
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
        self.engine = Some(Engine::new(Arc::clone(&self.transport), context, allows_repeats));
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        let Some(engine) = &self.engine else { return Ok(()) };
        self.encoder.drift.is_resumed |= partitions.values().any(|offset| *offset > 0);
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
            if self.trails.contains(topic)
                && let Some(store) = stop_store(&*engine.context)
            {
                // An empty edit reads the stored ledger.
                let ledger = store.edit_rebuilds(&|_| {}).await?;
                self.encoder.stops.recall(&ledger.stopped, &self.settings);
                self.encoder.stops.source = store.pipeline_of(topic).await;
            }
        }
        store_stops(&mut self.encoder, &*engine.context).await
    }

    fn begin(&self, _partition: &TopicPartition) -> Begin {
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
        self.encoder.note_lost_records(&partition.topic, to);
        let topic_id = self.topic_ids.get(&partition.topic).map_or("", String::as_str);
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
        let Some(engine) = &self.engine else { return Ok(0) };
        let mut accepted = 0;
        for record in records {
            if engine.state().queue.is_full() {
                break;
            }

            let topic_id =
                self.topic_ids.get(&record.original.from.topic).map_or("", String::as_str);
            let queued =
                match self.encoder.encode(record, topic_id, engine.context.side_topics()).await {
                    Ok(messages) if messages.is_empty() => {
                        engine.state().note_left_out();
                        Ok(())
                    }
                    Ok(messages) => {
                        messages.into_iter().for_each(|message| engine.state().queue.push(message));
                        Ok(())
                    }
                    Err(EncodeError::BadRecord(why)) => engine.report(record, &why).await,
                    Err(EncodeError::BadShaped(letter, why)) => {
                        engine.report(&SinkRecord::raw(*letter), &why).await
                    }
                    Err(EncodeError::Unshaped(error)) => {
                        let gap = self.encoder.stop_table(&record.original, error, topic_id);
                        gap.map(|gap| gap.into_iter().for_each(|it| engine.state().queue.push(it)))
                    }
                    Err(EncodeError::Stop(error)) => Err(error),
                };
            let stored = store_stops(&mut self.encoder, &*engine.context).await;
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
        Ok(self.engine.as_ref().map(|it| it.state().queue.durable(accepted)).unwrap_or_default())
    }

    fn progress(&self, accepted: &SinkOffsets) -> Option<SinkProgress> {
        Some(self.engine.as_ref()?.state().progress(accepted))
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
        self.change(|state| state.close(partitions));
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
            None => format!("Posting to {}: {counts}", self.transport.receiver()),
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

        let stopped: Vec<_> =
            self.encoder.stopped_tables().into_iter().map(|(table, _)| table).collect();
        if !stopped.is_empty() {
            facts.push(("tables_stopped", stopped.join(", ")));
        }

        for warning in self.encoder.warnings().into_iter().chain(self.encoder.unreviewed_columns())
        {
            warning.report(&mut facts);
        }
        let drift: Vec<_> = self.encoder.drift.warnings.iter().map(|it| it.as_str()).collect();
        facts.extend((!drift.is_empty()).then(|| ("receiver_differs", drift.join("; "))));
        let missed: Vec<_> = self.encoder.missed.warnings.keys().map(String::as_str).collect();
        facts.extend((!missed.is_empty()).then(|| ("missed_changes", missed.join("; "))));
        facts
    }
}

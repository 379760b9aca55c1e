//! The HTTP sink task. Its `put` method only queues records, which are sent in the background.
//! Waiting for a slow request could make the task miss its consumer group's poll deadline.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, Fact, LogRecord, Problem, SinkContext, SinkFailure, SinkOffsets, SinkProgress,
    SinkRecord, SinkTask, TopicPartition,
};
use highwater_data::{DecimalFormat, JsonConverter, JsonOptions};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::engine::{Engine, State};
use crate::error;
use crate::message::{self, Message};
use crate::settings::Settings;

/// The time that requests in flight get to finish when the task stops or loses partitions.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct HttpTask {
    client: Arc<Client>,
    converter: JsonConverter,
    topic_ids: HashMap<Arc<str>, String>,
    /// Whether the worker has called `reads_raw`, which it does only if the connector has no
    /// transforms.
    ///
    /// A record's stored bytes are sent only if this flag is set. `SinkRecord::is_raw` alone is not
    /// enough: it is also true for a record that a transform has emptied, whose original content
    /// must not be sent.
    gets_raw: AtomicBool,
    /// The delivery engine. `None` before `start` and after `stop`.
    engine: Option<Arc<Engine>>,
}

impl HttpTask {
    pub(crate) fn new(settings: Settings) -> Result<Self, ConnectorError> {
        let options = JsonOptions {
            schemas_enable: false,
            decimal_format: DecimalFormat::Numeric,
            replace_null_with_default: false,
            ..JsonOptions::default()
        };
        let converter = JsonConverter::new(options)
            .map_err(|why| error::invalid(Problem::new("value.converter", why.to_string())))?;
        let client = Arc::new(Client::new(settings).map_err(error::invalid)?);
        let (topic_ids, gets_raw) = Default::default();
        Ok(Self { client, converter, topic_ids, gets_raw, engine: None })
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        if let Some(engine) = &self.engine {
            engine.change(change);
        }
    }

    /// Describes the request that has been failing for the longest time.
    fn failing(&self, state: &State) -> Option<String> {
        let (since, cause) =
            state.deliveries.values().filter_map(|it| it.failing.as_ref()).min()?;
        let origin = &self.client.settings.origin;
        let wait = match state.requested_wait().as_secs() {
            0 => String::new(),
            seconds => format!("; Retry-After ends in {seconds} s"),
        };
        Some(format!("a request to {origin} has been failing since {since:.0}: {cause}{wait}"))
    }

    fn end(&mut self) {
        if let Some(engine) = self.engine.take() {
            let mut state = engine.state();
            state.is_paused = true;
            state.deliveries.clear();
        }
    }
}

/// Cancels the task's HTTP requests. This is needed because the worker drops a task that does not
/// stop in time, without waiting for `stop` to cancel them.
impl Drop for HttpTask {
    fn drop(&mut self) {
        self.end();
    }
}

#[async_trait]
impl SinkTask for HttpTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<(), ConnectorError> {
        self.engine = Some(Engine::new(Arc::clone(&self.client), context));
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        let Some(engine) = &self.engine else { return Ok(()) };
        let mut topics: Vec<_> = partitions.keys().map(|partition| &partition.topic).collect();
        topics.dedup();
        for topic in topics {
            let id = engine.context.topic_id(topic).await?;
            self.topic_ids.insert(Arc::clone(topic), id.unwrap_or_default());
        }
        Ok(())
    }

    fn reads_raw(&self, record: &LogRecord) -> bool {
        self.gets_raw.store(true, Ordering::Relaxed);
        message::is_json(record)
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
            let is_raw = record.is_raw() && self.gets_raw.load(Ordering::Relaxed);
            let body = self.client.settings.body;
            match Message::new((record, is_raw), topic_id, body, &self.converter) {
                Ok(message) => engine.state().queue.push(message),
                Err(why) => {
                    let why = format!("cannot be written as JSON: {}", row_data(why));
                    if let Err(error) = engine.report(record, &why).await {
                        // Unlike an error from `put`, this lets the requests in flight finish.
                        engine.state().failure.get_or_insert(error);
                        break;
                    }
                }
            }
            accepted += 1;
        }
        // Starting only now fills the batches.
        engine.change(|_| {});
        Ok(accepted)
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError> {
        Ok(self.engine.as_ref().map(|it| it.state().queue.durable(accepted)).unwrap_or_default())
    }

    fn progress(&self, accepted: &SinkOffsets) -> Option<SinkProgress> {
        let queue = &self.engine.as_ref()?.state().queue;
        let (confirmed, unconfirmed) = (queue.durable(accepted), Some(queue.len()));
        Some(SinkProgress { confirmed, unconfirmed, ..SinkProgress::default() })
    }

    fn trouble(&self) -> Option<SinkFailure> {
        let state = self.engine.as_ref()?.state();
        // A delivery that ends normally removes itself first.
        let has_panicked = state.deliveries.values().any(|delivery| delivery.task.is_finished());
        if let Some(failure) = state.failure.clone().or_else(|| has_panicked.then(error::panicked))
        {
            return Some(SinkFailure::Failed(failure));
        }
        let failing = self.failing(&state).filter(|_| !state.is_paused)?;
        Some(SinkFailure::Stalled(error::unavailable(failing)))
    }

    fn set_paused(&mut self, paused: bool) {
        self.change(|state| state.is_paused = paused);
    }

    async fn drain(&mut self, partitions: &[TopicPartition]) {
        self.change(|state| state.queue.drain(partitions));
        let Some(engine) = &self.engine else { return };
        let is_sending = || {
            let state = engine.state();
            state.deliveries.values().any(|it| !it.is_waiting && partitions.contains(&it.partition))
        };
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while is_sending() && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        self.change(|state| {
            state.queue.close(partitions);
            state.deliveries.retain(|_, delivery| !partitions.contains(&delivery.partition));
        });
    }

    async fn stop(&mut self) {
        self.end();
    }

    fn activity(&self) -> String {
        let Some(engine) = &self.engine else { return "Opening the sink".to_owned() };
        let state = engine.state();
        let (delivered, rejected, waiting) = (state.delivered, state.rejected, state.queue.len());
        let counts = format!("{delivered} delivered, {rejected} rejected, {waiting} waiting");
        match self.failing(&state) {
            Some(failing) => format!("Retrying: {failing}; {counts}"),
            None => format!("Posting to {}: {counts}", self.client.settings.origin),
        }
    }

    fn facts(&self) -> Vec<Fact> {
        let Some(engine) = &self.engine else { return Vec::new() };
        let state = engine.state();
        vec![
            ("delivered", state.delivered.to_string()),
            ("rejected", state.rejected.to_string()),
            ("retries", state.retries.to_string()),
            ("waiting", state.queue.len().to_string()),
        ]
    }
}

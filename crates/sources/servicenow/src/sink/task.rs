//! The sink's task.
//!
//! `put` only queues records and does not wait for their writes. A write may take minutes, and
//! blocking that long could remove the task from its consumer group. `pre_commit` returns the
//! offsets of the completed records.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::{
    Config, ConnectorError, ErrorKind, Fact, Problem, SinkContext, SinkFailure, SinkOffsets,
    SinkProgress, SinkRecord, SinkTask, TopicPartition,
};
use tokio::time::{Instant, sleep, timeout};

use super::engine::{Engine, State, Work};
use super::keys;
use super::lanes::{MAX_QUEUED_BYTES, MAX_QUEUED_RECORDS, Opened};
use super::reporter::Reporter;
use super::settings::{OnErrors, Routing, Settings};
use crate::answer::Fault;
use crate::call::Call;
use crate::client::Client;
use crate::connection::instance_name;
use crate::counters;
use crate::error::{Error, invalid};
use crate::instances::Instances;
use crate::keys::ensure;

/// Maximum time to wait for running writes when the task stops or fails. It is shorter than the
/// time that the worker allows the task for stopping.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(7);

/// Timeout of the test request that checks the login and the target table when the task starts.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct WritingTask {
    instances: Instances,
    config: Config,
    settings: Arc<Settings>,
    engine: Option<Arc<Engine>>,
}

impl WritingTask {
    pub(super) fn new(instances: Instances, config: Config, settings: Settings) -> Self {
        Self { instances, config, settings: Arc::new(settings), engine: None }
    }

    /// Calls `change` on the state of the running write engine. If the task is not running, returns
    /// `T::default()` instead.
    fn change<T: Default>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        self.engine.as_ref().map(|engine| engine.change(change)).unwrap_or_default()
    }

    /// Returns an error if `partition` belongs to the sink's own success or error topic. Consuming
    /// those topics would loop, because each written report would produce a new report.
    fn check_topic(&self, partition: &TopicPartition) -> Result<(), Problem> {
        let Reporter { success_topic, error_topic, .. } = &self.settings.reporter;
        let topics = [(keys::SUCCESS_TOPIC, success_topic), (keys::ERROR_TOPIC, error_topic)];
        topics.into_iter().try_for_each(|(key, topic)| {
            let is_read = topic.as_deref() == Some(&*partition.topic);
            ensure(!is_read, key, "must not be a topic that this sink reads")
        })
    }

    /// Records that an interrupted write may still be running in ServiceNow. The next task on this
    /// server that receives the partition waits for that write to end.
    fn abandon(&self, work: &Work) {
        let key = (self.config.connector().to_owned(), work.job.record.original.from.clone());
        let mut unsettled = self.instances.unsettled.lock();
        unsettled.retain(|_, until| *until > Instant::now());
        unsettled.insert(key, Instant::now() + self.settings.settle);
    }

    fn opened(&self, partition: &TopicPartition) -> Opened {
        let at = Instant::now();
        let key = (self.config.connector().to_owned(), partition.clone());
        let unsettled_until = match self.instances.unsettled.lock().get(&key) {
            _ if self.settings.settles_all_at_start => at + self.settings.settle,
            abandoned => abandoned.copied().unwrap_or(at),
        };
        Opened { at, millis: jiff::Timestamp::now().as_millisecond(), unsettled_until }
    }

    fn end(&mut self) {
        if let Some(engine) = self.engine.take() {
            *engine.state() = State::default();
        }
    }
}

/// Stops all writes when the task is aborted.
impl Drop for WritingTask {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns an error if the retries for a record that is being written have exceeded the
/// `snow.retry.*` limits.
fn exhaustion(state: &State) -> Option<ConnectorError> {
    state.running_jobs.values().find_map(|work| {
        let wait = work.wait.as_ref().filter(|wait| wait.is_exhausted)?;
        Some(
            Error::Unavailable(format!("the write {}", wait.why))
                .about(ErrorKind::Sink, &work.job.subject()),
        )
    })
}

/// Returns false after a failure, or while too many reports wait to be published.
fn accepts_records(State { failure, receipts, .. }: &State) -> bool {
    let bytes: usize = receipts.iter().map(|receipt| receipt.value.len()).sum();
    failure.is_none() && receipts.len() < MAX_QUEUED_RECORDS && bytes < MAX_QUEUED_BYTES
}

/// Sends a test request, so that a wrong login or table is reported at startup instead of at the
/// first record. Other failures are ignored, because they may be temporary.
async fn probe(client: &Client, routing: &Routing) -> Result<(), ConnectorError> {
    let table = match routing {
        Routing::Fixed(table) => Some(table),
        Routing::ByTopic(tables) => tables.values().next(),
        Routing::ByHeader { allowed, .. } => allowed.first(),
    };
    let Some(table) = table else { return Ok(()) };
    let error = match timeout(PROBE_TIMEOUT, client.ask(&Call::ping(table))).await {
        Ok(Err(Fault::Fatal(error))) => error,
        Ok(Err(Fault::Refused(refusal))) if refusal.status == 400 => Error::Refused(refusal),
        _ => return Ok(()),
    };
    Err(error.about(ErrorKind::Sink, &format!("table {table}")))
}

#[async_trait]
impl SinkTask for WritingTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<(), ConnectorError> {
        let Settings { on_errors, reporter, in_flight, .. } = &*self.settings;
        let keeps_rejected = *on_errors == OnErrors::Fail
            || reporter.error_topic.is_some()
            || context.keeps_dead_letters();
        let message = "would drop records silently; set reporter.error.topic, or set errors.tolerance=all \
             and errors.deadletterqueue.topic.name";
        ensure(keeps_rejected, keys::ON_ERRORS, message).map_err(invalid)?;
        self.settings.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let client = self.instances.client(&self.config, *in_flight).map_err(invalid)?;
        probe(&client, &self.settings.routing).await?;
        self.engine = Some(Engine::start(Arc::clone(&self.settings), client, context));
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        for partition in partitions.keys() {
            self.check_topic(partition).map_err(invalid)?;
            self.change(|state| state.lanes.open(partition, self.opened(partition)));
        }
        Ok(())
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize, ConnectorError> {
        Ok(self.change(|state| {
            let records = if accepts_records(state) { records } else { &[] };
            records.iter().take_while(|record| state.lanes.push(record, &self.settings)).count()
        }))
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError> {
        let Some(engine) = &self.engine else { return Ok(SinkOffsets::new()) };
        let (durable, receipts) =
            engine.change(|state| (state.lanes.durable(accepted), state.receipts.clone()));
        if !receipts.is_empty() {
            engine.context.publish(&receipts).await?;
            engine.state().receipts.drain(..receipts.len());
            engine.client.counters.add(counters::RECEIPTS, receipts.len());
        }
        Ok(durable)
    }

    fn progress(&self, accepted: &SinkOffsets) -> Option<SinkProgress> {
        let State { lanes, running_jobs, .. } = &*self.engine.as_ref()?.state();
        let now = Instant::now();
        let is_held = |work: &Work| work.wait.as_ref().is_some_and(|it| it.held_until > Some(now));
        Some(SinkProgress {
            needed_from: None,
            confirmed: lanes.durable(accepted),
            unconfirmed: Some(lanes.waiting),
            steps: 0,
            is_holding: !running_jobs.is_empty() && running_jobs.values().all(is_held),
        })
    }

    fn trouble(&self) -> Option<SinkFailure> {
        let state = self.engine.as_ref()?.state();
        state
            .failure
            .clone()
            .map(SinkFailure::Failed)
            .or_else(|| exhaustion(&state).map(SinkFailure::Stalled))
    }

    fn set_paused(&mut self, paused: bool) {
        self.change(|state| state.lanes.is_paused = paused);
    }

    async fn drain(&mut self, partitions: &[TopicPartition]) {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        self.change(|state| state.lanes.drain(|partition| partitions.contains(partition)));
        let is_busy =
            |state: &mut State| state.running_jobs.values().any(|work| work.is_of(partitions));
        while self.change(is_busy) && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        self.change(|state| {
            state.lanes.close(partitions);
            state
                .running_jobs
                .extract_if(.., |_, work| work.is_of(partitions))
                .for_each(|(_, work)| self.abandon(&work));
        });
    }

    async fn stop(&mut self) {
        self.change(|state| state.running_jobs.values().for_each(|work| self.abandon(work)));
        self.end();
    }

    fn activity(&self) -> String {
        let Some(engine) = &self.engine else { return "Opening the sink".to_owned() };
        let State { lanes, running_jobs, written, rejected, .. } = &*engine.state();
        let host = instance_name(&engine.client.connection.url);
        let waiting = lanes.waiting;
        let doing =
            format!("Writing to {host}: {written} written, {rejected} rejected, {waiting} waiting");
        let slow = running_jobs
            .values()
            .find_map(|it| Some(format!("{} {}", it.job.subject(), it.wait.as_ref()?.why)));
        [Some(doing), engine.client.retry_after_note().or(slow)]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn facts(&self) -> Vec<Fact> {
        let Some(engine) = &self.engine else { return Vec::new() };
        let State { lanes, running_jobs, written, rejected, unapplied, .. } = &*engine.state();
        let mut facts = vec![
            ("written", written.to_string()),
            ("rejected", rejected.to_string()),
            ("waiting", lanes.waiting.to_string()),
            ("at_work", running_jobs.len().to_string()),
        ];
        for text in &self.settings.warnings {
            CodedWarning::general(warning_code::WITHOUT_EFFECT, text.clone()).report(&mut facts);
        }
        if let Some(warning) = unapplied {
            warning.report(&mut facts);
        }
        facts
    }
}

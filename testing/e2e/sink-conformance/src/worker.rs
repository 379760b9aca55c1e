//! Delivers a trail to a task, and starts a new task after a crash.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{
    ConnectorError, ErrorKind, Retry, SinkFailure, SinkOffsets, SinkRecord, SinkTask,
};
use highwater_sink_task::CopyTask;
use highwater_sink_task::selection::Selection;
use tokio::time::{Instant, sleep};

use crate::Result;
use crate::Subject;
use crate::context::{DeadLetters, ScenarioContext};
use crate::crash::{Countdown, Crashing};
use crate::trail::{Trail, TrailSlot, partition};

/// Ends a wait that would never end. It is long, so that a busy machine does not fail a scenario.
const TIMEOUT: Duration = Duration::from_mins(2);
const POLL: Duration = Duration::from_millis(10);

/// One restart follows the injected crash, and one a conflict with the previous task's last work.
const MAX_RESTARTS: u32 = 2;

/// A task that has opened the trail.
pub(crate) struct RunningTask {
    pub(crate) task: Box<dyn SinkTask>,
    context: Arc<ScenarioContext>,
    /// The next offset to deliver.
    position: i64,
    /// The offset that the task last reported as durable.
    confirmed: i64,
}

impl RunningTask {
    async fn open(&mut self, trail: &Trail) -> Result<()> {
        // The group's offset is wrong on purpose: only the target's checkpoint counts.
        self.task.open(&[(partition(), trail.end())].into()).await?;
        self.position = self.context.rewound.lock().expect("the task rewinds to its checkpoint");
        Ok(())
    }

    /// Offers the next records, and asks for the durable offset.
    async fn deliver_next(&mut self, trail: &Trail) -> Result<()> {
        if self.task.needs_reopening() {
            self.task.close(&[partition()]).await;
            self.open(trail).await?;
        }

        let unread = trail.slots.get(self.position as usize..).unwrap_or_default();
        let records = unread.iter().map_while(|slot| match slot {
            TrailSlot::Record(record) => Some(SinkRecord::raw(record.clone())),
            _ => None,
        });
        // A run of records goes to the task in one call. Any other slot is passed alone.
        self.position += match unread.first() {
            None => 0,
            Some(TrailSlot::Record(_)) => self.task.put(&records.collect::<Vec<_>>()).await? as i64,
            Some(TrailSlot::HiddenEnd(hw)) => {
                self.task.passed_transaction(&partition(), hw);
                1
            }
            Some(TrailSlot::Marker) => 1,
        };

        sleep(POLL).await;
        let durable = self.task.pre_commit(&self.accepted()).await?;
        self.confirmed = durable.get(&partition()).copied().unwrap_or(0);
        match self.task.trouble() {
            Some(SinkFailure::Failed(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn accepted(&self) -> SinkOffsets {
        [(partition(), self.position)].into()
    }

    /// Delivers the trail until the task fails.
    pub(crate) async fn failure(mut self, trail: &Trail) -> ConnectorError {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Err(error) = self.deliver_next(trail).await {
                return error;
            }
            assert!(self.confirmed < trail.end(), "the task committed instead of failing");
            assert!(Instant::now() < deadline, "the task did not fail");
        }
    }
}

pub(crate) struct Worker<'a, S> {
    pub(crate) trail: Trail,
    pub(crate) dead_letters: Option<DeadLetters>,
    /// The selection of the tasks that start from now on.
    pub(crate) selection: Selection,
    pub(crate) running: Option<RunningTask>,
    /// The scenario and its crash point, for the message of a failure.
    pub(crate) label: String,
    pub(crate) subject: &'a mut S,
    countdown: Arc<Countdown>,
}

impl<'a, S: Subject> Worker<'a, S> {
    pub(crate) fn new(subject: &'a mut S, countdown: Arc<Countdown>, label: String) -> Self {
        Self {
            trail: Trail::default(),
            dead_letters: None,
            selection: Selection::default(),
            running: None,
            label,
            subject,
            countdown,
        }
    }

    /// Runs until the task reports the whole trail as durable.
    pub(crate) async fn run_until_durable(&mut self) {
        let end = self.trail.end();
        self.run_until(|running| running.confirmed == end).await.expect(&self.label);
    }

    /// Runs until the task has read the whole trail, and waits for the rest of a transaction.
    pub(crate) async fn run_until_holding(&mut self) {
        let end = self.trail.end();
        let is_holding = |running: &RunningTask| {
            let progress = running.task.progress(&running.accepted());
            running.position == end && progress.is_some_and(|progress| progress.is_holding)
        };
        self.run_until(is_holding).await.expect(&self.label);
    }

    /// Runs until the whole trail is durable, and the fact `tables_incomplete` has this value.
    pub(crate) async fn run_until_incomplete(&mut self, tables: Option<&str>) {
        let end = self.trail.end();
        let is_reported = |running: &RunningTask| {
            let facts = running.task.facts();
            let fact = facts.iter().find(|(name, _)| *name == "tables_incomplete");
            running.confirmed == end && fact.map(|(_, text)| text.as_str()) == tables
        };
        self.run_until(is_reported).await.expect(&self.label);
    }

    /// Runs until the task fails by itself.
    pub(crate) async fn fails_with(&mut self, kind: ErrorKind) {
        let end = self.trail.end();
        let error =
            self.run_until(|running| running.confirmed == end).await.expect_err(&self.label);
        assert_eq!(error.kind, kind, "{}: {error}", self.label);
    }

    /// Shuts the task down cleanly.
    pub(crate) async fn stop(&mut self) {
        let Some(RunningTask { mut task, confirmed, .. }) = self.running.take() else { return };
        task.drain(&[partition()]).await;
        task.close(&[partition()]).await;
        task.stop().await;
        self.check_bag(confirmed).await;
    }

    /// Asserts the table's notes without waiting, because a durable offset promises the rows.
    pub(crate) async fn assert_notes(&mut self, table: &str, sorted: &[&str]) {
        assert_eq!(self.notes(table).await, sorted, "{}: table {table}", self.label);
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let mut notes = self.subject.notes(table).await;
        notes.sort();
        notes
    }

    async fn check_bag(&mut self, confirmed: i64) {
        let notes = self.notes("bag").await;
        let is_torn = self.subject.is_atomic() && !self.trail.is_boundary(notes.len());
        let is_allowed = !is_torn && self.trail.allows(&notes, confirmed);
        assert!(is_allowed, "{}: bag has {notes:?} with offset {confirmed} confirmed", self.label);
    }

    /// Checks `bag` at the end, and after each failure.
    async fn run_until(&mut self, is_done: impl Fn(&RunningTask) -> bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let mut restarts = 0;
        loop {
            assert!(Instant::now() < deadline, "{}: timed out", self.label);
            let outcome = match &mut self.running {
                Some(running) => running.deliver_next(&self.trail).await,
                None => self.start().await,
            };
            if outcome.is_ok() && !self.running.as_ref().is_some_and(&is_done) {
                continue;
            }

            let confirmed = self.running.as_ref().map_or(0, |running| running.confirmed);
            if outcome.is_err() {
                self.running = None;
            }
            self.check_bag(confirmed).await;
            match outcome {
                Err(error) if error.retry == Retry::Backoff && restarts < MAX_RESTARTS => {
                    restarts += 1
                }
                outcome => return outcome,
            }
        }
    }

    async fn start(&mut self) -> Result<()> {
        let context = Arc::new(ScenarioContext {
            topic_id: self.trail.topic_id,
            descriptions: self.trail.descriptions(),
            dead_letters: self.dead_letters.clone(),
            ..ScenarioContext::default()
        });
        let store = Crashing {
            inner: self.subject.store(),
            countdown: Arc::clone(&self.countdown),
            selection: self.selection.clone(),
        };

        let mut task = Box::new(CopyTask::new(store));
        task.start(Arc::clone(&context) as _).await?;
        let mut running = RunningTask { task, context, position: 0, confirmed: 0 };
        running.open(&self.trail).await?;
        self.running = Some(running);
        Ok(())
    }
}

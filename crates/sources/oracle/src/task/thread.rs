//! Runs an engine on its own thread, with a queue for its output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use highwater_connector::{
    ConnectorError, Position, SourceItem, SourceOffset, SourceRecord, Start, TaskStore,
};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::barrier::{Barrier, BarrierCounters};
use super::dictionary_builder::DictionaryBuilder;
use super::pacing::MiningPace;
use super::side_topics::SideTopics;
use super::vanished::{Checkpoint, Searches};
use crate::delivery::TopicNames;
use crate::engine::output::{Closed, RecordOutput};
use crate::engine::{BATCH, Engine, EngineProgress, EngineStart, OnTableChange, Stopped, Turn};
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;

/// The shortest pause after a step that reached the end of the redo.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);

/// The shortest interval between two checks of the database's logging settings.
const HAZARD_INTERVAL: Duration = Duration::from_secs(60);

/// The task's handle to a running engine.
pub(crate) struct EngineThread {
    /// The engine's output, in order. The channel closes when the engine ends.
    items: mpsc::Receiver<Vec<SourceItem>>,
    /// Items received from the channel but not yet returned.
    received: VecDeque<SourceItem>,
    /// The engine's progress. `None` until the first iteration of the engine's loop.
    pub(crate) progress: watch::Receiver<Option<EngineProgress>>,
    /// Sends stored offsets to the engine.
    pub(crate) stored: watch::Sender<Option<SourceOffset>>,
    pub(super) barriers: Arc<BarrierCounters>,
    /// The number of items that [`Self::next`] has returned.
    pub(super) returned: u64,
    checkpoints: mpsc::UnboundedReceiver<Checkpoint>,
    store: Arc<dyn TaskStore>,
    opened: oneshot::Receiver<(SourceOffset, TopicNames)>,
    go: Option<oneshot::Sender<()>>,
    is_stopped: Arc<AtomicBool>,
    work: JoinHandle<Result<(), Stopped>>,
}

impl EngineThread {
    /// Starts the thread and opens the engine. It reads no redo until [`go`](Self::go) is called.
    pub(crate) fn spawn(
        settings: Arc<Settings>,
        sessions: Arc<dyn Sessions>,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> std::io::Result<Self> {
        let capacity = settings.poll_max_records.saturating_mul(4).max(1_000);
        let (sender, items) = mpsc::channel(capacity.div_ceil(BATCH));
        let (progress_sender, progress) = watch::channel(None);
        let (opening, opened) = oneshot::channel();
        let (go, go_receiver) = oneshot::channel();
        let (stored, stored_receiver) = watch::channel(None);
        let is_stopped = Arc::new(AtomicBool::new(false));
        let barriers = Arc::<BarrierCounters>::default();
        let queue = Queue {
            items: sender,
            stored: stored_receiver,
            barriers: Arc::clone(&barriers),
            is_stopped: Arc::clone(&is_stopped),
        };

        let topics = SideTopics::new(Arc::clone(&store), Arc::clone(&settings));
        let (requests, checkpoints) = mpsc::unbounded_channel();
        let searches = Searches {
            store: Arc::clone(&store),
            runtime: Handle::current(),
            checkpoints: requests,
        };

        let context = ThreadContext {
            settings,
            sessions,
            start,
            topics,
            searches,
            opening,
            go_receiver,
            progress_sender,
        };
        let name = format!("oracle-{}", context.settings.records.prefix);
        // The task's span names the connector in every log line.
        let span = tracing::Span::current();
        let run = move || span.in_scope(|| context.run(queue));
        let work = thread::Builder::new().name(name).spawn(run)?;

        let received = VecDeque::new();
        Ok(Self {
            items,
            received,
            progress,
            stored,
            barriers,
            returned: 0,
            checkpoints,
            store,
            opened,
            go: Some(go),
            is_stopped,
            work,
        })
    }

    /// Waits for the next items and returns at most `max_items`. An empty result means that the engine
    /// has ended. Cancelling the wait loses nothing.
    pub(crate) async fn next(&mut self, max_items: usize) -> Vec<SourceItem> {
        let items = self.receive(max_items).await;
        self.returned += items.len() as u64;
        items
    }

    /// Stores the offset for which the engine waits, if any, once the worker has all earlier items.
    pub(crate) async fn checkpoint(&mut self) -> Result<(), ConnectorError> {
        // The request is seen first, because the engine sends its items before it.
        if !self.checkpoints.is_empty()
            && self.items.is_empty()
            && self.received.is_empty()
            && let Ok(Checkpoint { offset, done }) = self.checkpoints.try_recv()
        {
            self.store.store(&offset).await?;
            let _ = done.send(());
        }
        Ok(())
    }

    async fn receive(&mut self, max_items: usize) -> Vec<SourceItem> {
        if self.received.is_empty() {
            let Some(items) = self.items.recv().await else { return Vec::new() };
            self.received = items.into();
        }
        if self.items.is_empty() && self.received.len() <= max_items {
            return std::mem::take(&mut self.received).into();
        }

        let mut next =
            Vec::with_capacity(max_items.min(self.received.len() + self.items.len() * BATCH));
        // Take at most one queue's worth, however fast the engine refills it.
        for _ in 0..self.items.max_capacity() {
            let room = max_items - next.len();
            next.extend(self.received.drain(..room.min(self.received.len())));
            if self.received.is_empty() {
                let Ok(items) = self.items.try_recv() else { break };
                self.received = items.into();
            }
        }
        next
    }

    /// Waits for the engine's starting position and topic names. Returns `None` if opening failed.
    pub(crate) async fn opened(&mut self) -> Option<(SourceOffset, TopicNames)> {
        (&mut self.opened).await.ok()
    }

    /// Lets the engine start reading redo.
    pub(crate) fn go(&mut self) {
        if let Some(go) = self.go.take() {
            // If the engine has ended, the next poll reports its error.
            let _ = go.send(());
        }
    }

    /// Stops the engine and returns its error. Returns `None` if the engine stopped cleanly or did
    /// not stop within `time_limit`.
    ///
    /// A thread that does not stop in time is abandoned. A hung database call ends with its own
    /// timeout.
    pub(crate) async fn end(mut self, time_limit: Duration) -> Option<Stopped> {
        self.is_stopped.store(true, Ordering::Release);
        self.items.close();
        drop((self.items, self.go));
        self.work.thread().unpark();
        let joined = tokio::task::spawn_blocking(move || self.work.join());
        let Ok(joined) = tokio::time::timeout(time_limit, joined).await else { return None };
        match joined {
            Ok(Ok(ended)) => ended.err().filter(|why| !matches!(why, Stopped::Closed(_))),
            // The worker handles a task's panic.
            Ok(Err(panic)) => std::panic::resume_unwind(panic),
            Err(_) => None,
        }
    }
}

/// The bounded queue from the engine to the task. Sending blocks while it is full.
#[derive(Clone)]
struct Queue {
    /// The channel to the task. Records are sent in batches, because waking the task costs as much
    /// as building several records.
    items: mpsc::Sender<Vec<SourceItem>>,
    stored: watch::Receiver<Option<SourceOffset>>,
    barriers: Arc<BarrierCounters>,
    is_stopped: Arc<AtomicBool>,
}

impl Queue {
    fn send(&self, items: Vec<SourceItem>) -> Result<(), Closed> {
        self.barriers.count_sent(items.len());
        self.items.blocking_send(items).map_err(|_| Closed)
    }
}

impl RecordOutput for Queue {
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed> {
        self.send(records.drain(..).map(SourceItem::Record).collect())
    }

    fn idle(&mut self, position: Arc<dyn Position>) -> Result<(), Closed> {
        self.send(vec![SourceItem::Idle(position)])
    }

    fn stored(&mut self) -> Option<SourceOffset> {
        if !self.stored.has_changed().unwrap_or(false) {
            return None;
        }
        self.stored.borrow_and_update().clone()
    }

    fn wait(&mut self, time: Duration) -> Result<(), Closed> {
        let end = Instant::now() + time;
        loop {
            if self.is_stopped.load(Ordering::Acquire) {
                return Err(Closed);
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            thread::park_timeout(left);
        }
    }
}

/// The state with which the engine's thread starts.
struct ThreadContext {
    settings: Arc<Settings>,
    sessions: Arc<dyn Sessions>,
    start: Start,
    topics: SideTopics,
    searches: Searches,
    opening: oneshot::Sender<(SourceOffset, TopicNames)>,
    go_receiver: oneshot::Receiver<()>,
    progress_sender: watch::Sender<Option<EngineProgress>>,
}

impl ThreadContext {
    fn run(mut self, queue: Queue) -> Result<(), Stopped> {
        let pause = self.settings.poll_linger.saturating_mul(2).max(SHORTEST_PAUSE);
        let mut pausing = queue.clone();
        let may_renumber =
            self.start.offset.is_some() && self.settings.on_table_change == OnTableChange::Snapshot;
        let described = self.start.tables.iter().filter(|_| self.settings.reports_gaps);
        let described = Vec::from_iter(described.map(|description| description.table.clone()));
        let mut engine = self.settings.open(&*self.sessions, self.start, &self.topics, queue)?;
        engine.attach_to_task(Box::new(self.searches), self.settings.omits_unchanged_lobs);
        if may_renumber && let Some(last) = self.topics.last_written()? {
            engine.note_last_written(last);
        }

        let opened = (engine.position(), engine.topic_names().clone());
        if self.opening.send(opened).is_err() || self.go_receiver.blocking_recv().is_err() {
            return Err(Closed.into());
        }

        engine.report_gap()?;
        let takes_over = self.settings.takes_over_copies;
        engine.report_start_over(|it| takes_over || described.contains(&it.described()))?;

        let builder = DictionaryBuilder::spawn(&self.settings, &self.sessions)?;
        let mut barrier = Barrier::new(Arc::clone(&pausing.barriers));
        engine.warn_of_unknown_fields();
        let mut next_check = Instant::now();
        let mut pace = MiningPace::new(pause, Instant::now());
        loop {
            let now = Instant::now();
            if now >= next_check {
                engine.check_hazards();
                // A slow data dictionary gets at most one percent of the session's time.
                next_check = Instant::now() + HAZARD_INTERVAL.max(now.elapsed() * 100);
            }

            builder.outcomes.try_iter().for_each(|outcome| engine.say_build(&outcome));
            let waiting = barrier.waiting();
            let handled = self.topics.pass_signals(&mut engine).and_then(|is_drained| {
                let ready = waiting.filter(|_| is_drained);
                ready.map_or(Ok(()), |number| barrier.begin(number, &mut engine))
            });

            let should_mine = pace.is_due(now) || !engine.is_idle() || barrier.needs_redo(&engine);
            let turn = handled
                .and_then(
                    |()| if should_mine { engine.turn() } else { engine.turn_without_mining() },
                )
                .or_else(|why| {
                    engine.say_stop(&why)?;
                    Err(why)
                })?;
            if should_mine {
                pace.note_step(engine.has_found_changes, Instant::now());
            }

            self.progress_sender.send_replace(Some(engine.progress()));
            barrier.advance(&engine);
            let is_busy = turn == Turn::Moved && engine.has_backlog();
            pausing.wait(if is_busy { Duration::ZERO } else { pause })?;
        }
    }
}

impl Settings {
    fn open<O: RecordOutput>(
        &self,
        sessions: &dyn Sessions,
        start: Start,
        topics: &SideTopics,
        outlet: O,
    ) -> Result<Engine<O>, Stopped> {
        let (session, database) =
            session_factory::with_new_session(sessions, self, |session| session.database())?;
        let settings = self.engine(&database, start.generation)?;
        let Start { offset, tables, .. } = start;
        let starts_over = offset.is_none() && (self.takes_over_copies || !tables.is_empty());
        let start = EngineStart { offset, tables, last_signal: topics.last_signal()? };
        let mode = self.on_table_change;
        Engine::open_in(mode, settings, session, start, starts_over, topics, outlet)
    }
}

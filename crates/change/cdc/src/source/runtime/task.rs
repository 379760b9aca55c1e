//! The source task, which runs a database source in the background and returns its records to the
//! worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, Fact, Position, SkippedRow, SourceItem, SourceOffset, SourceTask, StaleTable,
    Start, TableDescription, TaskStore, ValueFormat,
};
use tokio::sync::{mpsc, oneshot, watch};

use super::{Context, DatabaseSource, StoredOffset, driver};
use crate::encode::value_format;
use crate::source::{Result, SourceSettings, Status};
use crate::task::Background;

/// The maximum duration of one poll. The connector contract allows 200 ms.
const POLL: Duration = Duration::from_millis(150);

/// A message from the source's background loop to the task that the worker polls. Messages keep
/// their order.
pub(super) enum LoopMessage {
    Items {
        items: Vec<SourceItem>,
        skipped: Vec<SkippedRow>,
    },
    /// An offset that must be stored before later items are written.
    Store {
        offset: SourceOffset,
        done: oneshot::Sender<()>,
    },
    /// Reports that the catch-up request (barrier) with this number is complete: every change
    /// committed before the request has been sent.
    Passed(u64),
    /// The snapshot of `snapshot.mode=initial_only` is complete, and no message follows.
    Complete,
    Failed(ConnectorError),
}

/// The values shared between the task and the source's background loop.
pub(super) struct SharedTaskState {
    pub(super) status: watch::Sender<Status>,
    /// The sequence number of the last state topic record that a restart from the stored offset
    /// would load.
    pub(super) stored_sequence: AtomicU64,
    /// The number of barriers requested so far. A barrier is a request to deliver everything
    /// committed before it.
    pub(super) barriers: AtomicU64,
}

/// The channel and shared values through which the source's background loop reaches its task.
pub(super) struct TaskLinks {
    pub(super) messages: mpsc::Sender<LoopMessage>,
    pub(super) shared: Arc<SharedTaskState>,
}

enum TaskPhase {
    /// The task has not started, or has stopped.
    Closed,
    Running {
        messages: mpsc::Receiver<LoopMessage>,
        store: Arc<dyn TaskStore>,
        _work: Background<()>,
    },
    Complete,
}

/// The source task that the worker polls. It runs a [`DatabaseSource`] in the background and
/// returns its records.
pub(super) struct DatabaseTask<S: DatabaseSource> {
    settings: Arc<S::Settings>,
    shared: Arc<SharedTaskState>,
    phase: TaskPhase,
    /// The number of the last completed barrier, which is a request to deliver everything committed
    /// before it.
    passed: u64,
}

impl<S: DatabaseSource> DatabaseTask<S> {
    pub(super) fn new(settings: S::Settings) -> Self {
        let shared = SharedTaskState {
            status: watch::Sender::new(Status::new("not reading", Vec::new())),
            stored_sequence: AtomicU64::new(0),
            barriers: AtomicU64::new(0),
        };
        Self {
            settings: Arc::new(settings),
            shared: Arc::new(shared),
            phase: TaskPhase::Closed,
            passed: 0,
        }
    }

    fn source_settings(&self) -> &SourceSettings {
        (*self.settings).as_ref()
    }
}

#[async_trait]
impl<S: DatabaseSource> SourceTask for DatabaseTask<S> {
    async fn start(&mut self, start: Start, store: Arc<dyn TaskStore>) -> Result<()> {
        let (sender, messages) = mpsc::channel(1);
        let links = TaskLinks { messages: sender, shared: Arc::clone(&self.shared) };
        let Start { offset, generation, tables } = start;
        let mut context =
            Context::<S>::new(&self.settings, generation, tables, Arc::clone(&store), links);
        let stored = offset.filter(|offset| !offset.0.is_empty());

        // A finished snapshot needs no connection. `open` reports an offset that is unusable.
        if !S::OPENS_WHEN_COMPLETE
            && !self.source_settings().snapshot.streams()
            && let Some(Ok(Some(offset))) = stored.as_ref().map(S::Offset::parse)
            && offset.state().is_some()
            && context.resume(offset).await.is_ok()
            && driver::is_complete(&context)
            && !S::has_added_tables(&mut context).await
        {
            context.publish(Status::complete());
            self.phase = TaskPhase::Complete;
            return Ok(());
        }

        let opened = S::open(context, stored).await;
        let mut source = opened.map_err(|error| self.source_settings().advised(error))?;
        driver::publish_status(&mut source);
        self.phase =
            TaskPhase::Running { messages, store, _work: Background::spawn(driver::run(source)) };
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>> {
        let TaskPhase::Running { messages, store, .. } = &mut self.phase else {
            tokio::time::sleep(POLL).await;
            return Ok(Vec::new());
        };

        match tokio::time::timeout(POLL, messages.recv()).await {
            Ok(Some(LoopMessage::Items { items, skipped })) => {
                for row in skipped {
                    store.skip(row).await?;
                }
                return Ok(items);
            }
            // The worker has sent everything that earlier polls returned, so the offset can cover it.
            Ok(Some(LoopMessage::Store { offset, done })) => {
                store.store(&offset).await?;
                let _ = done.send(());
            }
            Ok(Some(LoopMessage::Passed(number))) => self.passed = number,
            Ok(Some(LoopMessage::Complete)) => self.phase = TaskPhase::Complete,
            Ok(Some(LoopMessage::Failed(error))) => {
                return Err(self.source_settings().advised(error));
            }
            Ok(None) => {
                return Err(self
                    .source_settings()
                    .dialect
                    .transient("the reader ended unexpectedly"));
            }
            // The poll has timed out.
            Err(_) => {}
        }
        Ok(Vec::new())
    }

    /// Notes that the worker has stored `position`, so that state topic records that are obsolete
    /// as of that position can be deleted. The database is not contacted.
    async fn committed(&mut self, position: &dyn Position) -> Result<()> {
        let offset = S::Offset::parse(&position.offset()).ok().flatten();
        if let Some(mark) = offset.as_ref().and_then(StoredOffset::state) {
            self.shared.stored_sequence.fetch_max(mark.sequence, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.phase = TaskPhase::Closed;
    }

    fn table_topics(&self, tables: &[TableDescription]) -> Vec<Arc<str>> {
        S::table_topics(&self.settings, tables)
    }

    fn value_format(&self) -> Option<ValueFormat> {
        Some(value_format(S::format(&self.settings).modes.as_ref()))
    }

    fn activity(&self) -> String {
        self.shared.status.borrow().activity.clone()
    }

    fn facts(&self) -> Vec<Fact> {
        self.shared.status.borrow().facts.clone()
    }

    fn stale_tables(&self) -> Vec<StaleTable> {
        self.shared.status.borrow().stale_tables.clone()
    }

    fn request_barrier(&mut self) -> bool {
        self.shared.barriers.fetch_add(1, Ordering::Release);
        true
    }

    fn has_passed_barrier(&self) -> bool {
        let requested = self.shared.barriers.load(Ordering::Relaxed);
        requested > 0 && (self.passed == requested || matches!(self.phase, TaskPhase::Complete))
    }
}

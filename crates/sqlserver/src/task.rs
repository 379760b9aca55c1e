//! The task: starts the engine in the background, and passes on what it produces.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::task::Background;
use highwater_connector::{
    BY_ITSELF, ConnectorError, Fact, Position, Retry, SourceItem, SourceTask, Start, TaskStore,
};
use tokio::sync::{mpsc, watch};

use crate::engine::{Channels, Engine, Message, Status, is_lost_position};
use crate::error::{Result, transient};
use crate::position::Offset;
use crate::settings::Settings;

/// Maximum duration of one poll. The connector contract allows 200 ms.
const POLL: Duration = Duration::from_millis(150);

struct Running {
    messages: mpsc::Receiver<Message>,
    store: Arc<dyn TaskStore>,
    _engine: Background<()>,
}

/// One reader of a database's change tables.
pub(crate) struct SqlServerTask {
    settings: Arc<Settings>,
    status: watch::Sender<Status>,
    stored: Arc<AtomicU64>,
    running: Option<Running>,
}

impl SqlServerTask {
    pub(crate) fn new(settings: Settings) -> Self {
        let status =
            watch::Sender::new(Status { activity: "not reading".to_owned(), facts: Vec::new() });
        Self { settings: Arc::new(settings), status, stored: Arc::default(), running: None }
    }
}

#[async_trait]
impl SourceTask for SqlServerTask {
    async fn start(&mut self, start: Start, store: Arc<dyn TaskStore>) -> Result<()> {
        let (sender, messages) = mpsc::channel(1);
        let (status, stored) = (self.status.clone(), Arc::clone(&self.stored));
        let channels = Channels { messages: sender, status, stored };
        let engine = Engine::start(&self.settings, start, Arc::clone(&store), channels).await;
        let engine = engine.map_err(|error| self.settings.advised(error))?;
        self.running = Some(Running { messages, store, _engine: Background::spawn(engine.run()) });
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>> {
        let ended = || transient("the reader ended unexpectedly");
        let Running { messages, store, .. } = self.running.as_mut().ok_or_else(ended)?;
        let Ok(message) = tokio::time::timeout(POLL, messages.recv()).await else {
            return Ok(Vec::new());
        };
        match message.ok_or_else(ended)? {
            Message::Items(items, skipped) => {
                for row in skipped {
                    store.skip(row).await?;
                }
                Ok(items)
            }
            // The worker has sent everything that earlier polls returned, so the offset can cover it.
            Message::Store(offset, done) => {
                store.store(&offset).await?;
                let _ = done.send(());
                Ok(Vec::new())
            }
            // Only a start can begin the generation of a new snapshot.
            Message::Failed(error) if is_lost_position(&self.settings, &error) => {
                Err(ConnectorError { retry: Retry::Backoff, remedy: BY_ITSELF.to_owned(), ..error })
            }
            Message::Failed(error) => Err(self.settings.advised(error)),
        }
    }

    /// Records the stored offset's position in the state topic. The source needs no confirmation,
    /// because CDC cleanup retains changes for a fixed time.
    async fn committed(&mut self, position: &dyn Position) -> Result<()> {
        if let Ok(Some(Offset { state: Some(mark), .. })) = Offset::read(&position.offset()) {
            self.stored.store(mark.sequence, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.running = None;
    }

    fn activity(&self) -> String {
        self.status.borrow().activity.clone()
    }

    fn facts(&self) -> Vec<Fact> {
        self.status.borrow().facts.clone()
    }
}

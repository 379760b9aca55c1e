//! The task: starts the engine in the background, and passes on what it produces.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::task::Background;
use highwater_connector::{Fact, Position, SourceItem, SourceTask, Start, TaskStore};
use tokio::sync::{mpsc, watch};

use crate::engine::{Channels, Engine, Message, Status};
use crate::error::{Result, connection};
use crate::settings::Settings;

/// Maximum duration of one poll. The connector contract allows 200 ms.
const POLL: Duration = Duration::from_millis(150);

struct Running {
    messages: mpsc::Receiver<Message>,
    store: Arc<dyn TaskStore>,
    engine: Background<()>,
}

/// One reader of a server's binary log.
pub(crate) struct MySqlTask {
    settings: Arc<Settings>,
    status: watch::Sender<Status>,
    running: Option<Running>,
}

impl MySqlTask {
    pub(crate) fn new(settings: Settings) -> Self {
        let status =
            watch::Sender::new(Status { activity: "not reading".to_owned(), facts: Vec::new() });
        Self { settings: Arc::new(settings), status, running: None }
    }
}

#[async_trait]
impl SourceTask for MySqlTask {
    async fn start(&mut self, start: Start, store: Arc<dyn TaskStore>) -> Result<()> {
        let (sender, messages) = mpsc::channel(1);
        let channels = Channels { messages: sender, status: self.status.clone() };
        let engine = Engine::start(&self.settings, start, Arc::clone(&store), channels).await;
        self.running = engine
            .map_err(|error| self.settings.advised(error))?
            .map(|engine| Running { messages, store, engine: Background::spawn(engine.run()) });
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>> {
        let Some(Running { messages, store, engine }) = &mut self.running else {
            tokio::time::sleep(POLL).await;
            return Ok(Vec::new());
        };
        match tokio::time::timeout(POLL, messages.recv()).await {
            Ok(Some(Message::Items(items, skipped))) => {
                for row in skipped {
                    store.skip(row).await?;
                }
                return Ok(items);
            }
            // The worker has sent everything that earlier polls returned, so the offset can cover it.
            Ok(Some(Message::Store(offset, done))) => {
                store.store(&offset).await?;
                let _ = done.send(());
            }
            Ok(Some(Message::Failed(error))) => {
                return Err(self.settings.advised(error));
            }
            Ok(None) => {
                let ended = (&mut engine.0).await;
                self.running = None;
                ended.map_err(|error| {
                    connection(format!("the reader ended unexpectedly: {error}"))
                })?;
            }
            Err(_) => {}
        }
        Ok(Vec::new())
    }

    /// Does nothing: the server retains binlog files for a fixed time and needs no confirmation.
    async fn committed(&mut self, _position: &dyn Position) -> Result<()> {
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

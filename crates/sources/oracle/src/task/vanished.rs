//! Runs the engine's searches for the rows that a repeated snapshot did not find.

use std::ops::ControlFlow;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_cdc::task::vanished::{Search, Vanished};
use highwater_connector::{ConnectorError, LoggedRecord, OwnRecord, SourceOffset, TaskStore};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::delivery::SnapshotStart;
use crate::engine::TopicSearch;

/// A request that the task store an offset after all the records that the engine has sent.
pub(super) struct Checkpoint {
    pub(super) offset: SourceOffset,
    pub(super) done: oneshot::Sender<()>,
}

pub(super) struct Searches {
    pub(super) store: Arc<dyn TaskStore>,
    pub(super) runtime: Handle,
    pub(super) checkpoints: mpsc::UnboundedSender<Checkpoint>,
}

impl TopicSearch for Searches {
    fn start(
        &self,
        offset: SourceOffset,
        search: Search,
        start: SnapshotStart,
    ) -> mpsc::Receiver<Vanished> {
        let (sender, found) = mpsc::channel(4);
        let (done, stored) = oneshot::channel();
        // If the task has ended, so does the search, and the engine notices that.
        let _ = self.checkpoints.send(Checkpoint { offset, done });
        let log = Arc::new(InterleavedLog { store: Arc::clone(&self.store), start });
        self.runtime.spawn(async move {
            if stored.await.is_ok() {
                tokio::select! {
                    () = search.run(log, sender.clone()) => {}
                    () = sender.closed() => {}
                }
            }
        });
        found
    }
}

/// A view of the log in which the changes during a snapshot have that snapshot's position.
///
/// A search finds old records by comparing positions as text. Redo addresses and snapshot SCNs have
/// no common order, and every change would sort before the snapshot.
struct InterleavedLog {
    store: Arc<dyn TaskStore>,
    start: SnapshotStart,
}

#[async_trait]
impl TaskStore for InterleavedLog {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        self.store.store(offset).await
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.store.read_back(topic, from, take).await
    }

    async fn read_newest_with_header(
        &self,
        topic: &str,
        header: &str,
        take: &mut (dyn FnMut(LoggedRecord, Option<Bytes>) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let mut each = |mut record: LoggedRecord, value| {
            if let Some(hw) = record.hw.as_mut().filter(|hw| self.start.precedes_change(hw)) {
                hw.position = self.start.position();
            }
            take(record, value)
        };
        self.store.read_newest_with_header(topic, header, &mut each).await
    }
}

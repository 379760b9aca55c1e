//! The loop of one database: windows of changes, and snapshot chunks between them.

mod changes;
mod recovery;
mod schedule;
mod signals;
mod snapshots;
mod start;
mod status;
mod tables;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_cdc::task::Signals;
use highwater_connector::{
    ConnectorError, Position, SkippedRow, SourceItem, SourceOffset, TaskStore,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::delivery::state::State;
use crate::delivery::{Output, Table};
use crate::error::{Result, transient};
use crate::position::Offset;
use crate::preflight::Session;
use crate::server::history::Clock;
use crate::server::{Connection, capture_job};
use crate::settings::Settings;
pub(crate) use start::is_lost_position;
pub(crate) use status::Status;

/// The longest time between two checks of the catalog and the capture job in an idle database.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Size in bytes at which records are passed to the worker.
const BATCH_BYTES: usize = 512 << 10;

/// The memory budget in bytes for the pages of all change tables, and for a chunk of a snapshot.
const PAGE_BYTES: usize = 16 << 20;

/// A message from the engine to its task.
pub(crate) enum Message {
    Items(Vec<SourceItem>, Vec<SkippedRow>),
    /// An offset to store. The task answers on the channel when the log has the offset.
    Store(SourceOffset, oneshot::Sender<()>),
    Failed(ConnectorError),
}

/// The links between the engine and its task.
pub(crate) struct Channels {
    pub(crate) messages: mpsc::Sender<Message>,
    pub(crate) status: watch::Sender<Status>,
    /// The state topic's sequence number in the stored offset.
    pub(crate) stored: Arc<AtomicU64>,
}

pub(crate) struct Engine {
    settings: Arc<Settings>,
    session: Session,
    /// The connection for snapshots, while there are any.
    reader: Option<Connection>,
    tables: BTreeMap<String, Arc<Table>>,
    /// The position after the newest record.
    offset: Offset,
    /// The position that was last sent to the worker.
    sent: Offset,
    state: State,
    output: Output,
    store: Arc<dyn TaskStore>,
    channels: Channels,
    signals: Vec<(String, Signals)>,
    /// Warnings about the tables, as of the last change of the catalog.
    warnings: Vec<String>,
    /// Warnings about events of this run, such as a dropped table.
    notices: Vec<String>,
    /// The reason that the capture job appears to be stopped.
    stall: Option<String>,
    has_backlog: bool,
    /// The tables whose last snapshot statement was blocked by a lock.
    blocked: BTreeMap<String, schedule::Backoff>,
}

impl Engine {
    pub(crate) async fn run(mut self) {
        let Err(error) = self.repeat().await;
        // The records before the error are valid, each with its own position.
        let _ = self.send_records(None).await;
        let _ = self.channels.messages.send(Message::Failed(error)).await;
    }

    async fn repeat(&mut self) -> Result<Infallible> {
        let settings = Arc::clone(&self.settings);
        let streams = self.streams();
        let [mut next_poll, mut next_check, mut next_heartbeat] = [Instant::now(); 3];
        let is_due = |next: &mut Instant, interval| {
            let now = Instant::now();
            (*next <= now).then(|| *next = now + interval).is_some()
        };
        // A restart can only continue a snapshot whose job is stored.
        if self.state.waiting().next().is_some() {
            self.checkpoint().await?;
        }
        loop {
            if streams && is_due(&mut next_check, CHECK_INTERVAL.min(settings.stall_timeout / 2)) {
                self.check().await?;
            }
            if streams && (is_due(&mut next_poll, settings.poll_interval) || self.has_backlog) {
                self.has_backlog = self.read_window().await?;
            }
            let mut is_busy = self.has_backlog;
            if self.offset.partial.is_none() {
                self.take_signals().await?;
                is_busy |= self.read_chunk().await?;
            }
            if let Some((topic, interval)) = &settings.options.heartbeat
                && is_due(&mut next_heartbeat, *interval)
            {
                self.output.heartbeat(topic, self.position());
            }
            self.save();
            self.flush().await?;
            self.report();
            if !is_busy {
                tokio::time::sleep(settings.poll_interval.min(Duration::from_millis(250))).await;
            }
        }
    }

    async fn check(&mut self) -> Result<()> {
        let Session { connection, database, clock, .. } = &mut self.session;
        *clock = Clock::read(connection, &self.settings).await?;
        let stall = capture_job::read(connection, (database, clock), &self.settings).await?.stall;
        match (&self.stall, &stall) {
            (None, Some(why)) => tracing::warn!("the capture job is not running: {why}"),
            (Some(_), None) => tracing::info!("the capture job is running again"),
            _ => {}
        }
        self.stall = stall;
        self.check_history().await
    }

    fn position(&self) -> Arc<dyn Position> {
        Arc::new(self.offset.clone())
    }

    /// Writes pending changes to the state topic. The position of the next record covers them.
    fn save(&mut self) {
        let stored = self.channels.stored.load(Ordering::Relaxed);
        let entries = self.state.save(self.output.factory.generation, stored);
        if !entries.is_empty() {
            let position = self.position();
            self.output.state(entries, &position);
            (self.offset.state, self.offset.is_first) = (Some(self.state.mark()), false);
        }
    }

    async fn flush_if_full(&mut self) -> Result<()> {
        if self.output.bytes >= BATCH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Sends the buffered records to the task, and the position if it has moved. Nothing is lost if
    /// this call is cancelled.
    async fn flush(&mut self) -> Result<()> {
        let is_between = self.offset.partial.is_none();
        let position = is_between.then(|| self.position());
        let idle = match (self.output.records.last_mut(), position) {
            // A stopping worker waits for a boundary, which state records and heartbeats are not.
            (Some(last), Some(position)) => {
                (last.position, last.boundary) = (position, true);
                None
            }
            (_, position) => position.filter(|_| self.sent != self.offset),
        };
        self.send_records(idle).await?;
        if is_between {
            self.sent = self.offset.clone();
        }
        Ok(())
    }

    async fn send_records(&mut self, idle: Option<Arc<dyn Position>>) -> Result<()> {
        let Output { records, skipped, bytes, .. } = &mut self.output;
        if records.is_empty() && skipped.is_empty() && idle.is_none() {
            return Ok(());
        }
        let permit = self.channels.messages.reserve().await.map_err(|_| stopped())?;
        let items = records.drain(..).map(SourceItem::Record).chain(idle.map(SourceItem::Idle));
        permit.send(Message::Items(items.collect(), std::mem::take(skipped)));
        *bytes = 0;
        Ok(())
    }

    /// Stores the offset, and waits until the log has the offset and all records so far.
    async fn checkpoint(&mut self) -> Result<()> {
        self.flush().await?;
        let (done, stored) = oneshot::channel();
        let message = Message::Store(self.offset.offset(), done);
        self.channels.messages.send(message).await.map_err(|_| stopped())?;
        stored.await.map_err(|_| stopped())
    }
}

fn stopped() -> ConnectorError {
    transient("the task was stopped")
}

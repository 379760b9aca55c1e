//! The loop of a running task. It reads the binary log, takes snapshot steps between transactions,
//! and passes batches to the task's polls. Uses every other folder.
//!
//! A restart must number each transaction's events as before. So whatever changes the state of the
//! tables, and cannot be derived from the log again, is stored before any further record is written.

mod backlog;
mod changes;
mod recovery;
mod signals;
mod snapshots;
mod start;
mod statements;
mod status;
mod xa;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::debezium::side;
use highwater_cdc::task::{Signals, now_us};
use highwater_connector::{
    ConnectorError, Position, SkippedRow, SourceItem, SourceOffset, TaskStore,
};
use highwater_database::mysql::Connection;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::binlog::transaction::Step;
use crate::catalog::{Dump, Lookahead, Source, log_end};
use crate::delivery::Output;
use crate::delivery::state::State;
use crate::error::{Result, connection};
use crate::name::TableName;
use crate::position::{Gtids, Location, Offset};
use crate::settings::{Settings, SnapshotMode};
use crate::snapshot::Window;
pub(crate) use status::Status;

/// Size at which a batch is passed to the worker. It is passed earlier if no more data has arrived.
const BATCH_BYTES: usize = 512 << 10;

/// The interval at which signals, heartbeats and the status are checked.
const TICK: Duration = Duration::from_millis(50);

/// Idle time after which the query connection is closed.
const SESSION_IDLE: Duration = Duration::from_secs(10);

/// A message from the engine to the task. Messages keep their order.
pub(crate) enum Message {
    Items(Vec<SourceItem>, Vec<SkippedRow>),
    /// An offset that must be stored before later items are written.
    Store(SourceOffset, oneshot::Sender<()>),
    Failed(ConnectorError),
}

/// The engine's ends of the channels to its task.
pub(crate) struct Channels {
    pub(crate) messages: mpsc::Sender<Message>,
    pub(crate) status: watch::Sender<Status>,
}

pub(crate) struct Engine {
    settings: Arc<Settings>,
    source: Source,
    store: Arc<dyn TaskStore>,
    channels: Channels,
    dump: Dump,
    /// The connection for queries, and the time of its last use.
    session: Option<(Connection, Instant)>,
    lookahead: Lookahead,
    state: State,
    output: Output,

    /// The location after the last whole transaction.
    at: Location,
    /// The restart position at `at`.
    offset: Offset,
    /// True if `offset` has advanced and no record carries it yet.
    is_advanced: bool,
    /// The location up to which the server may skip transactions by GTID. An earlier location
    /// cannot be used as a restart position.
    skips_until: Option<Location>,
    /// The GTIDs of the start and of every transaction since.
    seen: Gtids,
    /// Whether the server gave every transaction a GTID when the task started.
    has_gtids: bool,
    /// The GTIDs before the current file, while the offset has none and the server may write none.
    before_file: Option<Gtids>,

    /// The captured tables, keyed by the bytes of their table map events.
    maps: HashMap<Box<[u8]>, Arc<changes::Mapped>>,
    prepared: xa::Prepared,
    reading: Option<snapshots::Reading>,
    /// Tables whose snapshots are postponed behind the others, because they change too often to be
    /// read now.
    deferred: BTreeSet<TableName>,
    window: Option<Window>,

    signals: Vec<(String, Signals)>,
    heartbeat: Option<status::Heartbeat>,
    backlog: backlog::Backlog,
    next_tick: Instant,
    /// Whether a transaction was read since the status was last reported.
    is_busy: bool,
    warnings: BTreeSet<String>,
    /// The work tables of online schema changes that exist and are not captured.
    work_tables: BTreeSet<TableName>,
}

impl Engine {
    /// Runs until an error, or until the only snapshot is complete.
    pub(crate) async fn run(mut self) {
        let Err(error) = self.work().await else { return };
        // Whole transactions before the error are delivered.
        let whole =
            self.output.records.iter().rposition(|record| record.boundary).map_or(0, |at| at + 1);
        let _ = self.send_first(whole, None).await;
        let _ = self.channels.messages.send(Message::Failed(error)).await;
    }

    async fn work(&mut self) -> Result<()> {
        self.checkpoint().await?;
        loop {
            if let Some(name) = self.next_job() {
                self.snapshot_step(&name).await?;
                self.tick().await?;
            } else if self.settings.snapshot == SnapshotMode::InitialOnly
                && self.state.waiting().len() == 0
            {
                self.channels.status.send_replace(Status::complete());
                return self.checkpoint().await.map(drop);
            } else {
                self.step(TICK).await?;
            }
        }
    }

    /// Handles one transaction or one event between transactions, or waits up to `limit` for more.
    async fn step(&mut self, limit: Duration) -> Result<()> {
        match self.dump.buffered_step()? {
            Some(Step::Ended(transaction)) => self.transaction(*transaction).await?,
            Some(Step::Between(earlier)) => {
                match earlier {
                    Some(earlier) if self.has_gtids || self.offset.gtids.is_some() => {
                        self.offset.gtids.get_or_insert_default().merge(&earlier);
                        self.is_advanced = true;
                    }
                    Some(earlier) => self.before_file = Some(earlier),
                    None => {}
                }
                self.advance();
            }
            _ => {
                self.flush().await?;
                self.dump.wait(limit).await?;
            }
        }
        if self.output.bytes >= BATCH_BYTES || self.output.records.len() >= 4_096 {
            self.flush().await?;
        }
        self.tick().await
    }

    /// Advances the position to that of the dump. The dump must be between two transactions.
    fn advance(&mut self) {
        self.at = self.dump.assembler.at.clone();
        self.skips_until.take_if(|until| self.at >= *until);
        let location = self.skips_until.is_none().then(|| self.at.clone());
        self.is_advanced |= self.offset.location != location;
        (self.offset.location, self.offset.file_created) =
            (location, self.dump.assembler.file_created);
    }

    async fn run_to(&mut self, end: &Location) -> Result<()> {
        while self.at < *end {
            self.step(TICK).await?;
        }
        Ok(())
    }

    /// Reads every transaction that the server has logged by now.
    async fn catch_up(&mut self) -> Result<()> {
        let end = log_end(self.session().await?).await?;
        self.run_to(&end).await
    }

    async fn session(&mut self) -> Result<&mut Connection> {
        session(&mut self.session, &self.source).await
    }

    /// Runs the periodic work if it is due: signals, a checkpoint of changed state, the heartbeat
    /// and the status report.
    async fn tick(&mut self) -> Result<()> {
        let now = Instant::now();
        if now < self.next_tick {
            return Ok(());
        }
        self.next_tick = now + TICK;
        self.session.take_if(|(_, used)| used.elapsed() > SESSION_IDLE);
        self.take_signals();
        if self.state.has_changes() {
            self.checkpoint().await?;
        }
        if let Some(topic) = self.heartbeat.as_mut().and_then(status::Heartbeat::due) {
            self.output.side(
                &topic,
                side::heartbeat(&self.settings.prefix, now_us()),
                self.position(),
            );
            self.end_batch();
        }
        self.report();
        Ok(())
    }

    fn position(&self) -> Arc<dyn Position> {
        Arc::new(self.offset.clone())
    }

    /// Gives the last record the current position.
    fn end_batch(&mut self) {
        let position = self.position();
        if let Some(last) = self.output.records.last_mut() {
            (last.position, last.boundary) = (position, self.offset.partial.is_none());
            self.is_advanced = false;
        }
    }

    /// Appends records for the pending state changes. They carry the position `before`, except for
    /// the last one, whose position covers them all.
    fn write_state(&mut self, before: &Arc<dyn Position>) {
        if self.state.has_changes() {
            self.output.state(self.state.take_records(self.output.generation()), before);
            self.offset.state = Some(self.state.mark());
            (self.offset.is_first, self.offset.is_moved) = (false, false);
            self.end_batch();
        }
    }

    /// Requests that the state and the position be stored before any later record. The returned
    /// receiver completes once they are stored.
    async fn checkpoint(&mut self) -> Result<oneshot::Receiver<()>> {
        self.write_state(&self.position());
        self.flush().await?;
        self.state.stored = self.state.mark().sequence;
        let (done, stored) = oneshot::channel();
        self.send(Message::Store(self.offset.offset(), done)).await.map(|()| stored)
    }

    /// Sends all buffered records to the task. No transaction may be open.
    async fn flush(&mut self) -> Result<()> {
        let idle = std::mem::take(&mut self.is_advanced).then(|| SourceItem::Idle(self.position()));
        self.send_first(self.output.records.len(), idle).await
    }

    async fn send_first(&mut self, count: usize, idle: Option<SourceItem>) -> Result<()> {
        let items: Vec<_> =
            self.output.records.drain(..count).map(SourceItem::Record).chain(idle).collect();
        self.output.bytes = 0;
        if items.is_empty() {
            return Ok(());
        }
        let skipped = std::mem::take(&mut self.output.skipped);
        self.send(Message::Items(items, skipped)).await
    }

    async fn send(&mut self, message: Message) -> Result<()> {
        self.channels.messages.send(message).await.map_err(|_| connection("the task was stopped"))
    }
}

/// Returns the connection for queries, and opens it if necessary.
async fn session<'s>(
    slot: &'s mut Option<(Connection, Instant)>,
    source: &Source,
) -> Result<&'s mut Connection> {
    let connection = match slot.take().filter(|(_, used)| used.elapsed() < 6 * SESSION_IDLE) {
        Some((connection, _)) => connection,
        None => source.reader().await?,
    };
    Ok(&mut slot.insert((connection, Instant::now())).0)
}

//! The background task that passes batches to the store, and commits whole source transactions.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use highwater_connector::ConnectorError;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::copy::Rereads;
use crate::entry::Screening;
use crate::gate::{Gate, RefusedRecords, Resumption, Screened};
use crate::policy::{BACKLOG_LINGER, is_backlog};
use crate::progress::Phase;
use crate::queue::{Message, Messages};
use crate::waits::Holds;
use crate::{CommitPolicy, Entry, Reporter, Result, Round, TableStore, Traffic, Written};

/// The longest time that a target transaction keeps its locks while no record arrives.
const OPEN_TIMEOUT: Duration = Duration::from_mins(5);
/// The least time between two tests of the stopped tables, and between two requests for reads.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);
/// The time after which a request for reads is left to the next upkeep.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that one pass through the trail leaves to the next pass of the same task.
pub(crate) struct Handover<T> {
    pub(crate) holds: Holds,
    pub(crate) refused: RefusedRecords<T>,
    pub(crate) rereads: Rereads,
}

impl<T> Default for Handover<T> {
    fn default() -> Self {
        Self {
            holds: Holds::default(),
            refused: RefusedRecords::new(),
            rereads: Rereads::default(),
        }
    }
}

/// The reason why a writer ends before its task does.
enum Ending {
    /// A table has stopped or can continue, so the trail must be read from another place.
    NewPass,
    Failed(ConnectorError),
}

impl From<ConnectorError> for Ending {
    fn from(error: ConnectorError) -> Self {
        Self::Failed(error)
    }
}

pub(crate) struct Writer<S: TableStore> {
    pub(crate) store: S,
    pub(crate) policy: CommitPolicy,
    pub(crate) batch_bytes: usize,
    pub(crate) round: Round,
    pub(crate) gate: Gate<S::Item>,
    pub(crate) rereads: Rereads,
    pub(crate) reporter: Reporter,
    pub(crate) messages: Messages<S::Item>,
    /// The number of messages that were taken from the queue.
    pub(crate) received: u64,
    /// The entries that were received and not written.
    pub(crate) pending: Vec<Entry<S::Item>>,
    pub(crate) upkeep_at: Instant,
}

impl<S: TableStore> Writer<S> {
    /// Writes until the task ends. The tables `lost` have waited for records that the trail no longer has.
    pub(crate) async fn run(mut self, lost: Vec<String>, handover: Arc<Mutex<Handover<S::Item>>>) {
        let Err(ending) = self.write_all(lost).await else { return };
        let mut failure = None;
        if let Ending::Failed(error) = ending {
            let error = self.store.fail(error).await;
            // A store that has stopped a table fails only to discard that table's uncommitted work.
            let has_new_stop = self.round.take_refusals().unwrap_or(false);
            failure = (!has_new_stop).then_some(error);
        }
        self.reporter.rebuilds.store_stops().await;

        let Self { store, round, gate, rereads, reporter, .. } = self;
        drop(store);
        if failure.is_none() {
            let holds = round.waits.into_holds();
            *handover.lock() = Handover { holds, refused: gate.refused, rereads };
        }
        reporter.progress.send_modify(|progress| {
            progress.needs_new_pass = failure.is_none();
            progress.failure = failure;
        });
    }

    async fn write_all(&mut self, lost: Vec<String>) -> Result<(), Ending> {
        self.store.recover().await?;
        self.note_gaps(lost).await?;
        let mut batch = Vec::new();
        loop {
            let is_open = self.round.is_open();
            let count =
                self.policy.next_batch(&self.pending, self.batch_bytes, is_open, S::needs_next);
            if !self.pending[..count].last().is_some_and(|entry| entry.is_boundary) {
                // The end of the next source transaction may be far away.
                self.commit_if_due(false).await?;
            }
            if count > 0 {
                // Entries are large, so the few that remain are moved instead of the batch.
                batch.extend(self.pending.drain(count..));
                std::mem::swap(&mut batch, &mut self.pending);
                self.write(&mut batch).await?;
            } else {
                let Some(message) = self.receive().await? else { return Ok(()) };
                self.handle_message(message).await?;
            }
            self.fill_batch().await?;
        }
    }

    /// Waits for the next message, and meanwhile does the work of an idle writer.
    async fn receive(&mut self) -> Result<Option<Message<S::Item>>, Ending> {
        loop {
            self.reporter.rebuilds.store_stops().await;
            self.report_wait();
            if self.round.is_open() && self.policy.holds_locks() {
                let what = "the rest of a source transaction did not arrive within 5 minutes, so it was rolled back";
                let received = timeout(OPEN_TIMEOUT, self.messages.recv()).await;
                return received.map_err(|_| self.reporter.errors.interrupted(what).into());
            }

            let mut wait = self.policy.idle_after();
            if !self.round.is_open() && self.pending.is_empty() {
                wait = wait.min(self.store.check_interval().unwrap_or(wait));
            }
            if let Ok(message) = timeout(wait, self.messages.recv()).await {
                return Ok(message);
            }
            self.commit_if_due(true).await?;
            let traffic = match self.pending.is_empty() {
                _ if self.round.is_replaying() => Traffic::Busy,
                true => Traffic::CaughtUp,
                false => Traffic::Waiting,
            };
            self.check(traffic).await?;
        }
    }

    fn report_wait(&self) {
        let phase = if self.round.is_open() || !self.pending.is_empty() {
            Phase::AwaitingRecords
        } else if self.round.changed().is_empty() {
            Phase::Idle
        } else {
            Phase::AwaitingCommit
        };
        self.reporter.progress.send_modify(|progress| {
            progress.handled = self.received;
            progress.phase = phase;
        });
    }

    async fn handle_message(&mut self, message: Message<S::Item>) -> Result<()> {
        self.received += 1;
        match message {
            Message::Entries { entries, .. } => {
                self.pending.extend(entries);
                Ok(())
            }
            Message::Drain => self.commit().await.map(drop),
        }
    }

    /// Adds queued entries to the next batch, if each batch costs a commit.
    async fn fill_batch(&mut self) -> Result<()> {
        let CommitPolicy::EachBatch { records } = self.policy else { return Ok(()) };
        let mut bytes: usize = self.pending.iter().map(Entry::bytes).sum();
        let deadline = Instant::now() + BACKLOG_LINGER;
        while self.pending.len() < records
            && bytes < self.batch_bytes
            && let Some(message) = self.next_for_batch(deadline).await
        {
            let counted = self.pending.len();
            self.handle_message(message).await?;
            bytes += self.pending[counted..].iter().map(Entry::bytes).sum::<usize>();
        }
        Ok(())
    }

    /// Returns a queued message. In a backlog, it waits for one until `deadline`, because a target
    /// that keeps up with the source would otherwise get small batches, with few changes to merge.
    async fn next_for_batch(&mut self, deadline: Instant) -> Option<Message<S::Item>> {
        let newest = self.pending.iter().rev().find_map(|entry| entry.hw.as_ref());
        // Snapshot rows, which have no lane, never repeat a key, so waiting would merge nothing.
        let committed = newest.filter(|hw| hw.lane.is_some()).and_then(|hw| hw.commit_time_us);
        if is_backlog(self.pending.len(), committed, SystemTime::now()) {
            timeout_at(deadline, self.messages.recv()).await.ok()?
        } else {
            self.messages.try_recv().ok()
        }
    }

    /// Writes and empties a batch.
    async fn write(&mut self, batch: &mut Vec<Entry<S::Item>>) -> Result<(), Ending> {
        self.reporter.enter(Phase::Writing);
        self.round.take_refusals()?;
        let Screened::Entries(count) = self.gate.screen(batch, &mut self.round.waits).await? else {
            return Err(Ending::NewPass);
        };
        let count = self.store.prepare(&mut batch[..count], &mut self.round).await?;
        // The entries that the store is not ready for return to the front of `pending`.
        self.pending.splice(..0, batch.drain(count..));

        let written = self.store.write(batch, &mut self.round).await?;
        if let Written::Before(count) = written {
            self.pending.splice(..0, batch.drain(count..));
        }
        // The earlier records of the refused one's transaction must wait with it.
        if self.round.take_refusals()? && self.round.abilities.keeps_transactions {
            return Err(Ending::NewPass);
        }
        self.round.advance(batch);
        self.note_gaps(self.tables_with_gaps(batch)).await?;
        self.reporter.rebuilds.store_stops().await;

        if let Written::Until(error) = written {
            self.commit().await?;
            return Err(error.into());
        }
        self.commit_if_due(false).await?;
        batch.clear();
        self.check(Traffic::Busy).await?;
        if self.round.changed().is_empty() { Ok(()) } else { Ok(self.reporter.step()?) }
    }

    /// Returns the tables that have skipped an excused row in a written batch, or that have passed a gap
    /// which the other tables received earlier.
    fn tables_with_gaps(&self, batch: &[Entry<S::Item>]) -> Vec<String> {
        let mut tables = self.reporter.rebuilds.take_excused();
        if let Some(gap) = batch.last().filter(|it| matches!(it.screening, Screening::ReplayedGap))
        {
            let behind = self.round.tables_behind().into_iter();
            let passed = behind.filter(|(table, offset)| {
                *offset <= gap.record.offset && !self.round.is_held(table)
            });
            tables.extend(passed.map(|(table, _)| table));
        }
        tables
    }

    async fn note_gaps(&mut self, tables: Vec<String>) -> Result<()> {
        for table in tables {
            self.store.note_gap(&table, &mut self.round).await?;
            self.round.note_change();
        }
        Ok(())
    }

    /// Does the work that no record causes: the store's own, and that for waiting and defective tables.
    async fn check(&mut self, traffic: Traffic) -> Result<(), Ending> {
        self.store.check(&mut self.round, traffic).await?;
        self.round.take_refusals()?;
        let Some((trail, head)) = self.round.trail().filter(|_| !self.round.is_open()) else {
            return Ok(());
        };
        let trail = Arc::clone(&trail.topic);
        let head = head.next_offset.unwrap_or(0);

        // A new pass during a replay would keep the other tables from ever getting a new record.
        if self.round.is_replaying() {
            if self.round.waits.can_skip_ahead() {
                self.commit().await?;
                return Err(Ending::NewPass);
            }
        } else if Instant::now() >= self.upkeep_at {
            self.upkeep_at = Instant::now() + UPKEEP_INTERVAL;
            self.resume_tables(&trail, head).await?;
            self.request_reads(&trail, head).await?;
        }
        Ok(())
    }

    /// Ends the pass if a stopped table can continue.
    async fn resume_tables(&mut self, trail: &str, head: i64) -> Result<(), Ending> {
        let holds = self.round.waits.holds_mut();
        let stopped: Vec<_> = holds.stops().map(|(table, _)| table.to_owned()).collect();
        if stopped.is_empty() {
            return Ok(());
        }

        let mut resumed = Vec::new();
        for table in stopped {
            let Some(stop) = holds.stop_mut(&table) else { continue };
            match self.gate.resumption(&mut self.store, (&table, stop), (trail, head)).await? {
                None => continue,
                Some(Resumption::Retry) => {}
                Some(Resumption::Excuse(offset)) => holds.excuse(&table, offset),
            }
            resumed.push(table);
        }
        self.round.publish_waits();
        if resumed.is_empty() {
            return Ok(());
        }

        // The positions of the held tables must be stored before their holds end.
        self.round.note_change();
        self.commit().await?;
        for table in resumed {
            self.round.waits.holds_mut().release(&table);
            self.gate.refused.remove(&table);
        }
        Err(Ending::NewPass)
    }

    async fn request_reads(&mut self, trail: &str, head: i64) -> Result<()> {
        let mut wanted = self.store.wanted_reads().await?;
        let departed = self.reporter.departed_tables();
        wanted.retain(|table, _| !departed.contains(table) && !self.round.is_held(table));

        // A source that does not answer must not hold up the tables.
        let request = self.rereads.request(&*self.round.context, trail, head, &wanted);
        let uncaptured = timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Ok(Vec::new()))?;
        if uncaptured.is_empty() {
            return Ok(());
        }
        self.store.note_uncaptured(&uncaptured, &mut self.round).await?;
        self.round.note_change();
        self.commit_if_due(true).await
    }

    async fn commit_if_due(&mut self, is_idle: bool) -> Result<()> {
        if self.round.is_due(is_idle) && self.commit().await? {
            self.store.maintain().await?;
        }
        Ok(())
    }

    /// Ends the round. Returns false if it is empty, or if a source transaction is open.
    async fn commit(&mut self) -> Result<bool> {
        if self.round.is_open() || self.round.changed().is_empty() {
            return Ok(false);
        }
        self.reporter.enter(Phase::Writing);
        self.round.commit(&mut self.store).await.map(|()| true)
    }
}

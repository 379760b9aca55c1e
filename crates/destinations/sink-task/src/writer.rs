//! The background task that passes batches to the destination, and commits whole source transactions.

use std::time::{Duration, SystemTime};

use tokio::time::{Instant, timeout, timeout_at};

use crate::policy::{BACKLOG_LINGER, is_backlog};
use crate::progress::Phase;
use crate::queue::{Message, Messages};
use crate::{CommitPolicy, Destination, Entry, Reporter, Result, Round, Traffic, Written};

/// The longest time that a target transaction keeps its locks while no record arrives.
const OPEN_TIMEOUT: Duration = Duration::from_mins(5);

pub(crate) struct Writer<D: Destination> {
    destination: D,
    policy: CommitPolicy,
    batch_bytes: usize,
    round: Round,
    reporter: Reporter,
    messages: Messages<D::Item>,
    /// The number of messages that were taken from the queue.
    received: u64,
    /// The entries that were received and not written.
    pending: Vec<Entry<D::Item>>,
}

impl<D: Destination> Writer<D> {
    pub(crate) const fn new(
        destination: D,
        policy: CommitPolicy,
        batch_bytes: usize,
        round: Round,
        reporter: Reporter,
        messages: Messages<D::Item>,
    ) -> Self {
        Self {
            destination,
            policy,
            batch_bytes,
            round,
            reporter,
            messages,
            received: 0,
            pending: Vec::new(),
        }
    }

    pub(crate) async fn run(mut self) {
        let Err(error) = self.write_all().await else { return };
        let error = self.destination.fail(error).await;
        self.reporter.rebuilds.store_stops().await;
        self.reporter.progress.send_modify(|progress| progress.failure = Some(error));
    }

    async fn write_all(&mut self) -> Result<()> {
        self.destination.recover().await?;
        let mut batch = Vec::new();
        loop {
            let is_open = self.round.is_open();
            let count =
                self.policy.next_batch(&self.pending, self.batch_bytes, is_open, D::needs_next);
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
    async fn receive(&mut self) -> Result<Option<Message<D::Item>>> {
        loop {
            self.reporter.rebuilds.store_stops().await;
            self.report_wait();
            if self.round.is_open() && self.policy.holds_locks() {
                let what = "the rest of a source transaction did not arrive within 5 minutes, so it was rolled back";
                let received = timeout(OPEN_TIMEOUT, self.messages.recv()).await;
                return received.map_err(|_| self.reporter.errors.interrupted(what));
            }

            let mut wait = self.policy.idle_after();
            if !self.round.is_open() && self.pending.is_empty() {
                wait = wait.min(self.destination.check_interval().unwrap_or(wait));
            }
            if let Ok(message) = timeout(wait, self.messages.recv()).await {
                return Ok(message);
            }
            self.commit_if_due(true).await?;
            let traffic =
                if self.pending.is_empty() { Traffic::CaughtUp } else { Traffic::Waiting };
            self.destination.check(&mut self.round, traffic).await?;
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

    async fn handle_message(&mut self, message: Message<D::Item>) -> Result<()> {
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
    async fn next_for_batch(&mut self, deadline: Instant) -> Option<Message<D::Item>> {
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
    async fn write(&mut self, batch: &mut Vec<Entry<D::Item>>) -> Result<()> {
        self.reporter.enter(Phase::Writing);
        let count = self.destination.prepare(batch, &mut self.round).await?;
        // The entries that the destination is not ready for return to the front of `pending`.
        self.pending.splice(..0, batch.drain(count..));
        let written = self.destination.write(batch, &mut self.round).await?;
        self.round.advance(batch);
        self.reporter.rebuilds.store_stops().await;

        if let Written::Until(error) = written {
            return self.commit().await.and(Err(error));
        }
        self.commit_if_due(false).await?;
        batch.clear();
        self.destination.check(&mut self.round, Traffic::Busy).await?;
        if self.round.changed().is_empty() { Ok(()) } else { self.reporter.step() }
    }

    async fn commit_if_due(&mut self, is_idle: bool) -> Result<()> {
        if self.round.is_due(is_idle) && self.commit().await? {
            self.destination.maintain().await?;
        }
        Ok(())
    }

    /// Ends the round. Returns false if it is empty, or if a source transaction is open.
    async fn commit(&mut self) -> Result<bool> {
        if self.round.is_open() || self.round.changed().is_empty() {
            return Ok(false);
        }
        self.reporter.enter(Phase::Writing);
        self.round.commit(&mut self.destination).await.map(|()| true)
    }
}

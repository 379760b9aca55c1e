//! Runs the target transactions. Each holds whole source transactions and their checkpoints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{SinkContext, TopicPartition};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use super::Entry;
use super::apply::{Applier, untolerated};
use super::progress::Progress;
use super::waiting::Waiting;
use crate::error::{Result, code, retry};
use crate::record::Action;
use crate::settings::Settings;
use crate::target::{Checkpoints, Target, Violation};
use crate::types::Engine;

/// The maximum size of the records in one batch, and in the queue, in bytes.
pub(super) const BATCH_BYTES: usize = 4 << 20;

/// The longest time that a target transaction keeps its locks while no record arrives.
const OPEN_TIMEOUT: Duration = Duration::from_mins(5);

/// The interval at which an idle writer checks that the target is reachable and still has its
/// checkpoint.
const IDLE_CHECK: Duration = Duration::from_secs(5);

/// The maximum number of attempts at a target transaction that fails with a deadlock. After the
/// last attempt, the task restarts with a backoff.
const ATTEMPTS: u32 = 3;

/// A group of queued records, with the semaphore permit that reserves their space in the writer's
/// queue.
pub(super) struct Parcel {
    pub(super) entries: Vec<Entry>,
    pub(super) _room: Option<OwnedSemaphorePermit>,
}

pub(super) struct Writer {
    applier: Applier,
    batch_size: usize,
    checkpoints: Checkpoints,
    /// The partitions whose checkpoints have changed since the last commit.
    changed: BTreeSet<TopicPartition>,
    /// Whether a target transaction is still open, because only the first part of a large source
    /// transaction has been written.
    is_open: bool,
    /// The time of the last check for target tables that were dropped and recreated.
    checked: Option<Instant>,
    progress: watch::Sender<Progress>,
}

impl Writer {
    pub(super) fn new(
        settings: Arc<Settings>,
        context: Arc<dyn SinkContext>,
        target: Target,
        checkpoints: Checkpoints,
        progress: watch::Sender<Progress>,
    ) -> Self {
        let batch_size = settings.batch_size;
        let is_alone = checkpoints.len() == 1 && settings.defers_unique_checks;
        let mut applier = Applier::new(settings, context, target);
        applier.waiting = checkpoints.keys().next().filter(|_| is_alone).cloned().map(Waiting::new);
        Self {
            applier,
            batch_size,
            checkpoints,
            changed: BTreeSet::new(),
            is_open: false,
            checked: None,
            progress,
        }
    }

    pub(super) async fn run(mut self, parcels: mpsc::UnboundedReceiver<Parcel>) {
        let Err(error) = self.write_all(parcels).await else { return };
        let mut error = self.applier.remove_obstacles(error).await;
        // Someone may have changed a table since it was described. A new run describes it again.
        if error.code == code::TABLE && self.applier.tables.may_be_outdated {
            error = retry(code::INTERRUPTED, error.what);
        }
        self.progress.send_modify(|progress| progress.failure = Some(error));
    }

    async fn write_all(&mut self, mut parcels: mpsc::UnboundedReceiver<Parcel>) -> Result<()> {
        let (mut pending, mut batch, mut received) = (Vec::new(), Vec::new(), 0);
        self.check_copies().await?;
        self.report_defects().await?;
        for partition in self.checkpoints.keys() {
            self.applier.reject_abandoned_rows(partition).await?;
        }
        self.applier.load_waiting().await?;
        self.report_waiting_rows();
        loop {
            let count = self.next_batch(&pending);
            if count > 0 {
                // Entries are large, so the few that remain are moved instead of the batch.
                batch.extend(pending.drain(count..));
                std::mem::swap(&mut batch, &mut pending);
                if !self.is_open {
                    self.follow_schema(&batch).await?;
                }
                let rest = self.prepare(&mut batch).await?;
                pending.splice(..0, rest);
                self.write(&mut batch).await?;
                batch.clear();
                self.check_copies().await?;
                self.progress.send_modify(|it| it.batches += u64::from(self.is_open));
            } else {
                let is_waiting = self.is_open || !pending.is_empty();
                self.progress
                    .send_modify(|it| (it.handled, it.is_waiting) = (received, is_waiting));
                let Some(parcel) = self.receive(&mut parcels).await? else { return Ok(()) };
                received += parcel.entries.len() as u64;
                pending.extend(parcel.entries);
            }
            let mut bytes: usize = pending.iter().map(Entry::bytes).sum();
            while pending.len() < self.batch_size
                && bytes < BATCH_BYTES
                && let Ok(parcel) = parcels.try_recv()
            {
                received += parcel.entries.len() as u64;
                bytes += parcel.entries.iter().map(Entry::bytes).sum::<usize>();
                pending.extend(parcel.entries);
            }
        }
    }

    async fn receive(
        &mut self,
        parcels: &mut mpsc::UnboundedReceiver<Parcel>,
    ) -> Result<Option<Parcel>> {
        while !self.is_open {
            if let Ok(parcel) = tokio::time::timeout(IDLE_CHECK, parcels.recv()).await {
                return Ok(parcel);
            }
            if let Some((partition, checkpoint)) = self.checkpoints.first_key_value() {
                // An error about the table means that it was dropped, which a new run repairs.
                self.applier.tables.may_be_outdated = true;
                self.applier.target.confirm(partition, checkpoint).await?;
            }
            self.follow_schema(&[]).await?;
            // An operator may have dropped the index for which rows wait.
            if self.progress.borrow().waiting_rows.is_some() {
                self.changed.extend(self.checkpoints.keys().cloned());
                self.write(&mut Vec::new()).await?;
            }
            self.check_copies().await?;
            self.report_defects().await?;
        }
        let what = "the rest of a source transaction did not arrive within 5 minutes, so it was rolled back";
        tokio::time::timeout(OPEN_TIMEOUT, parcels.recv())
            .await
            .map_err(|_| retry(code::INTERRUPTED, what))
    }

    /// Returns the number of entries to write now. The first part of a source transaction waits in
    /// memory until the transaction is complete or fills a batch.
    fn next_batch(&self, pending: &[Entry]) -> usize {
        let batch = &pending[..pending.len().min(self.batch_size)];
        let end = match self.is_open {
            true => batch.iter().position(|entry| entry.is_boundary),
            false => batch.iter().rposition(|entry| entry.is_boundary),
        };
        let is_full = || {
            batch.len() == self.batch_size
                || batch.iter().map(Entry::bytes).sum::<usize>() >= BATCH_BYTES
        };
        let end = end.or_else(|| {
            let last = batch.len().checked_sub(1).filter(|_| is_full())?;
            let ends_batch = |entry: &Entry| entry.is_boundary || !entry.needs_next();
            pending[last..].iter().position(ends_batch).map(|more| last + more)
        });
        end.map_or(0, |end| end + 1)
    }

    /// Reads the list of target tables that differ from their source, and publishes it in the
    /// status. Another task or an operator may have changed the list in the target.
    async fn report_defects(&mut self) -> Result<()> {
        self.applier.target.has_new_defects = false;
        let defects = self.applier.target.defects().await?;
        self.progress.send_modify(|progress| progress.defects = defects);
        Ok(())
    }

    async fn follow_schema(&mut self, batch: &[Entry]) -> Result<()> {
        self.applier.follow_schema(batch).await?;
        let warning = self.applier.follower.warning();
        if self.progress.borrow().schema_warning != warning {
            self.progress.send_modify(|progress| progress.schema_warning = warning);
        }
        Ok(())
    }

    fn report_waiting_rows(&self) {
        let rows = self.applier.waiting.as_ref().and_then(Waiting::summary);
        self.progress.send_modify(|progress| progress.waiting_rows = rows);
    }

    /// Looks for target tables that somebody has dropped and created again, at most once per
    /// `IDLE_CHECK`.
    async fn check_copies(&mut self) -> Result<()> {
        if self.is_open || self.checked.is_some_and(|at| at.elapsed() < IDLE_CHECK) {
            return Ok(());
        }
        self.checked = Some(Instant::now());
        self.applier.check_copies().await?;
        if self.applier.target.has_new_defects { self.report_defects().await } else { Ok(()) }
    }

    /// Prepares a batch for writing. If an entry needs a schema change that must wait for earlier
    /// entries, the batch is split, and the later part is returned.
    ///
    /// A schema change normally runs before any record of its source transaction is written. If an
    /// earlier record of that transaction is for the same table, the earlier records are written
    /// first. In MySQL they are also committed.
    async fn prepare(&mut self, batch: &mut Vec<Entry>) -> Result<Vec<Entry>> {
        let mut end = batch.len();
        while let Some(at) = self.applier.bind_all(batch, self.is_open).await? {
            let (earlier, [entry, ..]) = batch.split_at_mut(at) else { break };
            let Some(change) = &entry.change else { break };
            let is_related = |other: &Entry| {
                other.change.as_ref().is_some_and(|own| own.shape.is_related(&change.shape))
            };
            let boundary = earlier.iter().rposition(|other| other.is_boundary);
            if boundary.is_some() || earlier.iter().any(is_related) {
                end = boundary.map_or(at, |boundary| boundary + 1);
                break;
            }
            if self.is_open && self.applier.settings.engine() == Engine::MySql {
                self.commit().await?;
                self.is_open = false;
            }
            // A task that has lost its partition must not alter tables.
            if let Some(checkpoint) = self.checkpoints.get(&entry.record.from) {
                self.applier.target.confirm(&entry.record.from, checkpoint).await?;
            }
            self.applier.evolve(change, self.is_open).await.map_err(untolerated)?;
            entry.is_evolved = true;
        }
        Ok(batch.split_off(end))
    }

    async fn write(&mut self, batch: &mut Vec<Entry>) -> Result<()> {
        let (mut attempt, mut stopped, mut immediate) = (1, None, Vec::new());
        loop {
            if !self.is_open {
                self.applier.begin().await?;
            }
            for kind in &immediate {
                self.applier.target.check_immediately(*kind).await?;
            }
            let Err((at, error)) = self.applier.apply(batch).await else {
                // Only an immediate check shows which row must wait, or be written without checks.
                let Some(kind) = self.deferred_violation(batch, &immediate).await? else { break };
                immediate.push(kind);
                continue;
            };
            if self.is_open || error.code == code::CONNECTION || stopped.is_some() {
                return Err(error);
            }
            self.applier.target.execute("ROLLBACK").await?;
            if error.code == code::INTERRUPTED && attempt < ATTEMPTS {
                tracing::warn!(%error, attempt, "retrying a transaction in the target");
                attempt += 1;
                continue;
            }
            // The transactions before the one that stops the task still commit.
            let Some(end) = batch[..at].iter().rposition(|entry| entry.is_boundary) else {
                return Err(error);
            };
            batch.truncate(end + 1);
            stopped = Some(error);
        }
        self.advance(batch);
        self.is_open = batch.last().is_some_and(|entry| !entry.is_boundary);
        if !self.is_open {
            self.commit().await?;
        }
        // A command that waits for the first copy of a trail reads the consumer group's offset. With
        // other topics, an early flush would shorten the wait for the second half of a key change.
        let is_end = |entry: &Entry| matches!(entry.action(), Some((_, Action::SnapshotEnd)));
        if !self.is_open && self.checkpoints.len() == 1 && batch.iter().any(is_end) {
            self.applier.context.request_commit();
        }
        stopped.map_or(Ok(()), Err)
    }

    /// Checks the deferred constraints of a PostgreSQL transaction that contains only `batch`.
    ///
    /// The sink can work around some violations, by postponing rows or suspending foreign keys. For
    /// such a violation, this rolls the transaction back and returns the kind of constraint. Any
    /// other violation is an error.
    ///
    /// `immediate` lists the kinds of constraint that were already checked for each row.
    async fn deferred_violation(
        &mut self,
        batch: &[Entry],
        immediate: &[Violation],
    ) -> Result<Option<Violation>> {
        let (settings, may_wait) = (&self.applier.settings, self.applier.waiting.is_some());
        let is_checked = settings.engine() == Engine::Postgres && settings.checks_foreign_keys;
        let is_whole = !self.is_open && batch.last().is_none_or(|entry| entry.is_boundary);
        if !(is_checked && is_whole && (may_wait || settings.suspends_foreign_keys)) {
            return Ok(None);
        }
        let Err(error) = self.applier.target.execute("SET CONSTRAINTS ALL IMMEDIATE").await else {
            return Ok(None);
        };
        let Some(kind) = Violation::of(&error).filter(|kind| !immediate.contains(kind)) else {
            return Err(untolerated(error));
        };
        // The second transaction only tests the privilege to suspend foreign keys.
        self.applier.target.execute("ROLLBACK; BEGIN").await?;
        let can_pass = match kind {
            Violation::Unique => may_wait,
            Violation::ForeignKey => self.applier.suspend_foreign_keys().await?,
        };
        self.applier.target.execute("ROLLBACK").await?;
        if can_pass { Ok(Some(kind)) } else { Err(untolerated(error)) }
    }

    fn advance(&mut self, batch: &[Entry]) {
        for entries in batch.chunk_by(|a, b| a.record.from == b.record.from) {
            let partition = &entries[0].record.from;
            let Some(checkpoint) = self.checkpoints.get_mut(partition) else { continue };
            for Entry { record, hw, .. } in entries {
                checkpoint.applied.advance(record, hw.as_ref());
            }
            self.changed.insert(partition.clone());
        }
    }

    async fn commit(&mut self) -> Result<()> {
        let changed = std::mem::take(&mut self.changed);
        let stored: Vec<_> =
            self.checkpoints.iter().filter(|(at, _)| changed.contains(at)).collect();
        let counts = self.applier.commit(&stored).await?;
        self.report_waiting_rows();
        if std::mem::take(&mut self.applier.target.has_new_defects) {
            let defects = self.applier.target.defects().await?;
            self.progress.send_modify(|progress| progress.defects = defects);
        }
        self.progress.send_modify(|progress| {
            progress.counts += counts;
            progress.transactions += 1;
            progress.committed.extend(
                stored.iter().filter_map(|(at, it)| Some(((*at).clone(), it.applied.next_offset?))),
            );
        });
        self.checkpoints
            .iter_mut()
            .filter(|(at, _)| changed.contains(at))
            .for_each(|it| it.1.commits += 1);
        Ok(())
    }
}

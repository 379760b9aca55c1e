//! Asks the source whether a migration is over, and requests snapshots of incomplete tables.
//!
//! The documentation of the `sink` module defines stamps and barriers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use highwater_connector::SourceBarrier;
use highwater_sink_task::copy::RequestPace;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Applier, Defect, Mirror, Result};
use crate::sink::status::unmatched_settings;

/// The time for which a commit waits for a new barrier, so that a harmless change needs no draft.
pub(in crate::sink) const BARRIER_WAIT: Duration = Duration::from_secs(2);
const STAMPS_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A barrier that the sink has requested and not passed yet.
struct PendingBarrier {
    /// Passing the barrier confirms the changes before this offset.
    covers: i64,
    began: Instant,
    task: JoinHandle<()>,
    answers: mpsc::Receiver<SourceBarrier>,
    answer: Option<SourceBarrier>,
}

impl Drop for PendingBarrier {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A table's last repair.
struct RepairRequest {
    pace: RequestPace,
    /// The offset of the schema change that caused it.
    migration: Option<i64>,
}

/// The barrier and the repairs that the sink has requested from the source.
#[derive(Default)]
pub(super) struct SourceRequests {
    pending: Option<PendingBarrier>,
    repairs: BTreeMap<String, RepairRequest>,
}

impl Applier {
    /// Holds each changed table whose stamp reveals a migration that the records may show only in part.
    ///
    /// The stamps are newer than all records before `next_offset`. If a table's stamp is unchanged,
    /// none of those records can therefore follow a migration of that table.
    pub(in crate::sink) fn compare_stamps(&mut self, next_offset: i64) {
        let is_due = |it: &Mirror| it.needs_stamp || it.is_changed || it.writer.has_draft();
        if self.lake.settings.is_history || !self.lake.mirrors.values().any(is_due) {
            return;
        }

        let read =
            async { timeout(STAMPS_TIMEOUT, self.context.table_stamps(&self.trail())).await };
        let answer = self.runtime.block_on(read).map_err(|elapsed| elapsed.to_string());
        let answer = answer.and_then(|stamps| stamps.map_err(|error| error.what));
        let has_failed = answer.is_err();
        self.lake.lacks_source = answer == Ok(None);
        let answer = answer.map(|stamps| stamps.filter(|stamps| !stamps.is_empty()));
        let stamps = answer.unwrap_or_else(|error| {
            tracing::warn!(%error, "the source's catalog could not be checked for migrations");
            self.lake.settings.isolates_tables.then(BTreeMap::new)
        });
        for (source, mirror) in self.lake.mirrors.iter_mut().filter(|(_, it)| is_due(it)) {
            mirror.needs_stamp = false;
            let Some(stamps) = &stamps else {
                if has_failed && mirror.is_changed {
                    mirror.first_stamped = Some(next_offset - 1);
                }
                continue;
            };

            let stamp = stamps.get(source).cloned().unwrap_or_default();
            let old = mirror.checkpoint.stamp.replace(stamp.clone());
            if old.is_none() {
                mirror.first_stamped = Some(next_offset - 1);
            }

            let altered = old
                .is_some_and(|old| old != stamp || has_failed && mirror.is_changed)
                .then_some(next_offset - 1);
            // Without table isolation, unchecked changes are published at once, as in earlier releases,
            // but marked as incomplete.
            let unchecked =
                mirror.unchecked_offset().filter(|_| self.lake.settings.isolates_tables);
            if let Some(offset) = altered.or(unchecked) {
                mirror.hold_until_checked(offset);
                mirror.checkpoint.needs_barrier = true;
                // A pending barrier may precede the migration.
                if let Some(pending) = self.inquiry.pending.as_mut().filter(|_| altered.is_some()) {
                    pending.covers = pending.covers.min(offset);
                }
            }
        }
    }

    /// Requests a barrier if a table needs one, and acts on one that `next_offset` has passed.
    pub(in crate::sink) fn consult_source(
        &mut self,
        next_offset: i64,
        wait: Duration,
        departed: &BTreeSet<String>,
    ) -> Result<()> {
        for (source, mirror) in &mut self.lake.mirrors {
            mirror.is_departed = departed.contains(source);
        }

        // A table's first stamp must precede its first barrier.
        if self.lake.mirrors.values().any(|mirror| mirror.needs_stamp) {
            self.compare_stamps(next_offset);
        }

        let table_offsets =
            self.lake.mirrors.values().filter_map(|it| it.checkpoint.doubt.or(it.first_stamped));
        let mut unconfirmed_offsets = table_offsets.chain(self.lake.state.ledger.last_direct_copy);
        if self.inquiry.pending.is_none()
            && (unconfirmed_offsets.any(|offset| offset < next_offset)
                || !self.due_repairs().is_empty()
                || self.withholds_warnings())
        {
            self.inquiry.pending = Some(self.request_barrier(next_offset));
        }

        let Some(pending) = &mut self.inquiry.pending else { return Ok(()) };
        if pending.answer.is_none() {
            // A barrier also waits for running snapshots, whose rows should not wait for it.
            let is_reading =
                self.lake.state.ledger.tables.values().any(|it| it.snapshot_from.is_some());
            let remaining_wait = if is_reading {
                Duration::ZERO
            } else {
                wait.saturating_sub(pending.began.elapsed())
            };
            pending.answer = pending.answers.recv_timeout(remaining_wait).ok();
        }

        let Some(barrier) = pending.answer.take_if(|barrier| barrier.offset <= next_offset) else {
            return Ok(());
        };

        for (source, mirror) in &mut self.lake.mirrors {
            let is_stale = barrier.stale_tables.contains(source);
            // Only an operator ends the hold of a stale table, so it amounts to stopping that table.
            mirror.may_be_refilled =
                barrier.replaces_rows && (!is_stale || self.lake.settings.isolates_tables);
            let unchecked = mirror.unchecked_offset().filter(|offset| *offset < pending.covers);
            mirror.first_stamped.take_if(|offset| *offset < pending.covers);
            let checkpoint = &mut mirror.checkpoint;
            let doubt = checkpoint.doubt.take_if(|offset| *offset < pending.covers);
            checkpoint.needs_barrier &= doubt.is_none();
            if let Some(offset) = doubt.or(unchecked).filter(|_| is_stale && !checkpoint.is_history)
            {
                self.lake.state.ledger.entry(source).note(Defect::Unfilled, offset);
            }
        }

        self.lake.state.ledger.last_direct_copy.take_if(|offset| *offset < pending.covers);
        self.lake.has_passed_barrier = true;
        self.inquiry.pending = None;
        if self.lake.mirrors.values().all(|mirror| mirror.checkpoint.doubt.is_none()) {
            self.displaced.clear();
        }
        self.due_repairs().into_iter().try_for_each(|source| self.request_repair(source))
    }

    /// Returns true if a setting has matched no table or column yet, but its table may still arrive.
    pub(in crate::sink) fn withholds_warnings(&self) -> bool {
        !self.lake.has_passed_barrier && !unmatched_settings(&self.lake).is_empty()
    }

    fn trail(&self) -> String {
        self.lake.state.ledger.topic.clone().unwrap_or_default()
    }

    fn request_barrier(&self, covers: i64) -> PendingBarrier {
        let context = Arc::clone(&self.context);
        let trail = self.trail();
        let (answer, answers) = mpsc::channel();
        // Without a source on this cluster, only the records themselves show what is missing.
        let fallback = SourceBarrier { replaces_rows: true, ..Default::default() };
        let task = self.runtime.spawn(async move {
            loop {
                match context.source_barrier(&trail).await {
                    Ok(barrier) => return drop(answer.send(barrier.unwrap_or(fallback))),
                    Err(error) => tracing::debug!(%error, "the source has not passed a barrier"),
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
        PendingBarrier { covers, began: Instant::now(), task, answers, answer: None }
    }

    /// Returns the tables that miss changes which the source does not log. Other defects, such as
    /// a skipped record or another writer's change, need an operator's decision.
    fn due_repairs(&self) -> Vec<String> {
        let due = self.lake.tables().filter(|(source, mirror, entry)| {
            (entry.awaits_read_for(Defect::Unfilled) || entry.awaits_read_for(Defect::Cascade))
                && !mirror.checkpoint.is_history
                && entry.snapshot_from.or(mirror.checkpoint.doubt).is_none()
                && !mirror.is_departed
                && self.next_repair(source).is_some()
        });
        due.map(|(source, ..)| source.clone()).collect()
    }

    /// Returns the record of a repair that is requested now, or `None` if it would be too early.
    fn next_repair(&self, source: &str) -> Option<RepairRequest> {
        let entry = self.lake.state.ledger.tables.get(source)?;
        let migration = entry.defects.get(&Defect::Unfilled).copied();
        let last = self.inquiry.repairs.get(source);

        let is_new_migration = last.is_some_and(|last| migration > last.migration);
        let now = Instant::now().into();
        let pace = RequestPace::next(last.map(|last| last.pace), is_new_migration, now)?;
        Some(RepairRequest { pace, migration })
    }

    fn request_repair(&mut self, source: String) -> Result<()> {
        let Some(request) = self.next_repair(&source) else { return Ok(()) };
        self.runtime.block_on(self.context.request_repair(&self.trail(), &source))?;
        self.inquiry.repairs.insert(source, request);
        Ok(())
    }
}

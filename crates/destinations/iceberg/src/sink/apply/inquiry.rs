//! Asks the source whether a migration is over, and finds the tables that need a new read.
//!
//! The documentation of the `sink` module defines stamps and barriers.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use highwater_connector::SourceBarrier;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Applier, Defect, Mirror};
use crate::sink::status::unmatched_settings;

/// The time for which a commit waits for a new barrier, so that a harmless change needs no draft.
pub(in crate::sink) const BARRIER_WAIT: Duration = Duration::from_secs(2);
const STAMPS_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A barrier that the sink has requested and not passed yet.
pub(super) struct PendingBarrier {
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
                if let Some(pending) = self.barrier.as_mut().filter(|_| altered.is_some()) {
                    pending.covers = pending.covers.min(offset);
                }
            }
        }
    }

    /// Requests a barrier if a table needs one, and acts on one that `next_offset` has passed. A table
    /// that waits has not passed it.
    pub(in crate::sink) fn consult_source(&mut self, next_offset: i64, wait: Duration) {
        // A table's first stamp must precede its first barrier.
        if self.lake.mirrors.values().any(|mirror| mirror.needs_stamp) {
            self.compare_stamps(next_offset);
        }

        let current = self.lake.mirrors.values().filter(|it| it.waits_at.is_none());
        let table_offsets = current.filter_map(|it| it.checkpoint.doubt.or(it.first_stamped));
        let mut unconfirmed_offsets = table_offsets.chain(self.lake.state.ledger.last_direct_copy);
        // Only a barrier tells a new task whether the source can replace a table's rows.
        if self.barrier.is_none()
            && (unconfirmed_offsets.any(|offset| offset < next_offset)
                || !self.lake.has_passed_barrier && !self.wanted_reads().is_empty()
                || self.withholds_warnings())
        {
            self.barrier = Some(self.request_barrier(next_offset));
        }

        let Some(pending) = &mut self.barrier else { return };
        if pending.answer.is_none() {
            // A barrier also waits for running snapshots, whose rows should not wait for it.
            let is_reading = self.lake.state.ledger.tables.iter().any(|(source, entry)| {
                entry.snapshot_from.is_some() && !self.lake.behind.contains_key(source)
            });
            let remaining_wait = if is_reading {
                Duration::ZERO
            } else {
                wait.saturating_sub(pending.began.elapsed())
            };
            pending.answer = pending.answers.recv_timeout(remaining_wait).ok();
        }

        let Some(barrier) = pending.answer.take_if(|barrier| barrier.offset <= next_offset) else {
            return;
        };

        for (source, mirror) in self.lake.mirrors.iter_mut().filter(|(_, it)| it.waits_at.is_none())
        {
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
                self.lake.state.ledger.entry(source).note(Defect::Replaced, offset);
            }
        }

        self.lake.state.ledger.last_direct_copy.take_if(|offset| *offset < pending.covers);
        self.lake.has_passed_barrier = true;
        self.barrier = None;
        if self.lake.mirrors.values().all(|mirror| mirror.checkpoint.doubt.is_none()) {
            self.displaced.clear();
        }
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
    pub(in crate::sink) fn wanted_reads(&self) -> BTreeMap<String, Defect> {
        let mut wanted = BTreeMap::new();
        if self.lake.settings.is_history {
            return wanted;
        }

        for (source, entry) in &self.lake.state.ledger.tables {
            let mut defects = [Defect::Replaced, Defect::UnloggedCascade].into_iter();
            let Some(defect) = defects.find(|it| entry.awaits_read_for(*it)) else { continue };
            let is_due = match self.lake.mirrors.get(source) {
                // Before the barrier, the source may still decide on a read of its own.
                Some(mirror) => mirror.checkpoint.doubt.is_none(),
                None => !entry.defects.contains_key(&Defect::LostCopy),
            };
            if is_due {
                wanted.insert(source.clone(), defect);
            }
        }
        wanted
    }
}

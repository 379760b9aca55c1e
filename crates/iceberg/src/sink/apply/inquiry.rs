//! Asks the source whether a migration is over, and has it read the tables that only this sink lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use highwater_connector::SourceBarrier;
use tokio::task::JoinHandle;

use super::{Applier, Defect, Result};

/// The time for which a commit waits for a new barrier, so that a harmless change needs no draft.
pub(in crate::sink) const BARRIER_WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two repairs of a table doubles within these limits (rule R8).
const FIRST_REPAIR_PAUSE: Duration = Duration::from_secs(15);
const MAX_REPAIR_PAUSE: Duration = Duration::from_secs(3600);

/// A barrier that the sink has requested and not passed yet.
struct Pending {
    /// The barrier settles the changes before this offset.
    covers: i64,
    began: Instant,
    task: JoinHandle<()>,
    answers: mpsc::Receiver<SourceBarrier>,
    answer: Option<SourceBarrier>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
pub(super) struct Inquiry {
    pending: Option<Pending>,
    /// The time of each table's last repair, and the pause before the next one.
    repairs: BTreeMap<String, (Instant, Duration)>,
}

impl Applier {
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
        let mut doubts = self.lake.mirrors.values().filter_map(|mirror| mirror.checkpoint.doubt);
        if self.inquiry.pending.is_none()
            && (doubts.any(|offset| offset < next_offset) || !self.due_repairs().is_empty())
        {
            self.inquiry.pending = Some(self.request_barrier(next_offset));
        }
        let Some(pending) = &mut self.inquiry.pending else { return Ok(()) };
        if pending.answer.is_none() {
            // A barrier also waits for running snapshots, whose rows should not wait for it.
            let is_reading =
                self.lake.state.ledger.tables.values().any(|it| it.snapshot_from.is_some());
            let left = if is_reading {
                Duration::ZERO
            } else {
                wait.saturating_sub(pending.began.elapsed())
            };
            pending.answer = pending.answers.recv_timeout(left).ok();
        }
        let Some(barrier) = pending.answer.take_if(|barrier| barrier.offset <= next_offset) else {
            return Ok(());
        };
        for (source, mirror) in &mut self.lake.mirrors {
            mirror.may_be_refilled = barrier.replaces_rows;
            if let Some(offset) = mirror.checkpoint.doubt.take_if(|offset| *offset < pending.covers)
                && barrier.stale_tables.contains(source)
                && !mirror.checkpoint.is_history
            {
                self.lake.state.ledger.entry(source).note(Defect::Unfilled, offset);
            }
        }
        self.inquiry.pending = None;
        self.due_repairs().into_iter().try_for_each(|source| self.request_repair(source))
    }

    fn trail(&self) -> String {
        self.lake.state.ledger.topic.clone().unwrap_or_default()
    }

    fn request_barrier(&self, covers: i64) -> Pending {
        let (context, trail) = (Arc::clone(&self.context), self.trail());
        let (answer, answers) = mpsc::channel();
        // Without a source on this cluster, only the records themselves show what is missing.
        let mut unknown = SourceBarrier::default();
        unknown.replaces_rows = true;
        let task = self.runtime.spawn(async move {
            loop {
                match context.source_barrier(&trail).await {
                    Ok(barrier) => return drop(answer.send(barrier.unwrap_or(unknown))),
                    Err(error) => tracing::debug!(%error, "the source has not passed a barrier"),
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
        Pending { covers, began: Instant::now(), task, answers, answer: None }
    }

    /// Returns the tables that lack what the source does not log. Other defects have causes, such as
    /// a skipped record or another writer, about which an operator decides.
    fn due_repairs(&self) -> Vec<String> {
        let due = self.lake.tables().filter(|(source, mirror, entry)| {
            let has = |defect| entry.defects.contains_key(&defect);
            (has(Defect::Unfilled) || has(Defect::Cascade))
                && !(has(Defect::ChangedOutside)
                    || entry.is_removed
                    || mirror.checkpoint.is_history)
                && entry.snapshot_from.or(mirror.checkpoint.doubt).is_none()
                && !mirror.is_departed
                && self
                    .inquiry
                    .repairs
                    .get(*source)
                    .is_none_or(|(last, pause)| last.elapsed() >= *pause)
        });
        due.map(|(source, ..)| source.clone()).collect()
    }

    fn request_repair(&mut self, source: String) -> Result<()> {
        self.runtime.block_on(self.context.request_repair(&self.trail(), &source))?;
        let recent = self
            .inquiry
            .repairs
            .get(&source)
            .filter(|(last, _)| last.elapsed() < 2 * MAX_REPAIR_PAUSE);
        let pause =
            recent.map_or(FIRST_REPAIR_PAUSE, |(_, pause)| MAX_REPAIR_PAUSE.min(*pause * 2));
        self.inquiry.repairs.insert(source, (Instant::now(), pause));
        Ok(())
    }
}

//! The work between two commits, and the checkpoints that cover it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::apply::Applied;
use highwater_connector::{SinkContext, TopicPartition};
use tokio::time::Instant;

use crate::policy::Schedule;
use crate::selection::Omissions;
use crate::{CommitPolicy, Destination, Entry, Reporter, Result};

/// The state of the batches that a destination has written since its last commit.
pub struct Round {
    checkpoints: BTreeMap<TopicPartition, Applied>,
    /// The partitions whose checkpoints the next commit stores.
    changed: BTreeSet<TopicPartition>,
    /// The omissions that the next commit stores or deletes.
    omissions: Omissions,
    is_open: bool,
    schedule: Schedule,
    has_interval: bool,
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
}

impl Round {
    pub(crate) fn new(
        checkpoints: BTreeMap<TopicPartition, Applied>,
        policy: CommitPolicy,
        context: Arc<dyn SinkContext>,
        reporter: Reporter,
    ) -> Self {
        let stored = checkpoints
            .iter()
            .filter_map(|(partition, applied)| Some((partition.clone(), applied.next_offset?)));
        reporter.progress.send_modify(|progress| {
            progress.committed = stored.collect();
            progress.is_partial = false;
        });

        let schedule = Schedule::new(policy, Instant::now());
        Self {
            checkpoints,
            changed: BTreeSet::new(),
            omissions: Omissions::new(),
            is_open: false,
            schedule,
            has_interval: matches!(policy, CommitPolicy::Interval(_)),
            context,
            reporter,
        }
    }

    /// Returns each partition's position after the written batches.
    pub const fn checkpoints(&self) -> &BTreeMap<TopicPartition, Applied> {
        &self.checkpoints
    }

    /// Returns the partitions whose checkpoints the next commit must store.
    pub const fn changed(&self) -> &BTreeSet<TopicPartition> {
        &self.changed
    }

    /// Returns the changes to the record of what the selection has left out: a table's id, and the
    /// text to store for it, or `None` to delete that text. The next commit stores them with the
    /// checkpoints, and [`Claim::omissions`](crate::Claim::omissions) returns them.
    pub fn omissions(&self) -> Vec<(String, Option<String>)> {
        self.omissions.iter().map(|(id, omission)| (id.clone(), omission.json())).collect()
    }

    /// Returns true if only the first part of a large source transaction has been written.
    pub const fn is_open(&self) -> bool {
        self.is_open
    }

    /// Records a change that no record caused, so that a commit follows.
    pub fn note_change(&mut self) {
        self.changed.extend(self.checkpoints.keys().cloned());
        self.schedule.note_change(Instant::now());
    }

    /// Lets the round commit as soon as no more records arrive, even within its interval.
    pub fn allow_early_commit(&mut self) {
        self.schedule.allow_early_commit(Instant::now());
    }

    /// Commits now, even within a source transaction. A destination calls this only if it cannot
    /// wait, as before a statement that would commit rows without their checkpoint.
    ///
    /// # Errors
    /// If a dead letter cannot be stored, or the commit fails.
    pub async fn commit(&mut self, destination: &mut impl Destination) -> Result<()> {
        // A record is not read again once a checkpoint has passed it.
        self.context.flush_reports().await?;
        destination.commit(self).await?;
        self.is_open = false;
        self.schedule.note_commit(Instant::now());

        let stored = std::mem::take(&mut self.changed).into_iter().filter_map(|partition| {
            let offset = self.checkpoints.get(&partition)?.next_offset?;
            Some((partition, offset))
        });
        let omissions = std::mem::take(&mut self.omissions).into_values();
        self.reporter.progress.send_modify(|progress| {
            omissions.for_each(|omission| omission.store_in(&mut progress.omissions));
            progress.transactions += 1;
            if !progress.is_partial {
                progress.committed.extend(stored);
            }
        });

        // A command that waits for the target reads the consumer group's offset. Commits at an interval
        // are rare, so storing that offset after each one is cheap.
        if self.has_interval {
            self.context.request_commit();
        }
        Ok(())
    }

    /// Moves the checkpoints past a written batch.
    pub(crate) fn advance<T>(&mut self, batch: &[Entry<T>]) {
        let Some(last) = batch.last() else { return };
        for entries in batch.chunk_by(|a, b| a.record.from == b.record.from) {
            let partition = &entries[0].record.from;
            let Some(applied) = self.checkpoints.get_mut(partition) else { continue };
            for Entry { record, hw, omissions, .. } in entries {
                for omission in omissions {
                    self.omissions.insert(omission.id.clone(), omission.clone());
                }
                applied.advance(record, hw.as_ref());
            }
            self.changed.insert(partition.clone());
        }

        self.is_open = !last.is_boundary;
        self.schedule.note_change(Instant::now());
    }

    pub(crate) fn is_due(&self, is_idle: bool) -> bool {
        self.schedule.is_due(Instant::now(), is_idle)
    }
}

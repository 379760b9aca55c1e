//! The work between two commits, and the checkpoints that cover it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::apply::Applied;
use highwater_connector::{SinkContext, TopicPartition};
use tokio::time::Instant;

use crate::policy::Schedule;
use crate::progress::Refusal;
use crate::selection::Omissions;
use crate::waits::{StopKind, Waits};
use crate::{Abilities, CommitPolicy, Entry, Reporter, Result, TableStore};

/// The state of the batches that a store has written since its last commit.
pub struct Round {
    checkpoints: BTreeMap<TopicPartition, Applied>,
    /// The place up to which a replay has written the trail, while that precedes its checkpoint.
    replay: Option<Applied>,
    pub(crate) waits: Waits,
    pub(crate) abilities: Abilities,
    /// The partitions whose checkpoints the next commit stores.
    changed: BTreeSet<TopicPartition>,
    /// The omissions that the next commit stores or deletes.
    omissions: Omissions,
    is_open: bool,
    schedule: Schedule,
    has_interval: bool,
    pub(crate) context: Arc<dyn SinkContext>,
    reporter: Reporter,
}

impl Round {
    pub(crate) fn new(
        checkpoints: BTreeMap<TopicPartition, Applied>,
        waits: Waits,
        abilities: Abilities,
        policy: CommitPolicy,
        context: Arc<dyn SinkContext>,
        reporter: Reporter,
    ) -> Self {
        let schedule = Schedule::new(policy, Instant::now());
        Self {
            checkpoints,
            replay: None,
            waits,
            abilities,
            changed: BTreeSet::new(),
            omissions: Omissions::new(),
            is_open: false,
            schedule,
            has_interval: matches!(policy, CommitPolicy::Interval(_)),
            context,
            reporter,
        }
    }

    /// Chooses the start of this pass, and publishes it. Returns the start if it precedes the checkpoint.
    pub(crate) fn begin(&mut self) -> Option<&Applied> {
        self.replay = self.waits.begin();
        let confirmed = self.checkpoints.keys().filter_map(|partition| self.confirmed(partition));
        self.reporter.progress.send_modify(|progress| progress.committed = confirmed.collect());
        self.publish_waits();
        self.replay.as_ref()
    }

    /// Returns the offset that is confirmed once the written batches are committed. That of a replay
    /// makes commands wait for the tables that are catching up.
    fn confirmed(&self, partition: &TopicPartition) -> Option<(TopicPartition, i64)> {
        let applied = self.replay.as_ref().or(self.checkpoints.get(partition))?;
        Some((partition.clone(), applied.next_offset?))
    }

    /// Returns the only partition with its checkpoint. No table can wait in a task with several.
    pub(crate) fn trail(&self) -> Option<(&TopicPartition, &Applied)> {
        self.checkpoints.first_key_value().filter(|_| self.checkpoints.len() == 1)
    }

    /// Returns true while tables receive records that precede the checkpoint.
    pub const fn is_replaying(&self) -> bool {
        self.replay.is_some()
    }

    /// Returns the first offset that each waiting table lacks as of the last commit, or within
    /// [`TableStore::commit`] as of that commit. A store with a checkpoint for each table needs it.
    pub fn tables_behind(&self) -> BTreeMap<String, i64> {
        self.waits.behind()
    }

    /// Returns true if the engine withholds a table's records.
    pub fn is_held(&self, table: &str) -> bool {
        self.waits.holds().contains(table)
    }

    /// Returns all tables for which [`Self::is_held`] is true.
    pub fn held_tables(&self) -> BTreeSet<String> {
        self.waits.holds().tables().map(str::to_owned).collect()
    }

    /// Lets a table wait from `offset` on until the stopped table `cause` continues, because their
    /// records must stay in order. The store must leave the record at `offset` to the next batch.
    pub fn tie_table(&mut self, table: &str, offset: i64, cause: &str) {
        self.waits.hold(table, offset, cause);
    }

    /// Stops the tables that the store has refused. Returns true if one was not stopped before.
    ///
    /// # Errors
    /// The refusal's own error, if the task reads several partitions.
    pub(crate) fn take_refusals(&mut self) -> Result<bool> {
        let refusals = std::mem::take(&mut *self.reporter.refusals.lock());
        if refusals.is_empty() {
            return Ok(false);
        }

        let kind = StopKind::Refused(self.abilities.reach());
        let mut has_new_stop = false;
        for Refusal { table, offset, since, error } in refusals {
            if self.trail().is_none() {
                return Err(error);
            }
            if !self.waits.holds().contains(&table) {
                tracing::error!(table, %error, "the table is stopped, and the others continue");
            }
            has_new_stop |= self.waits.stop(&table, offset, kind, error);
            if let Some(since) = since {
                self.waits.hold(&table, since, &table);
            }
        }
        self.publish_waits();
        Ok(has_new_stop)
    }

    pub(crate) fn publish_waits(&self) {
        let status = self.waits.status();
        self.reporter.progress.send_modify(|progress| progress.waits = status);
    }

    /// Returns each partition's position after the written batches. A replay does not move it back.
    pub const fn checkpoints(&self) -> &BTreeMap<TopicPartition, Applied> {
        &self.checkpoints
    }

    /// Returns the partitions whose checkpoints the next commit must store.
    pub const fn changed(&self) -> &BTreeSet<TopicPartition> {
        &self.changed
    }

    /// Returns the changes to the record of what the copies lack, because the selection has left it out
    /// or a table waits. Each is an id, and the text to store for it, or `None` to delete that text. The
    /// next commit stores them with the checkpoints, and [`Claim::omissions`](crate::Claim::omissions)
    /// returns the texts.
    pub fn omissions(&self) -> Vec<(String, Option<String>)> {
        let of_selection = self.omissions.iter().map(|(id, it)| (id.clone(), it.json()));
        of_selection.chain(self.waits.changes()).collect()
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

    /// Commits now, even within a source transaction. A store calls this only if it cannot
    /// wait, as before a statement that would commit rows without their checkpoint.
    ///
    /// # Errors
    /// If a dead letter cannot be stored, or the commit fails.
    pub async fn commit(&mut self, store: &mut impl TableStore) -> Result<()> {
        // A record is not read again once a checkpoint has passed it.
        self.context.flush_reports().await?;
        self.take_refusals()?;
        let stored = self.waits.clone();
        if let Some((_, head)) = self.trail() {
            let reading = self.replay.as_ref().unwrap_or(head).clone();
            self.waits.advance(&reading);
        }

        if let Err(error) = store.commit(self).await {
            // A table that this commit has stopped waits from the previous one.
            self.waits = stored;
            return Err(error);
        }
        self.is_open = false;
        self.schedule.note_commit(Instant::now());
        self.waits.note_stored();
        self.reporter.rebuilds.note_behind(self.waits.behind());

        let changed = std::mem::take(&mut self.changed);
        let omissions = std::mem::take(&mut self.omissions).into_values();
        let waits = self.waits.status();
        self.reporter.progress.send_modify(|progress| {
            omissions.for_each(|omission| omission.store_in(&mut progress.omissions));
            progress.transactions += 1;
            progress.waits = waits;
            progress.committed.extend(changed.iter().filter_map(|it| self.confirmed(it)));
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
        let Some((first, last)) = batch.first().zip(batch.last()) else { return };
        self.waits.note_read(first.record.offset);
        for entries in batch.chunk_by(|a, b| a.record.from == b.record.from) {
            let partition = &entries[0].record.from;
            let Some(head) = self.checkpoints.get_mut(partition) else { continue };
            let applied = self.replay.as_mut().unwrap_or(head);
            for Entry { record, hw, omissions, .. } in entries {
                for omission in omissions {
                    self.omissions.insert(omission.id.clone(), omission.clone());
                }
                applied.advance(record, hw.as_ref());
            }
            if let Some(replay) = self.replay.take_if(|it| it.next_offset >= head.next_offset) {
                *head = Applied { last_record: replay.last_record.or(head.last_record), ..replay };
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

//! Turns records into entries: it drops repeats, and marks the points where the target may commit.

use std::collections::BTreeMap;

use highwater_cdc::apply::{Applied, PartitionState};
use highwater_cdc::decode::TABLE_HEADER;
use highwater_connector::{Hw, LogRecord, SinkOffsets, SinkRecord, TopicPartition};

use crate::entry::Screening;
use crate::selection::DirectSelection;
use crate::{CommitPolicy, Decoded, Entry, ErrorCodes, Reader, Result};

/// The delete half of a primary key change, which delays the commit until its create arrives.
struct HeldDelete {
    partition: TopicPartition,
    /// Whether an offset flush has occurred during the delay. The second flush ends the delay,
    /// because the create may be in another task's partition.
    has_seen_flush: bool,
}

/// The state of the assigned partitions after all queued records.
pub(crate) struct Sequencer {
    partitions: BTreeMap<TopicPartition, PartitionState>,
    /// The number of partitions for which only part of a source transaction has been received. The
    /// target does not commit while this is above zero.
    open_transactions: usize,
    held: Option<HeldDelete>,
    /// The number of records that the source has repeated.
    pub(crate) duplicates: u64,
    policy: CommitPolicy,
    errors: ErrorCodes,
}

impl Sequencer {
    pub(crate) fn new(
        checkpoints: &BTreeMap<TopicPartition, Applied>,
        policy: CommitPolicy,
        errors: ErrorCodes,
    ) -> Self {
        let states = checkpoints.iter().map(|(at, it)| (at.clone(), PartitionState::new(it)));
        Self {
            partitions: states.collect(),
            open_transactions: 0,
            held: None,
            duplicates: 0,
            policy,
            errors,
        }
    }

    pub(crate) fn state(&self, partition: &TopicPartition) -> Option<&PartitionState> {
        self.partitions.get(partition)
    }

    /// Decodes a record and adds it to the entries to be queued. Skips a record that the checkpoint
    /// shows as already applied. A record that is not selected only moves the checkpoint.
    pub(crate) async fn admit<R: Reader>(
        &mut self,
        reader: &mut R,
        record: &SinkRecord,
        mut hw: Option<Hw>,
        is_selected: bool,
        entries: &mut Vec<Entry<R::Item>>,
    ) -> Result<()> {
        let original = &record.original;
        let Some(state) = self.partitions.get_mut(&original.from) else {
            return Err(self
                .errors
                .interrupted(format!("partition {} is not open", original.from)));
        };

        let is_applied =
            state.is_applied(original).map_err(|lost| self.errors.position_lost(lost))?;
        let is_repeat = !is_applied && hw.as_ref().is_some_and(|hw| state.is_repeat(hw));
        if !is_applied && hw.as_ref().is_some_and(|hw| state.starts_generation(hw)) {
            reader.start_generation();
        }

        let is_delete_tombstone = is_delete_tombstone(state, original);
        let mut decoded = if is_delete_tombstone {
            Decoded { is_trail: Some(false), ..Decoded::new(R::Item::default()) }
        } else if is_selected {
            reader.read(record, hw.as_ref()).await?
        } else {
            Decoded::new(R::Item::default())
        };
        state.deleted_key = if decoded.is_delete { original.key.clone() } else { None };
        if is_applied {
            return Ok(());
        }

        if is_repeat {
            self.duplicates += 1;
            hw = None;
            decoded = Decoded::new(R::Item::default());
        } else if let Some(hw) = &hw {
            // `advance` can open or close the partition's transaction, so it is counted again afterwards.
            self.open_transactions -= usize::from(state.is_open);
            let ends_previous = state.advance(hw, decoded.is_trail.unwrap_or(state.is_open));
            // A transaction whose last record never arrived would otherwise keep its locks.
            if ends_previous && self.open_transactions == 0 && self.policy.holds_locks() {
                entries.push(Entry::boundary(original.from.clone(), original.offset));
            }
            self.open_transactions += usize::from(state.is_open);
        }

        // The target must not commit between the two halves of a key change, even if the delete's
        // tombstone lies between them.
        let is_held = decoded.is_key_change && decoded.is_delete
            || is_delete_tombstone && self.held.is_some();
        self.held =
            is_held.then(|| HeldDelete { partition: original.from.clone(), has_seen_flush: false });

        // Forget the bad records before this one. The entry notes whether there were any.
        let skipped = state.skipped.len();
        state.skipped.retain(|offset| *offset > original.offset);
        state.next_offset = Some(original.offset + 1);
        entries.push(Entry {
            record: original.clone(),
            hw,
            item: decoded.item,
            is_boundary: self.open_transactions == 0 && !is_held,
            follows_skip: state.skipped.len() < skipped,
            omissions: Box::default(),
            direct: DirectSelection::default(),
            screening: if is_selected { Screening::Due } else { Screening::Passed },
            is_screened: false,
        });
        Ok(())
    }

    /// Notes a bad record that the worker has skipped.
    pub(crate) fn skip(&mut self, record: &LogRecord) {
        if let Some(state) = self.partitions.get_mut(&record.from)
            && state.next_offset.is_none_or(|next| record.offset >= next)
        {
            // One offset is enough for a run of bad records.
            state.skipped.pop_if(|last| *last + 1 == record.offset);
            state.skipped.push(record.offset);
        }
    }

    /// Takes the last record of a transaction, which the worker has withheld.
    pub(crate) fn pass_end<T: Default>(
        &mut self,
        partition: &TopicPartition,
        hw: &Hw,
    ) -> Option<Entry<T>> {
        if !self.partitions.get_mut(partition)?.pass_end(hw) {
            return None;
        }
        self.open_transactions -= 1;
        self.boundary(partition)
    }

    /// Counts an offset flush against the wait for the second half of a key change.
    /// The second flush ends the wait.
    pub(crate) fn release_delete<T: Default>(&mut self) -> Option<Entry<T>> {
        let held = self.held.take_if(|held| std::mem::replace(&mut held.has_seen_flush, true))?;
        self.boundary(&held.partition)
    }

    /// Moves the checkpoints past transaction markers and other consumers' baselines. Otherwise
    /// their deletion by retention would look like lost records.
    pub(crate) fn pass_offsets<T: Default>(&mut self, accepted: &SinkOffsets) -> Vec<Entry<T>> {
        if !self.may_commit() {
            return Vec::new();
        }

        let mut entries = Vec::new();
        for (partition, state) in &mut self.partitions {
            if let Some(offset) = accepted.get(partition)
                && state.next_offset.is_some_and(|next| *offset > next)
                && state.skipped.is_empty()
            {
                state.next_offset = Some(*offset);
                entries.push(Entry::boundary(partition.clone(), *offset));
            }
        }
        entries
    }

    const fn may_commit(&self) -> bool {
        self.open_transactions == 0 && self.held.is_none()
    }

    fn boundary<T: Default>(&self, partition: &TopicPartition) -> Option<Entry<T>> {
        let next = self.partitions.get(partition)?.next_offset?;
        self.may_commit().then(|| Entry::boundary(partition.clone(), next))
    }
}

/// Returns true for a tombstone that repeats the delete before it.
#[inline]
fn is_delete_tombstone(state: &PartitionState, record: &LogRecord) -> bool {
    record.value.is_none()
        && state.deleted_key.is_some()
        && state.deleted_key == record.key
        // A snapshot's tombstone can be for another table of the topic.
        && !record.headers.iter().any(|(name, _)| name == TABLE_HEADER)
}

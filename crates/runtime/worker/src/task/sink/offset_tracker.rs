//! Tracks which records a sink has accepted and made durable, and so which offsets can be
//! committed. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{SinkOffsets, TopicPartition};

/// A task's progress in one partition.
#[derive(Debug)]
struct PartitionProgress {
    /// The first offset that the sink has not processed. Every lower offset was either accepted by
    /// the sink or needs no delivery, such as a transaction marker.
    accepted: i64,
    /// The offset after the last record that the sink accepted. Offsets from here up to `accepted`
    /// need no delivery, such as transaction markers.
    records_end: i64,
    /// The offset below which the sink has reported its records as durable.
    durable: i64,
    /// Offsets of skipped records whose dead letters are not acknowledged yet.
    pending_letters: BTreeSet<i64>,
    /// The offset last committed to the group.
    committed: Option<i64>,
}

impl PartitionProgress {
    fn at(offset: i64) -> Self {
        let pending_letters = BTreeSet::new();
        Self {
            accepted: offset,
            records_end: offset,
            durable: offset,
            pending_letters,
            committed: None,
        }
    }

    /// Returns the offset that is safe to commit for this partition.
    ///
    /// The offset is after the sink's durable records and any directly following offsets that need
    /// no delivery. It never passes a skipped record whose dead letter is still unacknowledged.
    fn safe(&self) -> i64 {
        let durable = if self.durable >= self.records_end { self.accepted } else { self.durable };
        self.pending_letters.first().map_or(durable, |oldest| durable.min(*oldest))
    }
}

/// Decides which offset is safe to commit in each partition of a sink task.
#[derive(Debug, Default)]
pub(crate) struct SinkOffsetTracker {
    progress_by_partition: BTreeMap<TopicPartition, PartitionProgress>,
}

impl SinkOffsetTracker {
    /// Starts tracking these partitions at these offsets.
    pub(crate) fn open(&mut self, offsets: &SinkOffsets) {
        let progress =
            |(at, offset): (&TopicPartition, &i64)| (at.clone(), PartitionProgress::at(*offset));
        self.progress_by_partition.extend(offsets.iter().map(progress));
    }

    /// Stops tracking these partitions.
    pub(crate) fn close(&mut self, partitions: &[TopicPartition]) {
        self.progress_by_partition.retain(|partition, _| !partitions.contains(partition));
    }

    /// Moves a partition's read position to `offset`, and forgets the progress from that offset on.
    ///
    /// Records below `offset` still cannot be committed until they are durable or their dead
    /// letters are acknowledged.
    pub(crate) fn rewind(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(progress) = self.progress_by_partition.get_mut(partition) {
            progress.accepted = offset;
            progress.records_end = progress.records_end.min(offset);
            progress.durable = progress.durable.min(offset);
            progress.pending_letters.split_off(&offset);
        }
    }

    /// Notes that the sink accepted the record at `offset`.
    pub(crate) fn accept(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(progress) = self.progress_by_partition.get_mut(partition) {
            progress.records_end = progress.records_end.max(offset + 1);
            progress.accepted = progress.accepted.max(offset + 1);
        }
    }

    /// Marks the remaining offsets below `offset` as needing no delivery to the sink, for example
    /// because they are transaction markers.
    pub(crate) fn pass(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(progress) = self.progress_by_partition.get_mut(partition) {
            progress.accepted = progress.accepted.max(offset);
        }
    }

    /// Notes that a dead letter was sent for the record at `offset`.
    pub(crate) fn dead_letter_sent(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(progress) = self.progress_by_partition.get_mut(partition) {
            progress.pending_letters.insert(offset);
        }
    }

    /// Notes that the dead letter for the record at `offset` was acknowledged.
    pub(crate) fn dead_letter_acknowledged(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(progress) = self.progress_by_partition.get_mut(partition) {
            progress.pending_letters.remove(&offset);
        }
    }

    /// Returns the offsets that could be committed if everything that the sink accepted were
    /// durable.
    pub(crate) fn accepted(&self) -> SinkOffsets {
        self.progress_by_partition
            .iter()
            .map(|(at, progress)| (at.clone(), progress.accepted))
            .collect()
    }

    /// Returns the offsets up to which the sink has reported its records as durable.
    pub(crate) fn durable(&self) -> SinkOffsets {
        self.progress_by_partition
            .iter()
            .map(|(at, progress)| (at.clone(), progress.durable))
            .collect()
    }

    /// Records the offsets that the sink reports as durable. Ignores and returns any offset that
    /// belongs to a closed partition or is beyond the records that the sink accepted.
    pub(crate) fn settle(&mut self, durable: SinkOffsets) -> SinkOffsets {
        let mut refused = SinkOffsets::new();
        for (partition, offset) in durable {
            match self.progress_by_partition.get_mut(&partition) {
                Some(progress) if offset <= progress.accepted => {
                    progress.durable = progress.durable.max(offset);
                }
                _ => drop(refused.insert(partition, offset)),
            }
        }
        refused
    }

    /// Returns the offsets that are safe to commit and have changed since the last commit.
    pub(crate) fn due(&self) -> SinkOffsets {
        let due = self.progress_by_partition.iter().filter_map(|(partition, progress)| {
            let safe = progress.safe();
            (progress.committed != Some(safe)).then(|| (partition.clone(), safe))
        });
        due.collect()
    }

    /// Notes that these offsets were committed.
    pub(crate) fn committed(&mut self, offsets: &SinkOffsets) {
        for (partition, offset) in offsets {
            if let Some(progress) = self.progress_by_partition.get_mut(partition) {
                progress.committed = Some(*offset);
            }
        }
    }

    /// Returns true if no partition is open.
    pub(crate) fn is_empty(&self) -> bool {
        self.progress_by_partition.is_empty()
    }

    /// Returns true if every accepted offset is committed.
    pub(crate) fn is_settled(&self) -> bool {
        self.progress_by_partition
            .values()
            .all(|progress| progress.committed == Some(progress.accepted))
    }
}

#[cfg(test)]
mod tests;

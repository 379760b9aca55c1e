//! A group's committed offsets, and the offsets that open transactions will commit.
//!
//! The `commits` module handles commit and fetch requests. The `expiry` module decides which
//! offsets have expired.

pub(crate) mod commits;
pub(crate) mod expiry;

use std::collections::BTreeMap;

use highwater_protocol::stored::OffsetCommitValue;

/// Approximate memory use of an offset in bytes, excluding its strings.
const ENTRY_BYTES: usize = 128;

/// A committed offset and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    /// The leader epoch of the last record read, or -1.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: String,
    /// Commit time in milliseconds since the Unix epoch.
    pub(crate) commit_ms: i64,
    /// The offset's expiry time in milliseconds since the Unix epoch, if the client set a retention
    /// time. Only OffsetCommit versions up to 4 can set one.
    pub(crate) expire_ms: Option<i64>,
    /// The offset of this commit's record in `__consumer_offsets`. Of two commits for one
    /// partition, the one with the higher record offset wins, whichever transaction ends first.
    pub(crate) record_offset: i64,
}

/// Offsets by topic and partition.
type ByPartition = BTreeMap<String, BTreeMap<i32, CommittedOffset>>;

/// A group's committed offsets, and the pending offsets that take effect if their transactions
/// commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    committed: ByPartition,
    /// Offsets of open transactions, by producer id.
    pending: BTreeMap<i64, ByPartition>,
    count: usize,
    bytes: usize,
}

impl CommittedOffset {
    pub(crate) fn from_stored(stored: OffsetCommitValue, record_offset: i64) -> Self {
        Self {
            offset: stored.offset,
            leader_epoch: stored.leader_epoch,
            metadata: stored.metadata,
            commit_ms: stored.commit_timestamp,
            expire_ms: (stored.expire_timestamp >= 0).then_some(stored.expire_timestamp),
            record_offset,
        }
    }

    pub(crate) fn to_stored(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            commit_timestamp: self.commit_ms,
            expire_timestamp: self.expire_ms.unwrap_or(-1),
        }
    }
}

impl Offsets {
    /// Returns the number of committed offsets, excluding the offsets of open transactions.
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0 && self.pending.is_empty()
    }

    /// Returns the approximate memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.committed.get(topic)?.get(&partition)
    }

    /// Iterates over the committed offsets by topic.
    pub(crate) fn topics(
        &self,
    ) -> impl Iterator<Item = (&String, &BTreeMap<i32, CommittedOffset>)> {
        self.committed.iter()
    }

    /// Returns true if an open transaction has an offset for this partition.
    pub(crate) fn has_pending(&self, topic: &str, partition: i32) -> bool {
        let has_partition = |topics: &ByPartition| {
            topics.get(topic).is_some_and(|partitions| partitions.contains_key(&partition))
        };
        self.pending.values().any(has_partition)
    }

    /// Returns true if the topic has a committed or pending offset.
    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        self.pending.values().chain([&self.committed]).any(|topics| topics.contains_key(topic))
    }

    pub(crate) fn has_open_transactions(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the topic and partition of every committed or pending offset.
    pub(crate) fn keys(&self) -> Vec<(String, i32)> {
        let all = self.pending.values().chain([&self.committed]);
        let keys = all.flatten().flat_map(|(topic, partitions)| {
            partitions.keys().map(|partition| (topic.clone(), *partition))
        });
        let mut keys: Vec<_> = keys.collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Stores a partition's committed offset in memory, replacing the previous one.
    pub(crate) fn put(&mut self, topic: &str, partition: i32, committed: CommittedOffset) {
        self.bytes += size(topic, &committed);
        let before =
            self.committed.entry(topic.to_owned()).or_default().insert(partition, committed);
        match before {
            Some(before) => self.bytes -= size(topic, &before),
            None => self.count += 1,
        }
    }

    /// Stores a pending offset, which takes effect when the producer's transaction commits.
    pub(crate) fn put_pending(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        committed: CommittedOffset,
    ) {
        self.bytes += size(topic, &committed);
        let topics = self.pending.entry(producer_id).or_default();
        if let Some(before) =
            topics.entry(topic.to_owned()).or_default().insert(partition, committed)
        {
            self.bytes -= size(topic, &before);
        }
    }

    /// Removes a partition's committed and pending offsets.
    pub(crate) fn remove(&mut self, topic: &str, partition: i32) {
        if let Some(removed) = remove(&mut self.committed, topic, partition) {
            self.count -= 1;
            self.bytes -= size(topic, &removed);
        }
        for topics in self.pending.values_mut() {
            if let Some(removed) = remove(topics, topic, partition) {
                self.bytes -= size(topic, &removed);
            }
        }
    }

    /// Applies or discards a producer's pending offsets when its transaction ends.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        for (topic, partitions) in self.pending.remove(&producer_id).unwrap_or_default() {
            for (partition, offset) in partitions {
                self.bytes -= size(&topic, &offset);
                // A commit that is later in the log wins, even if it took effect first.
                let newest = self.get(&topic, partition).map_or(-1, |other| other.record_offset);
                if committed && offset.record_offset > newest {
                    self.put(&topic, partition, offset);
                }
            }
        }
    }
}

fn remove(topics: &mut ByPartition, topic: &str, partition: i32) -> Option<CommittedOffset> {
    let partitions = topics.get_mut(topic)?;
    let removed = partitions.remove(&partition);
    if partitions.is_empty() {
        topics.remove(topic);
    }
    removed
}

fn size(topic: &str, offset: &CommittedOffset) -> usize {
    ENTRY_BYTES + topic.len() + offset.metadata.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(offset: i64, record_offset: i64) -> CommittedOffset {
        let metadata = "m".repeat(usize::try_from(offset).unwrap_or(0));
        CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata,
            commit_ms: 0,
            expire_ms: None,
            record_offset,
        }
    }

    fn committed(offsets: &Offsets) -> Option<i64> {
        offsets.get("t", 0).map(|offset| offset.offset)
    }

    #[test]
    fn transactional_offset_takes_effect_on_commit() {
        let mut offsets = Offsets::default();
        offsets.put("t", 0, offset(1, 10));
        offsets.put_pending(7, "t", 0, offset(2, 11));
        assert_eq!((committed(&offsets), offsets.has_pending("t", 0)), (Some(1), true));
        offsets.end_transaction(8, true);
        assert_eq!(committed(&offsets), Some(1), "the transaction of another producer");
        offsets.end_transaction(7, true);
        assert_eq!((committed(&offsets), offsets.has_pending("t", 0)), (Some(2), false));
        offsets.put_pending(7, "t", 0, offset(3, 12));
        offsets.end_transaction(7, false);
        assert_eq!((committed(&offsets), offsets.is_empty()), (Some(2), false));
    }

    #[test]
    fn later_plain_commit_wins_over_an_earlier_transactional_one() {
        let mut offsets = Offsets::default();
        offsets.put_pending(7, "t", 0, offset(1, 10));
        offsets.put("t", 0, offset(2, 11));
        offsets.end_transaction(7, true);
        assert_eq!(committed(&offsets), Some(2));
    }

    #[test]
    fn removed_offsets_release_their_memory() {
        let mut offsets = Offsets::default();
        offsets.put("t", 0, offset(5, 1));
        offsets.put("t", 0, offset(9, 2));
        offsets.put_pending(7, "t", 0, offset(3, 3));
        offsets.put_pending(7, "t", 0, offset(4, 4));
        offsets.put_pending(8, "u", 1, offset(4, 5));
        assert_eq!(offsets.keys(), [("t".to_owned(), 0), ("u".to_owned(), 1)]);
        offsets.remove("t", 0);
        offsets.end_transaction(7, true);
        offsets.end_transaction(8, false);
        assert_eq!(offsets, Offsets::default());
    }
}

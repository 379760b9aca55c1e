//! The random request generator's model of the broker state, built from Apache Kafka's responses.
//!
//! The generator uses the model to make most requests valid. The model is not used to check
//! responses.

use std::collections::{BTreeMap, HashMap};

use crate::apache::groups::Members;
use crate::apache::names::Producer;
use crate::apache::random::Random;
use crate::apache::transactions::Transactions;

/// The topic whose segments roll. Some of its records are so large that two exceed a segment.
pub(crate) const ROLLING: &str = "d-rolling";

/// The topic that recompresses produced batches. The stored size differs between the brokers.
pub(crate) const RECOMPRESSED: &str = "d-recompressed";

/// The topics that the generator creates and deletes, each with its usual settings.
const TOPICS: [(&str, &[(&str, &str)]); 13] = [
    ("d-plain", &[]),
    ("d-compact", &[("cleanup.policy", "compact")]),
    ("d-both", &[("cleanup.policy", "compact,delete")]),
    ("d-stamped", &[("message.timestamp.type", "LogAppendTime")]),
    ("d-small", &[("max.message.bytes", "300")]),
    (ROLLING, &[("segment.bytes", "1048576")]),
    (RECOMPRESSED, &[("compression.type", "gzip")]),
    ("d-fine-index", &[("index.interval.bytes", "0")]),
    ("d-0", &[]),
    ("d-1", &[]),
    ("d-2", &[]),
    ("d.dot", &[]),
    ("d_dot", &[]),
];

/// Names of nonexistent topics, both valid and invalid.
const STRANGE: [&str; 7] = ["d-missing", "", ".", "..", "a b", "ä", "d/0"];

pub(crate) struct World {
    pub(crate) random: Random,
    /// The existing topics, with the last known log end offset of each partition.
    pub(crate) topics: BTreeMap<String, Vec<i64>>,
    /// The last batch that each producer sent to each partition. Entries are removed when the topic
    /// is deleted.
    pub(crate) sent: HashMap<(Producer, String, i32), Sent>,
    pub(crate) members: Members,
    pub(crate) transactions: Transactions,
}

/// Returns true for topics whose settings must not change. Otherwise a closed segment could be
/// compacted, or the size limit could reject different batches on each broker.
pub(crate) fn keeps_settings(topic: &str) -> bool {
    matches!(topic, ROLLING | RECOMPRESSED)
}

/// The last batch of a producer in a partition.
#[derive(Clone, Copy)]
pub(crate) struct Sent {
    pub(crate) epoch: i16,
    pub(crate) sequence: i32,
    pub(crate) count: usize,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            topics: BTreeMap::new(),
            sent: HashMap::new(),
            members: Members::default(),
            transactions: Transactions::default(),
        }
    }

    /// Returns a topic name, usually of an existing topic.
    pub(crate) fn name(&mut self) -> String {
        match self.random.below(20) {
            0 => self.random.one_of(&STRANGE).to_owned(),
            1 | 2 => self.any_name(),
            _ => self.standing().unwrap_or_else(|| self.any_name()),
        }
    }

    /// Returns a topic name whose settings may be altered.
    pub(crate) fn alterable(&mut self) -> String {
        let name = self.name();
        if keeps_settings(&name) { self.strange() } else { name }
    }

    pub(crate) fn standing(&mut self) -> Option<String> {
        let count = self.topics.len();
        (count > 0)
            .then(|| self.random.below(count))
            .and_then(|nth| self.topics.keys().nth(nth).cloned())
    }

    pub(crate) fn any_name(&mut self) -> String {
        self.random.one_of(&TOPICS).0.to_owned()
    }

    pub(crate) fn strange(&mut self) -> String {
        self.random.one_of(&STRANGE).to_owned()
    }

    /// Returns the settings that a topic is usually created with.
    pub(crate) fn usual_settings(name: &str) -> &'static [(&'static str, &'static str)] {
        TOPICS.iter().find(|(known, _)| *known == name).map_or(&[], |(_, settings)| settings)
    }

    /// Returns a topic name and partition index, usually of an existing partition.
    pub(crate) fn partition(&mut self) -> (String, i32) {
        let name = self.name();
        let partition = self.index(&name);
        (name, partition)
    }

    pub(crate) fn index(&mut self, name: &str) -> i32 {
        let count = self.topics.get(name).map_or(2, Vec::len);
        if self.random.percent(3) {
            return self.random.one_of(&[-1, 99]);
        }
        i32::try_from(self.random.below(count)).unwrap()
    }

    /// Returns up to `most` distinct partitions.
    pub(crate) fn partitions(&mut self, most: usize) -> Vec<(String, i32)> {
        let wanted = 1 + self.random.below(most);
        let mut all: Vec<_> = (0..wanted).map(|_| self.partition()).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Returns an offset that is usually within the partition, and sometimes out of range.
    pub(crate) fn offset(&mut self, name: &str, partition: i32) -> i64 {
        let ends = self.topics.get(name);
        let end = ends.and_then(|ends| ends.get(usize::try_from(partition).ok()?)).copied();
        let end = end.unwrap_or(0);
        match self.random.below(12) {
            0 => -1,
            1 => self.random.one_of(&[-2, i64::MIN, i64::MAX, end + 1, end + 7]),
            2 => end,
            3 => 0,
            _ => self.random.between(0, end.max(1)),
        }
    }

    /// Returns a leader epoch for a request, which may be unset, current or wrong.
    pub(crate) fn leader_epoch(&mut self) -> i32 {
        self.random.one_of(&[-1, -1, -1, -1, 0, 0, 0, 1, 7, -2])
    }

    pub(crate) fn made(&mut self, name: &str, partitions: i32) {
        self.topics.insert(name.to_owned(), vec![0; usize::try_from(partitions).unwrap()]);
    }

    pub(crate) fn gone(&mut self, name: &str) {
        self.topics.remove(name);
        self.sent.retain(|(_, topic, _), _| topic != name);
        self.forget_in_txns(name);
    }

    pub(crate) fn appended(&mut self, name: &str, partition: i32, next: i64) {
        let ends = self.topics.get_mut(name).zip(usize::try_from(partition).ok());
        if let Some(end) = ends.and_then(|(ends, index)| ends.get_mut(index)) {
            *end = (*end).max(next);
        }
    }
}

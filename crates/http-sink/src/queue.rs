//! Decides which messages may be sent, and how far offsets may advance. It does no I/O.
//!
//! A message may be sent once every earlier message that it conflicts with is complete, or precedes
//! it in the same batch. Two messages of a partition conflict if they have the same order key, or if
//! one has none.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use highwater_connector::{SinkOffsets, TopicPartition};

use crate::message::Message;

/// The queue takes no more messages once it holds this many bytes.
const MAX_BYTES: usize = 32 << 20;
/// The lower and upper bounds of the queue's capacity, in messages. Within them, the queue holds
/// two batches for each concurrent request.
const CAPACITY: (usize, usize) = (1000, 20_000);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) requests: usize,
    pub(crate) batch_records: usize,
    pub(crate) batch_bytes: usize,
}

/// Consecutive or independent messages of one partition, in order. It is never empty.
pub(crate) type Batch = Vec<Arc<Message>>;

struct Entry {
    message: Arc<Message>,
    is_taken: bool,
}

struct Partition {
    name: TopicPartition,
    /// The incomplete messages, in order.
    entries: VecDeque<Entry>,
    /// The highest offset that was taken.
    highest_taken: i64,
    is_draining: bool,
}

pub(crate) struct Queue {
    limits: Limits,
    /// The queued partitions, least recently served first.
    partitions: VecDeque<Partition>,
    len: usize,
    bytes: usize,
}

impl Queue {
    pub(crate) const fn new(limits: Limits) -> Self {
        Self { limits, partitions: VecDeque::new(), len: 0, bytes: 0 }
    }

    /// Returns the number of incomplete messages.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_full(&self) -> bool {
        let capacity = 2 * self.limits.requests * self.limits.batch_records;
        self.len >= capacity.clamp(CAPACITY.0, CAPACITY.1) || self.bytes >= MAX_BYTES
    }

    pub(crate) fn push(&mut self, message: Message) {
        (self.len, self.bytes) = (self.len + 1, self.bytes + message.size());
        let name = message.record.from.clone();
        let entry = Entry { message: Arc::new(message), is_taken: false };
        match self.partitions.iter_mut().find(|partition| partition.name == name) {
            Some(partition) => partition.entries.push_back(entry),
            None => self.partitions.push_back(Partition {
                name,
                entries: [entry].into(),
                highest_taken: -1,
                is_draining: false,
            }),
        }
    }

    /// Takes the next batch that may be sent.
    pub(crate) fn take(&mut self) -> Option<Batch> {
        let limits = self.limits;
        (0..self.partitions.len()).find_map(|_| {
            self.partitions.rotate_left(1);
            Some(self.partitions.back_mut()?.take(limits)).filter(|batch| !batch.is_empty())
        })
    }

    /// Removes messages that were delivered or skipped. They are a part of one batch.
    pub(crate) fn complete(&mut self, messages: &[Arc<Message>]) {
        let Some(name) = messages.first().map(|first| &first.record.from) else { return };
        let Some(partition) = self.partitions.iter_mut().find(|it| it.name == *name) else {
            return;
        };
        let mut messages = messages.iter().peekable();
        partition.entries.retain(|entry| {
            let done = messages.next_if(|message| Arc::ptr_eq(message, &entry.message));
            if let Some(message) = done {
                (self.len, self.bytes) = (self.len - 1, self.bytes - message.size());
            }
            done.is_none()
        });
    }

    /// Returns the offsets that are safe to commit: each `accepted` offset, lowered to the
    /// partition's first incomplete message.
    pub(crate) fn durable(&self, accepted: &SinkOffsets) -> SinkOffsets {
        let mut durable = accepted.clone();
        for Partition { name, entries, .. } in &self.partitions {
            if let Some(offset) = durable.get_mut(name) {
                *offset = entries.iter().map(|it| it.message.record.offset).fold(*offset, i64::min);
            }
        }
        durable
    }

    /// Starts draining these partitions: a message is sent only if a later one has already been
    /// sent. The durable offset then covers everything that was sent, and the partition's next
    /// owner repeats nothing.
    pub(crate) fn drain(&mut self, names: &[TopicPartition]) {
        self.partitions.iter_mut().for_each(|it| it.is_draining |= names.contains(&it.name));
    }

    pub(crate) fn close(&mut self, names: &[TopicPartition]) {
        self.partitions.retain(|partition| !names.contains(&partition.name));
        let entries = self.partitions.iter().flat_map(|partition| &partition.entries);
        (self.len, self.bytes) =
            (entries.clone().count(), entries.map(|it| it.message.size()).sum());
    }
}

impl Partition {
    fn take(&mut self, limits: Limits) -> Batch {
        // Each message adds a comma or the closing bracket to the opening bracket.
        let (mut batch, mut bytes, mut busy_keys) = (Batch::new(), 1, HashSet::new());
        for Entry { message, is_taken } in &mut self.entries {
            let is_free = match message.order_key {
                Some(key) => !*is_taken && !busy_keys.contains(&key),
                None => !*is_taken && busy_keys.is_empty(),
            };
            if !is_free {
                let Some(key) = message.order_key else { break };
                busy_keys.insert(key);
                continue;
            }
            bytes += message.json.len() + 1;
            let fits = batch.len() < limits.batch_records && bytes <= limits.batch_bytes;
            let is_held = self.is_draining && message.record.offset > self.highest_taken;
            if is_held || !fits && !batch.is_empty() {
                break;
            }
            *is_taken = true;
            self.highest_taken = self.highest_taken.max(message.record.offset);
            batch.push(Arc::clone(message));
        }
        batch
    }
}

#[cfg(test)]
mod tests;

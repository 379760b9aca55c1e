//! Decides which messages may be sent, and which offsets may be committed. This module does no I/O.
//!
//! Two messages of a partition must stay in order if they have the same `order_key`, or if either
//! has none. The later message may be sent only after the earlier one is delivered or skipped, or
//! after the earlier one in the same batch.
//!
//! A batch that is not full waits for more messages, until its oldest one is due.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use highwater_connector::{SinkOffsets, TopicPartition};
use tokio::time::Instant;

use crate::message::Message;
use crate::transport::Limits;

/// The queue takes no more messages once it holds this many bytes.
const MAX_BYTES: usize = 32 << 20;
/// The minimum and maximum capacity of the queue, in messages. The capacity is two full batches per
/// concurrent request, clamped to this range.
const CAPACITY: (usize, usize) = (1000, 20_000);

/// A non-empty list of messages from one partition and for one address that are sent together, in offset order.
pub(super) type Batch = Vec<Arc<Message>>;

struct QueuedMessage {
    message: Arc<Message>,
    /// Whether the message is part of a batch that is being delivered.
    is_taken: bool,
    /// The largest batch in which the message may be sent.
    max_batch: usize,
    /// The time from which the message no longer waits for its batch to fill.
    due: Instant,
}

struct PartitionQueue {
    name: TopicPartition,
    /// The messages that are not yet delivered or skipped, in offset order.
    entries: VecDeque<QueuedMessage>,
    /// The highest offset in this partition that has been taken for sending.
    highest_taken: i64,
    is_draining: bool,
}

pub(crate) struct Queue {
    limits: Limits,
    /// The queues of the individual partitions. The partition whose turn it is to send comes first.
    partitions: VecDeque<PartitionQueue>,
    len: usize,
    bytes: usize,
}

impl Queue {
    pub(super) const fn new(limits: Limits) -> Self {
        Self { limits, partitions: VecDeque::new(), len: 0, bytes: 0 }
    }

    /// Returns the number of messages that are not yet delivered or skipped.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_full(&self) -> bool {
        let capacity = 2 * self.limits.requests * self.limits.batch_records;
        self.len >= capacity.clamp(CAPACITY.0, CAPACITY.1) || self.bytes >= MAX_BYTES
    }

    pub(crate) fn push(&mut self, mut message: Message) {
        // A limit of one request guarantees the partition's order, also while a retry waits, so the key is removed.
        message.order_key = message.order_key.filter(|_| self.limits.requests > 1);
        (self.len, self.bytes) = (self.len + 1, self.bytes + message.size());
        let name = message.record.from.clone();
        let entry = QueuedMessage {
            message: Arc::new(message),
            is_taken: false,
            max_batch: self.limits.batch_records,
            due: Instant::now() + self.limits.batch_wait,
        };
        match self.partitions.iter_mut().find(|partition| partition.name == name) {
            Some(partition) => partition.entries.push_back(entry),
            None => self.partitions.push_back(PartitionQueue {
                name,
                entries: [entry].into(),
                highest_taken: -1,
                is_draining: false,
            }),
        }
    }

    /// Takes the next batch that may be sent.
    pub(super) fn take(&mut self, now: Instant) -> Option<Batch> {
        let limits = self.limits;
        // A full queue accepts no message that could fill a batch.
        let may_wait = !self.is_full();
        // Try the partitions in turn, and move each one that was tried to the back.
        (0..self.partitions.len()).find_map(|_| {
            self.partitions.rotate_left(1);
            let partition = self.partitions.back_mut()?;
            if may_wait && partition.waits_until(limits, now).is_some() {
                return None;
            }
            Some(partition.take(limits)).filter(|batch| !batch.is_empty())
        })
    }

    /// Returns the earliest time at which a batch stops waiting for more messages.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        self.partitions.iter().filter_map(|partition| partition.waits_until(self.limits, now)).min()
    }

    /// Removes delivered or skipped messages from the queue. All `messages` must come from the same
    /// batch.
    pub(super) fn complete(&mut self, messages: &[Arc<Message>]) {
        let Some(name) = messages.first().map(|first| &first.record.from) else { return };
        let Some(partition) = self.partitions.iter_mut().find(|it| it.name == *name) else {
            return;
        };
        // Both lists are in offset order, so one pass finds all messages.
        let mut messages = messages.iter().peekable();
        partition.entries.retain(|entry| {
            let done = messages.next_if(|message| Arc::ptr_eq(message, &entry.message));
            if let Some(message) = done {
                (self.len, self.bytes) = (self.len - 1, self.bytes - message.size());
            }
            done.is_none()
        });
    }

    /// Returns a failed batch to the queue, to be sent in batches of half its size.
    pub(super) fn split(&mut self, batch: &[Arc<Message>]) {
        let mut messages = batch.iter().peekable();
        for entry in self.partitions.iter_mut().flat_map(|partition| &mut partition.entries) {
            if messages.next_if(|message| Arc::ptr_eq(message, &entry.message)).is_some() {
                (entry.is_taken, entry.max_batch) = (false, batch.len().div_ceil(2));
            }
        }
    }

    /// Returns the offsets that are safe to commit. For each partition, this is the offset of its
    /// first undelivered message, or its offset in `accepted` if that is lower.
    pub(crate) fn durable(&self, accepted: &SinkOffsets) -> SinkOffsets {
        let mut durable = accepted.clone();
        for PartitionQueue { name, entries, .. } in &self.partitions {
            if let Some(offset) = durable.get_mut(name) {
                *offset = entries.iter().map(|it| it.message.record.offset).fold(*offset, i64::min);
            }
        }
        durable
    }

    /// Prepares to hand partitions over to another task. From now on, a message of these partitions
    /// is sent only if a message with a higher offset was already sent.
    ///
    /// The committed offset can then advance past every sent message, so the partition's next owner
    /// sends no duplicates.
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

impl PartitionQueue {
    /// Returns the end of the wait for more messages, or `None` if there is no reason to wait.
    fn waits_until(&self, limits: Limits, now: Instant) -> Option<Instant> {
        if limits.batch_wait.is_zero() || self.is_draining {
            return None;
        }

        let mut unsent = self.entries.iter().filter(|entry| !entry.is_taken).peekable();
        let oldest = *unsent.peek()?;
        let mut bytes = 1;
        for (count, entry) in (1_usize..).zip(unsent) {
            bytes += entry.message.json.len() + 1;
            if count >= oldest.max_batch || bytes >= limits.batch_bytes {
                return None;
            }
        }
        (oldest.due > now).then_some(oldest.due)
    }

    /// Takes the messages that need not wait for an earlier one, up to the limits of a batch.
    fn take(&mut self, limits: Limits) -> Batch {
        let mut batch = Batch::new();
        // The opening bracket. Each message then adds a comma or the closing bracket.
        let mut bytes = 1;
        // The keys of earlier messages that are in flight or waiting.
        let mut busy_keys = HashSet::new();
        let mut max_records = usize::MAX;
        for QueuedMessage { message, is_taken, max_batch, .. } in &mut self.entries {
            let is_free = match message.order_key {
                Some(key) => !*is_taken && !busy_keys.contains(&key),
                None => !*is_taken && busy_keys.is_empty(),
            };
            // A message for another address belongs to a later batch.
            let is_elsewhere =
                batch.first().is_some_and(|first| first.route.address != message.route.address);
            if !is_free || is_elsewhere {
                // Nothing may overtake a message without a key.
                let Some(key) = message.order_key else { break };
                busy_keys.insert(key);
                continue;
            }

            bytes += message.json.len() + 1;
            max_records = max_records.min(*max_batch);
            let fits = batch.len() < max_records && bytes <= limits.batch_bytes;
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

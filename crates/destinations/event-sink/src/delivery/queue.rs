//! Decides which messages may be sent, and which offsets may be committed. This module does no I/O.
//!
//! Two messages of a partition must stay in order if they have the same `order_key`, or if either
//! has none. The later message may be sent only after the earlier one is delivered or skipped, or
//! after the earlier one in the same batch.
//!
//! A batch that is not full waits for more messages, until its oldest one is due.
//!
//! The messages of a table that the receiver refuses move into a *lane*, which keeps its own order. They
//! neither fill the queue nor hold the offset back, because the table has a position of its own.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use highwater_connector::{SinkOffsets, TopicPartition};
use tokio::time::Instant;

use crate::encode::decode;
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
    /// The message's order key, or `None` if the queue needs a stricter order.
    order_key: Option<u64>,
    /// Whether the message is part of a batch that is being delivered.
    is_taken: bool,
    /// The largest batch in which the message may be sent.
    max_batch: usize,
    /// The time from which the message no longer waits for its batch to fill.
    due: Instant,
}

/// The name and the version of a message's table.
type TableVersion = Option<(Option<String>, Option<u32>)>;

struct Lane {
    /// The stopped table.
    table: String,
    /// Whether further messages of the table may enter, so that only the refused key waits.
    is_open: bool,
    /// The version of the first message. The order keys of another one are not comparable with its own.
    version: TableVersion,
    /// Whether the messages are sent one after another.
    is_serial: bool,
    bytes: usize,
}

/// The messages of one partition, or of one of its lanes.
struct PartitionQueue {
    name: TopicPartition,
    lane: Option<Lane>,
    /// Whether the next message must wait for all earlier ones, in place of one that is in a lane.
    needs_barrier: bool,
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
    /// The number and the size of the messages outside lanes.
    len: usize,
    bytes: usize,
}

impl Queue {
    pub(super) const fn new(limits: Limits) -> Self {
        Self { limits, partitions: VecDeque::new(), len: 0, bytes: 0 }
    }

    /// Returns the number of messages outside lanes that are not yet delivered or skipped.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_full(&self) -> bool {
        let capacity = 2 * self.limits.requests * self.limits.batch_records;
        self.len >= capacity.clamp(CAPACITY.0, CAPACITY.1) || self.bytes >= MAX_BYTES
    }

    pub(crate) fn push(&mut self, message: Message) {
        (self.len, self.bytes) = (self.len + 1, self.bytes + message.size());
        let mut entry = self.entry(message);
        let partition = self.part(&entry.message.record.from, None);
        if std::mem::take(&mut partition.needs_barrier) {
            entry.order_key = None;
        }
        partition.entries.push_back(entry);
    }

    pub(super) fn push_to_lane(&mut self, message: Message, table: &str) {
        let entry = self.entry(message);
        let name = entry.message.record.from.clone();
        self.part(&name, None).needs_barrier |= entry.order_key.is_none();
        self.part(&name, Some(table)).add_to_lane(entry);
    }

    fn entry(&self, message: Message) -> QueuedMessage {
        QueuedMessage {
            // A limit of one request guarantees the partition's order, also while a retry waits.
            order_key: message.order_key.filter(|_| self.limits.requests > 1),
            message: Arc::new(message),
            is_taken: false,
            max_batch: self.limits.batch_records,
            due: Instant::now() + self.limits.batch_wait,
        }
    }

    fn find(&self, name: &TopicPartition, lane: Option<&str>) -> Option<usize> {
        self.partitions.iter().position(|it| it.name == *name && it.lane_table() == lane)
    }

    /// Returns the queue of a partition or a lane, and creates it if necessary.
    fn part(&mut self, name: &TopicPartition, lane: Option<&str>) -> &mut PartitionQueue {
        let at = self.find(name, lane).unwrap_or_else(|| {
            self.partitions.push_back(PartitionQueue::new(name, lane));
            self.partitions.len() - 1
        });
        &mut self.partitions[at]
    }

    /// Returns a partition's messages outside lanes.
    pub(crate) fn messages_of(&self, name: &TopicPartition) -> Vec<Arc<Message>> {
        let entries = self.find(name, None).into_iter().flat_map(|at| &self.partitions[at].entries);
        entries.map(|entry| Arc::clone(&entry.message)).collect()
    }

    /// Moves those of `messages` that are still queued into the lane of `table`.
    pub(crate) fn park(&mut self, name: &TopicPartition, table: &str, messages: &[Arc<Message>]) {
        let messages: HashSet<_> = messages.iter().map(Arc::as_ptr).collect();
        let mut needs_barrier = false;
        for mut entry in std::mem::take(&mut self.part(name, None).entries) {
            if messages.contains(&Arc::as_ptr(&entry.message)) {
                // A message can lack its key because it follows DDL of another table.
                needs_barrier |= entry.order_key.is_none();
                (self.len, self.bytes) = (self.len - 1, self.bytes - entry.message.size());
                self.part(name, Some(table)).add_to_lane(entry);
            } else {
                let is_barrier = std::mem::take(&mut needs_barrier);
                entry.order_key = entry.order_key.filter(|_| !is_barrier);
                self.part(name, None).entries.push_back(entry);
            }
        }
        self.part(name, None).needs_barrier |= needs_barrier;
    }

    pub(crate) fn has_lane(&self, name: &TopicPartition, table: &str) -> bool {
        self.find(name, Some(table)).is_some()
    }

    pub(crate) fn has_open_lane(&self, name: &TopicPartition) -> bool {
        let partitions = self.partitions.iter().filter(|it| it.name == *name);
        partitions.filter_map(|it| it.lane.as_ref()).any(|lane| lane.is_open)
    }

    pub(super) fn lane_has_room(&self, name: &TopicPartition, table: &str) -> bool {
        let Some(at) = self.find(name, Some(table)) else { return false };
        let PartitionQueue { lane, entries, .. } = &self.partitions[at];
        entries.len() < CAPACITY.0
            && lane.as_ref().is_some_and(|lane| lane.is_open && lane.bytes < MAX_BYTES)
    }

    /// Lets no further message enter a lane.
    pub(crate) fn close_lane(&mut self, name: &TopicPartition, table: &str) {
        if let Some(at) = self.find(name, Some(table))
            && let Some(lane) = &mut self.partitions[at].lane
        {
            lane.is_open = false;
        }
    }

    pub(crate) fn close_lanes(&mut self, name: &TopicPartition) {
        let partitions = self.partitions.iter_mut().filter(|it| it.name == *name);
        partitions.filter_map(|it| it.lane.as_mut()).for_each(|lane| lane.is_open = false);
    }

    /// Closes a lane and sends its messages one after another, because the receiver may reject them all.
    pub(crate) fn restrict_lane(&mut self, name: &TopicPartition, table: &str) {
        if let Some(at) = self.find(name, Some(table))
            && let Some(lane) = &mut self.partitions[at].lane
        {
            (lane.is_open, lane.is_serial) = (false, true);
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
        for partition in self.partitions.iter_mut().filter(|it| it.name == *name) {
            let PartitionQueue { lane, entries, .. } = partition;
            // Both lists are in offset order, so one pass finds all messages.
            let mut own = in_lane(messages, lane.as_ref()).into_iter().peekable();
            entries.retain(|entry| {
                let done = own.next_if(|message| Arc::ptr_eq(message, &entry.message));
                match (done, lane.as_mut()) {
                    (None, _) => {}
                    (Some(message), Some(lane)) => lane.bytes -= message.size(),
                    (Some(message), None) => {
                        (self.len, self.bytes) = (self.len - 1, self.bytes - message.size());
                    }
                }
                done.is_none()
            });
        }
        self.partitions.retain(|it| it.lane.is_none() || !it.entries.is_empty());
    }

    /// Returns a failed batch to the queue, to be sent in batches of half its size.
    pub(super) fn split(&mut self, batch: &[Arc<Message>]) {
        for PartitionQueue { lane, entries, .. } in &mut self.partitions {
            let mut own = in_lane(batch, lane.as_ref()).into_iter().peekable();
            for entry in entries {
                if own.next_if(|message| Arc::ptr_eq(message, &entry.message)).is_some() {
                    (entry.is_taken, entry.max_batch) = (false, batch.len().div_ceil(2));
                }
            }
        }
    }

    /// Returns the offsets that are safe to commit. For each partition, this is the offset of its
    /// first undelivered message, or its offset in `accepted` if that is lower.
    pub(crate) fn durable(&self, accepted: &SinkOffsets) -> SinkOffsets {
        let mut durable = accepted.clone();
        for PartitionQueue { name, entries, .. } in self.outside_lanes() {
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
        let sizes = self.outside_lanes().flat_map(|it| &it.entries).map(|it| it.message.size());
        (self.len, self.bytes) = sizes.fold((0, 0), |(len, bytes), size| (len + 1, bytes + size));
    }

    fn outside_lanes(&self) -> impl Iterator<Item = &PartitionQueue> {
        self.partitions.iter().filter(|partition| partition.lane.is_none())
    }
}

/// Returns the messages of a batch that are in `lane`. Some can have moved since it was taken.
fn in_lane<'a>(batch: &'a [Arc<Message>], lane: Option<&Lane>) -> Vec<&'a Arc<Message>> {
    batch.iter().filter(|message| message.lane.get() == lane.map(|lane| &lane.table)).collect()
}

impl PartitionQueue {
    fn new(name: &TopicPartition, lane: Option<&str>) -> Self {
        let lane = lane.map(|table| Lane {
            table: table.to_owned(),
            is_open: true,
            version: None,
            is_serial: false,
            bytes: 0,
        });
        Self {
            name: name.clone(),
            lane,
            needs_barrier: false,
            entries: VecDeque::new(),
            highest_taken: -1,
            is_draining: false,
        }
    }

    fn lane_table(&self) -> Option<&str> {
        self.lane.as_ref().map(|lane| lane.table.as_str())
    }

    fn add_to_lane(&mut self, entry: QueuedMessage) {
        let Some(lane) = &mut self.lane else { return };
        let version = decode(&entry.message.record).map(|it| (it.table, it.hw.table_version));
        if self.entries.is_empty() {
            lane.version = version;
        } else {
            lane.is_serial |= lane.version != version;
        }
        lane.bytes += entry.message.size();
        entry.message.lane.get_or_init(|| lane.table.clone());
        self.entries.push_back(entry);
    }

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
        let is_serial = self.lane.as_ref().is_some_and(|lane| lane.is_serial);
        for QueuedMessage { message, order_key, is_taken, max_batch, .. } in &mut self.entries {
            let order_key = order_key.filter(|_| !is_serial);
            let is_free = match order_key {
                Some(key) => !*is_taken && !busy_keys.contains(&key),
                None => !*is_taken && busy_keys.is_empty(),
            };
            // A message for another address belongs to a later batch.
            let is_elsewhere =
                batch.first().is_some_and(|first| first.route.address != message.route.address);
            if !is_free || is_elsewhere {
                // Nothing may overtake a message without a key.
                let Some(key) = order_key else { break };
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

//! The queue from the task to its writer, which is bounded in bytes.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::SinkRecord;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use crate::Entry;
use crate::policy::{BATCH_BYTES, CommitPolicy, MIN_RECORD_BYTES};

/// The maximum time that the task waits for room, so that the worker keeps polling its group.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);

/// The size at which a message ends, so that the writer need not wait until a whole batch is decoded.
const MESSAGE_BYTES: usize = BATCH_BYTES / 4;

pub(crate) enum Message<T> {
    /// Entries, with the permit that reserves their space in the queue.
    Entries { entries: Vec<Entry<T>>, _room: Option<OwnedSemaphorePermit> },
    /// A request to commit without waiting for the interval.
    Drain,
}

pub(crate) type Messages<T> = mpsc::UnboundedReceiver<Message<T>>;

pub(crate) struct Queue<T> {
    sender: mpsc::UnboundedSender<Message<T>>,
    /// The free space, with one permit per byte.
    room: Arc<Semaphore>,
    /// The space of the empty queue.
    capacity: usize,
    /// The least space that a message takes.
    min_message_bytes: usize,
    /// The number of messages so far.
    pub(crate) sent: u64,
}

impl<T> Queue<T> {
    /// Creates a queue that holds one batch.
    pub(crate) fn new(policy: CommitPolicy, batch_bytes: usize) -> (Self, Messages<T>) {
        let capacity = batch_bytes.clamp(MESSAGE_BYTES, u32::MAX as usize);
        // A writer that commits by the interval does not merge messages, so a long queue would only
        // delay the commit that a stopping task asks for.
        let min_message_bytes = if policy.holds_locks() { 0 } else { MESSAGE_BYTES };
        let (sender, messages) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(capacity));
        (Self { sender, room, capacity, min_message_bytes, sent: 0 }, messages)
    }

    /// Reserves space for the first few records, and returns their number. Returns `None` if the
    /// queue stays full.
    pub(crate) async fn reserve(
        &self,
        records: &[SinkRecord],
    ) -> Option<(usize, OwnedSemaphorePermit)> {
        let mut count = 0;
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES
            && let Some(record) = records.get(count)
        {
            count += 1;
            bytes += record.original.value.as_deref().map_or(0, <[u8]>::len).max(MIN_RECORD_BYTES);
        }

        // A record that is larger than the queue reserves all of it, instead of waiting forever.
        let bytes = bytes.clamp(self.min_message_bytes, self.capacity);
        let room = Arc::clone(&self.room).acquire_many_owned(bytes as u32);
        Some((count, timeout(PUT_TIMEOUT, room).await.ok()?.ok()?))
    }

    pub(crate) fn push(&mut self, entries: Vec<Entry<T>>, room: Option<OwnedSemaphorePermit>) {
        // An empty message would restart the timeout of an open transaction.
        if !entries.is_empty() {
            self.send(Message::Entries { entries, _room: room });
        }
    }

    pub(crate) fn send(&mut self, message: Message<T>) {
        self.sent += 1;
        // A writer that has ended has reported its failure.
        let _ = self.sender.send(message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_writer_that_merges_messages_has_a_long_queue() {
        let interval = CommitPolicy::Interval(Duration::from_secs(1));
        for (policy, expected) in [(interval, 4), (CommitPolicy::EachBatch { records: 100 }, 9)] {
            let (queue, _messages) = Queue::<()>::new(policy, BATCH_BYTES);
            let mut reserved = Vec::new();
            for _ in 0..9 {
                reserved.extend(queue.reserve(&[]).await);
            }
            assert_eq!(reserved.len(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_queue_holds_one_batch_of_the_stores_size() {
        let policy = CommitPolicy::Interval(Duration::from_secs(1));
        let (queue, _messages) = Queue::<()>::new(policy, 6 << 20);
        let mut reserved = Vec::new();
        for _ in 0..9 {
            reserved.extend(queue.reserve(&[]).await);
        }
        assert_eq!(reserved.len(), 6);
    }
}

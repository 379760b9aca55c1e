//! The task that performs all queued writes to a state topic.
//!
//! Writes are appended in submission order. Each write's callback runs, in the same order, once the
//! write is durable. Writes that are submitted during an fsync share the next fsync.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_protocol::ErrorCode;
use highwater_storage::{EndMarker, LogError};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_blocking;

use crate::state_topic::{StateRecord, StateTopic, Transaction, Written};
use crate::{Clock, CoordinatorError, Now};

/// Maximum bytes of records in a batch, unless a single write is larger. The limit is below the
/// default `max.message.bytes`, so that ordinary consumers can read the state topic.
const BATCH_BYTES: usize = 512 << 10;
/// Maximum bytes in the write queue. While the queue is larger, offset commits get a retriable
/// error.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// Approximate memory overhead in bytes of a queued write, excluding its records.
const ENTRY_BYTES: usize = 256;

/// The content of a queued write.
pub(crate) enum Write {
    /// Records to write atomically.
    Records(Vec<StateRecord>),
    /// A closure that builds the records to write. It runs only after all earlier writes have
    /// completed, so it sees their effects.
    Late(Box<dyn FnOnce() -> Vec<StateRecord> + Send>),
    /// Records of a producer's transaction. They are written only if `still_open` confirms that the
    /// transaction is open.
    InTransaction {
        transaction: Transaction,
        records: Vec<StateRecord>,
        still_open: Box<dyn Fn() -> Result<(), ErrorCode> + Send>,
    },
    /// A transaction marker.
    Marker(EndMarker),
}

/// A queued write and its completion callback. The callback receives the log offset of the first
/// written record, or the error.
pub(crate) struct Entry {
    pub(crate) write: Write,
    pub(crate) done: Done,
}

pub(crate) type Done = Box<dyn FnOnce(Result<i64, NotWritten>) + Send>;

/// The reason that an entry was not written.
#[derive(Clone, Debug)]
pub(crate) enum NotWritten {
    /// The entry's transaction is no longer open.
    Refused(ErrorCode),
    /// The append or the fsync failed.
    Failed(CoordinatorError),
}

/// The submitting end of a state topic's write queue.
#[derive(Debug)]
pub(crate) struct WriteQueue {
    entries: UnboundedSender<(Entry, usize)>,
    queued_bytes: Arc<AtomicUsize>,
}

/// The receiving end of the write queue, which must be run as a task.
pub(crate) struct Writer {
    topic: StateTopic,
    clock: Clock,
    entries: UnboundedReceiver<(Entry, usize)>,
    queued_bytes: Arc<AtomicUsize>,
}

/// A batch being assembled from queued entries.
struct Batch {
    content: Content,
    /// The callback of each write in the batch, paired with the index of that write's first record.
    done: Vec<(i64, Done)>,
}

enum Content {
    Records { records: Vec<StateRecord>, transaction: Option<Transaction>, bytes: usize },
    Marker(EndMarker),
}

impl NotWritten {
    pub(crate) fn kafka_code(&self) -> ErrorCode {
        match self {
            Self::Refused(code) => *code,
            Self::Failed(error) => error.kafka_code(),
        }
    }
}

impl From<CoordinatorError> for NotWritten {
    fn from(error: CoordinatorError) -> Self {
        Self::Failed(error)
    }
}

/// Creates the write queue of a topic, and the writer that drains it.
pub(crate) fn write_queue(topic: StateTopic, clock: Clock) -> (WriteQueue, Writer) {
    let (sender, entries) = unbounded_channel();
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    let write_queue = WriteQueue { entries: sender, queued_bytes: Arc::clone(&queued_bytes) };
    (write_queue, Writer { topic, clock, entries, queued_bytes })
}

impl WriteQueue {
    /// Returns true if the queue exceeds its byte limit.
    pub(crate) fn is_full(&self) -> bool {
        self.queued_bytes.load(Ordering::Relaxed) > MAX_QUEUED_BYTES
    }

    /// Enqueues a write. Writes are applied in the order of these calls.
    pub(crate) fn submit(&self, write: Write, done: Done) {
        let bytes = ENTRY_BYTES + write.bytes();
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        // Sending fails only after shutdown, when no caller waits.
        let _ = self.entries.send((Entry { write, done }, bytes));
    }
}

impl Write {
    fn bytes(&self) -> usize {
        match self {
            Self::Records(records) | Self::InTransaction { records, .. } => size(records),
            Self::Late(_) | Self::Marker(_) => 0,
        }
    }
}

impl Writer {
    /// Writes entries until the queue is dropped.
    pub(crate) async fn run(mut self) {
        while let Some(first) = self.entries.recv().await {
            let mut next = Some(first);
            while let Some((entry, bytes)) = next.take() {
                self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
                let (batches, deferred) = self.gather(entry);
                self.write(batches).await;
                next = deferred;
            }
        }
    }

    /// Groups `first` and the writes queued after it into batches.
    ///
    /// Stops at a [`Write::Late`] entry and returns that entry separately, because its closure may
    /// run only after the earlier writes have completed.
    fn gather(&mut self, first: Entry) -> (Vec<Batch>, Option<(Entry, usize)>) {
        let mut batches = Vec::new();
        let mut bytes = add(&mut batches, first);
        while bytes < BATCH_BYTES {
            match self.entries.try_recv() {
                Ok((entry, size)) if matches!(entry.write, Write::Late(_)) => {
                    return (batches, Some((entry, size)));
                }
                Ok((entry, size)) => {
                    self.queued_bytes.fetch_sub(size, Ordering::Relaxed);
                    bytes += ENTRY_BYTES + add(&mut batches, entry);
                }
                Err(_) => break,
            }
        }
        (batches, None)
    }

    async fn write(&self, batches: Vec<Batch>) {
        let now = self.clock.now();
        let mut contents = Vec::new();
        let mut done = Vec::new();
        for batch in batches {
            contents.push(batch.content);
            done.push(batch.done);
        }

        let topic = self.topic.clone();
        let append = move || contents.iter().map(|content| content.append(&topic, now)).collect();
        let written: Vec<_> = match spawn_blocking(append).await {
            Ok(written) => written,
            // The runtime is shutting down, or the task panicked and that was already reported.
            Err(_) => done.iter().map(|_| Err(LogError::Closed.into())).collect(),
        };
        for (written, done) in written.into_iter().zip(done) {
            complete_writes(self.topic.name(), written, done).await;
        }
    }
}

/// Adds a queued write to the last batch, or starts a new batch for it. Returns the size of the
/// write's records in bytes.
fn add(batches: &mut Vec<Batch>, entry: Entry) -> usize {
    let Entry { write, done } = entry;
    match write {
        Write::Records(records) => add_records(batches, records, done),
        Write::Late(make) => add_records(batches, make(), done),
        Write::InTransaction { transaction, records, still_open } => {
            let bytes = size(&records);
            match still_open() {
                Ok(()) => {
                    let transaction = Some(transaction);
                    let content = Content::Records { records, transaction, bytes };
                    batches.push(Batch { content, done: vec![(0, done)] });
                }
                Err(code) => done(Err(NotWritten::Refused(code))),
            }
            bytes
        }
        Write::Marker(marker) => {
            batches.push(Batch { content: Content::Marker(marker), done: vec![(0, done)] });
            0
        }
    }
}

fn add_records(batches: &mut Vec<Batch>, records: Vec<StateRecord>, done: Done) -> usize {
    // Extend the last batch if it is non-transactional and has room.
    let more = size(&records);
    if let Some(Batch {
        content: Content::Records { records: batched, transaction: None, bytes },
        done: callbacks,
    }) = batches.last_mut()
        && *bytes + more <= BATCH_BYTES
    {
        callbacks.push((i64::try_from(batched.len()).unwrap_or(i64::MAX), done));
        batched.extend(records);
        *bytes += more;
        return more;
    }
    let content = Content::Records { records, transaction: None, bytes: more };
    batches.push(Batch { content, done: vec![(0, done)] });
    more
}

fn size(records: &[StateRecord]) -> usize {
    // 32 bytes is an allowance for the record's framing.
    let one = |record: &StateRecord| {
        record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len) + 32
    };
    records.iter().map(one).sum()
}

impl Content {
    /// Appends the records or the transaction marker to the state topic. Returns `None` if there is
    /// nothing to append. Blocks on disk I/O.
    fn append(&self, topic: &StateTopic, now: Now) -> Result<Option<Written>, CoordinatorError> {
        match self {
            Self::Records { records, .. } if records.is_empty() => Ok(None),
            Self::Records { records, transaction, .. } => {
                topic.append(records, *transaction, now.wall_ms).map(Some)
            }
            Self::Marker(marker) => topic.append_marker(*marker, now.wall_ms).map(Some),
        }
    }
}

/// Waits until a batch is durable, then calls its callbacks with the result.
async fn complete_writes(
    topic: &str,
    written: Result<Option<Written>, CoordinatorError>,
    done: Vec<(i64, Done)>,
) {
    let outcome = match written {
        Ok(None) => Ok(-1),
        Ok(Some(written)) => written.durable().await.map(|()| written.first_offset()),
        Err(error) => Err(error),
    };
    if let Err(error) = &outcome {
        tracing::warn!(topic, code = error.code(), %error, "could not write coordinator state; clients will retry");
    }
    for (index, done) in done {
        done(outcome.clone().map(|first| first.saturating_add(index)).map_err(NotWritten::from));
    }
}

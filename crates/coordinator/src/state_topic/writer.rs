//! The single writer of a state topic. Entries are written and applied in submission order, and are
//! applied only once they are durable. Entries that arrive during an fsync share the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_log::{EndMarker, LogError};
use highwater_protocol::ErrorCode;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_blocking;

use crate::state_topic::{StateRecord, StateTopic, Transaction, Written};
use crate::{Clock, CoordinatorError, Now};

/// Maximum record bytes per batch, unless a single entry is larger. It is below the default
/// `max.message.bytes`, so consumers can read the topic.
const BATCH_BYTES: usize = 512 << 10;
/// Maximum bytes in the write queue. Above it, offset commits get a retriable error.
const WAITING_BYTES: usize = 64 << 20;
/// Approximate memory use of an entry in bytes, excluding its records.
const ENTRY_BYTES: usize = 256;

/// The content of a queued write.
pub(crate) enum Write {
    /// Records to write atomically.
    Records(Vec<StateRecord>),
    /// Records that are computed after all earlier entries have been applied.
    Late(Box<dyn FnOnce() -> Vec<StateRecord> + Send>),
    /// Records of a transaction, written only if it is still open.
    InTransaction {
        transaction: Transaction,
        records: Vec<StateRecord>,
        still_open: Box<dyn Fn() -> Result<(), ErrorCode> + Send>,
    },
    /// A transaction marker.
    Marker(EndMarker),
}

/// A queued write and its callback, which receives the offset of the first record or the error.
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
    waiting: Arc<AtomicUsize>,
}

/// The receiving end of the write queue, which must be run as a task.
pub(crate) struct Writer {
    topic: StateTopic,
    clock: Clock,
    entries: UnboundedReceiver<(Entry, usize)>,
    waiting: Arc<AtomicUsize>,
}

/// A batch being assembled from queued entries.
struct Batch {
    content: Content,
    /// Each entry's callback, with the index of its first record in the batch.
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
    let waiting = Arc::new(AtomicUsize::new(0));
    let write_queue = WriteQueue { entries: sender, waiting: Arc::clone(&waiting) };
    (write_queue, Writer { topic, clock, entries, waiting })
}

impl WriteQueue {
    /// Returns true if the queue exceeds its byte limit.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > WAITING_BYTES
    }

    /// Enqueues a write. Writes are applied in the order of these calls.
    pub(crate) fn submit(&self, write: Write, done: Done) {
        let bytes = ENTRY_BYTES + write.bytes();
        self.waiting.fetch_add(bytes, Ordering::Relaxed);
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
                self.waiting.fetch_sub(bytes, Ordering::Relaxed);
                let (batches, left) = self.gather(entry);
                self.write(batches).await;
                next = left;
            }
        }
    }

    /// Batches `first` with the entries queued after it. Stops at a `Late` entry, which must see
    /// the earlier effects, and returns it separately.
    fn gather(&mut self, first: Entry) -> (Vec<Batch>, Option<(Entry, usize)>) {
        let mut batches = Vec::new();
        let mut bytes = add(&mut batches, first);
        while bytes < BATCH_BYTES {
            match self.entries.try_recv() {
                Ok((entry, size)) if matches!(entry.write, Write::Late(_)) => {
                    return (batches, Some((entry, size)));
                }
                Ok((entry, size)) => {
                    self.waiting.fetch_sub(size, Ordering::Relaxed);
                    bytes += ENTRY_BYTES + add(&mut batches, entry);
                }
                Err(_) => break,
            }
        }
        (batches, None)
    }

    async fn write(&self, batches: Vec<Batch>) {
        let now = self.clock.now();
        let (mut contents, mut done) = (Vec::new(), Vec::new());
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
            settle(self.topic.name(), written, done).await;
        }
    }
}

/// Adds an entry to the last batch or a new one. Returns its size in bytes.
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
    let more = size(&records);
    if let Some(Batch {
        content: Content::Records { records: together, transaction: None, bytes },
        done: others,
    }) = batches.last_mut()
        && *bytes + more <= BATCH_BYTES
    {
        others.push((i64::try_from(together.len()).unwrap_or(i64::MAX), done));
        together.extend(records);
        *bytes += more;
        return more;
    }
    let content = Content::Records { records, transaction: None, bytes: more };
    batches.push(Batch { content, done: vec![(0, done)] });
    more
}

fn size(records: &[StateRecord]) -> usize {
    let one = |record: &StateRecord| {
        record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len) + 32
    };
    records.iter().map(one).sum()
}

impl Content {
    /// Appends the content. Returns `None` if it has no records. Blocks on disk I/O.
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
async fn settle(
    topic: &str,
    written: Result<Option<Written>, CoordinatorError>,
    done: Vec<(i64, Done)>,
) {
    let safe = match written {
        Ok(None) => Ok(-1),
        Ok(Some(written)) => written.durable().await.map(|()| written.first_offset()),
        Err(error) => Err(error),
    };
    if let Err(error) = &safe {
        tracing::warn!(topic, code = error.code(), %error, "could not write coordinator state; clients will retry");
    }
    for (place, done) in done {
        done(safe.clone().map(|first| first.saturating_add(place)).map_err(NotWritten::from));
    }
}

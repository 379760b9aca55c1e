//! Reads a compacted state topic from the beginning, and then incrementally.
//!
//! An open transaction hides all later records from the reader, even committed ones. The reader
//! waits for the transaction to end, because it would otherwise return outdated state.

use std::time::Duration;

use futures_util::future::select_all;
use highwater_kafka_client::{Admin, ErrorCode, KafkaError, ReadRecord, Reader, Watermarks};
use tokio::sync::watch;
use tokio::time::Instant;

/// Maximum bytes per fetch.
const FETCH_BYTES: u32 = 1 << 20;

/// Maximum time to wait for another producer's open transaction. Transactions are normally brief,
/// but stay open until their timeout after a crash.
const OPEN_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay between fetches while an open transaction blocks reading.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An incremental reader of a topic, with the next offset of each partition.
#[derive(Debug)]
pub(crate) struct Replay {
    reader: Reader,
    topic: String,
    next: Vec<Option<i64>>,
}

impl Replay {
    /// Opens a reader of all partitions of `topic`, which must exist. Kafka Connect creates its
    /// offsets topic with 25 partitions, and this worker with one.
    pub(crate) async fn open(
        reader: &Reader,
        admin: &Admin,
        topic: &str,
    ) -> Result<Self, KafkaError> {
        let found = admin.describe_topic(topic).await?;
        let partitions = found.map_or(0, |topic| topic.partitions);
        if partitions < 1 {
            return Err(KafkaError::UnknownPartition { topic: topic.to_owned(), partition: 0 });
        }
        let next = (0..partitions).map(|_| None).collect();
        Ok(Self { reader: reader.clone(), topic: topic.to_owned(), next })
    }

    /// Subscribes to new records in any partition.
    pub(crate) async fn watch_watermarks(&self) -> Result<WatermarkWatch, KafkaError> {
        let mut watches = Vec::with_capacity(self.next.len());
        for (partition, _) in (0..).zip(&self.next) {
            watches.push(self.reader.watch(&self.topic, partition).await?);
        }
        Ok(WatermarkWatch(watches))
    }

    /// Calls `each` for every record since the last call, in order within each partition.
    pub(crate) async fn catch_up(
        &mut self,
        each: &mut (dyn FnMut(ReadRecord) + Send),
    ) -> Result<(), KafkaError> {
        for (partition, next) in (0..).zip(&mut self.next) {
            let from = match *next {
                None => self.reader.read_all(&self.topic, partition, each).await?,
                Some(from) => from,
            };
            *next = Some(follow(&self.reader, &self.topic, partition, from, each).await?);
        }
        Ok(())
    }

    /// Like [`Self::catch_up`], but stops at an open transaction instead of waiting for it.
    pub(crate) async fn read_stable(
        &mut self,
        each: &mut (dyn FnMut(ReadRecord) + Send),
    ) -> Result<(), KafkaError> {
        for (partition, next) in (0..).zip(&mut self.next) {
            let from = next.unwrap_or(0);
            *next = Some(self.reader.read_from(&self.topic, partition, from, each).await?);
        }
        Ok(())
    }
}

/// Watches of the watermarks of a topic's partitions.
pub(crate) struct WatermarkWatch(Vec<watch::Receiver<Watermarks>>);

impl WatermarkWatch {
    /// Waits until a watermark changes. Returns false if the topic no longer exists.
    pub(crate) async fn wait(&mut self) -> bool {
        let changes = self.0.iter_mut().map(|watch| Box::pin(watch.changed()));
        select_all(changes).await.0.is_ok()
    }
}

/// Passes a partition's records from offset `from` to `each`, and returns the next offset to read.
/// Stops at the high watermark that the first fetch reports.
async fn follow(
    reader: &Reader,
    topic: &str,
    partition: i32,
    from: i64,
    each: &mut (dyn FnMut(ReadRecord) + Send),
) -> Result<i64, KafkaError> {
    let mut next = from;
    let mut goal = None;
    let deadline = Instant::now() + OPEN_TRANSACTION_TIMEOUT;
    loop {
        let fetched = reader.fetch(topic, partition, next, FETCH_BYTES).await?;
        let goal = *goal.get_or_insert(fetched.watermarks.high_watermark);
        let has_advanced = fetched.next_offset > next;
        next = next.max(fetched.next_offset);
        fetched.records.into_iter().for_each(&mut *each);
        if next >= goal {
            return Ok(next);
        }
        if !has_advanced {
            if Instant::now() >= deadline {
                return Err(open_transaction_error(topic, partition, next));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn open_transaction_error(topic: &str, partition: i32, offset: i64) -> KafkaError {
    let code = ErrorCode::OFFSET_NOT_AVAILABLE;
    KafkaError::Refused {
        what: format!("read {topic}-{partition} beyond offset {offset}"),
        code: code.0,
        name: code.name().unwrap_or_default(),
        detail: format!(
            ": an open transaction has blocked reading for {} s; the transaction ends when its producer \
             restarts or when it times out",
            OPEN_TRANSACTION_TIMEOUT.as_secs()
        ),
    }
}

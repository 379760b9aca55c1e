//! The `Log` trait: the log operations that streams need. It lets sessions be tested against an
//! in-memory log.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use highwater_cdc::decode::{ChangeEvent, DecodeError};
use highwater_kafka_client::{
    EpochEnd, Fetched, KafkaError, ListedOffset, NewTopic, OffsetSpec, OpenTransaction, ReadRecord,
    TopicDescription, Watermarks,
};
use tokio::sync::watch;

/// Kafka's error code for an offset outside the log.
pub(crate) const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The topic partition that a stream reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct TopicPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

impl TopicPartition {
    /// Returns partition 0 of a topic. Use it for topics that always have one partition, such as a
    /// connector's change history (trail) or the topic of stream definitions.
    pub(crate) fn first(topic: &str) -> Self {
        Self { topic: topic.to_owned(), partition: 0 }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.partition {
            0 => f.write_str(&self.topic),
            partition => write!(f, "{}-{partition}", self.topic),
        }
    }
}

/// Read and write access to the topics of a Kafka-protocol log.
#[async_trait]
pub(crate) trait Log: Send + Sync {
    /// Describes a topic. Returns `None` if it does not exist.
    async fn topic(&self, name: &str) -> Result<Option<TopicDescription>, KafkaError>;

    /// Creates a topic whose records are flushed to disk before they become visible. Returns
    /// `false` if the topic already exists.
    ///
    /// See rule L1 in `internals/invariants.md`.
    async fn create_topic(&self, topic: &NewTopic) -> Result<bool, KafkaError>;

    /// Fetches committed records starting at `offset`, without waiting for new ones.
    async fn fetch(
        &self,
        at: &TopicPartition,
        offset: i64,
        max_bytes: u32,
    ) -> Result<Fetched, KafkaError>;

    /// Returns the records from `offset` on if they are already in memory, which saves a fetch.
    /// [`Self::watch`] fetches new records in the background to track the watermarks.
    fn polled(&self, _at: &TopicPartition, _offset: i64) -> Option<Fetched> {
        None
    }

    /// Returns a receiver that tracks a partition's watermarks.
    async fn watch(&self, at: &TopicPartition) -> Result<watch::Receiver<Watermarks>, KafkaError>;

    /// Returns the partition offset that `spec` selects, such as the earliest offset or the first
    /// offset at a timestamp.
    async fn list_offset(
        &self,
        at: &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<Option<ListedOffset>, KafkaError>;

    /// Returns the first offset that is retained.
    async fn start_offset(&self, at: &TopicPartition) -> Result<i64, KafkaError> {
        Ok(self.list_offset(at, OffsetSpec::Earliest).await?.map_or(0, |listed| listed.offset))
    }

    /// Returns the last stable offset.
    async fn end_offset(&self, at: &TopicPartition) -> Result<i64, KafkaError> {
        Ok(self.list_offset(at, OffsetSpec::Latest).await?.map_or(0, |listed| listed.offset))
    }

    /// Returns the end offset of a leader epoch.
    async fn epoch_end(
        &self,
        at: &TopicPartition,
        leader_epoch: i32,
    ) -> Result<EpochEnd, KafkaError>;

    /// Returns a topic's settings.
    async fn settings(&self, topic: &str) -> Result<BTreeMap<String, String>, KafkaError>;

    /// Returns a partition's size on disk in bytes.
    async fn size(&self, at: &TopicPartition) -> Result<u64, KafkaError>;

    /// Returns the oldest open transaction, which holds back the last stable offset.
    async fn oldest_open_transaction(
        &self,
        at: &TopicPartition,
    ) -> Result<Option<OpenTransaction>, KafkaError>;

    /// Appends a keyed record to `topic`, and returns once the record is durable. A `None` value
    /// deletes the key.
    async fn put(&self, topic: &str, key: &str, value: Option<Vec<u8>>) -> Result<(), KafkaError>;

    /// Closes the writer that [`Self::put`] uses. Called before the log shuts down.
    async fn close(&self) {}
}

/// Decodes a fetched record as a change event.
pub(crate) fn decode(record: &ReadRecord) -> Result<ChangeEvent<'_>, DecodeError> {
    let ReadRecord { offset, key, value, headers, .. } = record;
    ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
}

/// Returns the first committed record at or after the given offset. Records that retention has
/// deleted are skipped.
pub(crate) async fn first_record(
    log: &dyn Log,
    source: &TopicPartition,
    offset: i64,
) -> Result<Option<ReadRecord>, KafkaError> {
    Scan { fetch_bytes: 1, ..Scan::retained(log, source, offset..i64::MAX) }.next().await
}

/// An iterator over the records of an offset range. It buffers one fetch at a time.
pub(crate) struct Scan<'a> {
    log: &'a dyn Log,
    source: &'a TopicPartition,
    /// Maximum number of bytes per fetch.
    fetch_bytes: u32,
    skips_deleted: bool,
    has_skipped: bool,
    unread: Range<i64>,
    read: std::vec::IntoIter<ReadRecord>,
}

impl<'a> Scan<'a> {
    /// Creates a scan of an offset range. The scan fails if retention deletes a record before it is
    /// read.
    pub(crate) fn new(log: &'a dyn Log, source: &'a TopicPartition, offsets: Range<i64>) -> Self {
        let read = Vec::new().into_iter();
        Self {
            log,
            source,
            fetch_bytes: 1 << 20,
            skips_deleted: false,
            has_skipped: false,
            unread: offsets,
            read,
        }
    }

    /// Creates a scan of an offset range that skips any records that retention deletes during the
    /// scan, instead of failing.
    pub(crate) fn retained(
        log: &'a dyn Log,
        source: &'a TopicPartition,
        offsets: Range<i64>,
    ) -> Self {
        Self { skips_deleted: true, ..Self::new(log, source, offsets) }
    }

    /// Returns true if the scan has skipped records that retention deleted, and resets that flag.
    pub(crate) fn take_skipped(&mut self) -> bool {
        std::mem::take(&mut self.has_skipped)
    }

    /// Returns the offset up to which the scan has fetched. It is below the range's end if the log
    /// returned no more records.
    pub(crate) fn reached(&self) -> i64 {
        self.unread.start.min(self.unread.end)
    }

    pub(crate) async fn next(&mut self) -> Result<Option<ReadRecord>, KafkaError> {
        while self.read.len() == 0 && !self.unread.is_empty() {
            let fetched =
                match self.log.fetch(self.source, self.unread.start, self.fetch_bytes).await {
                    Err(error)
                        if self.skips_deleted && error.code() == Some(OFFSET_OUT_OF_RANGE) =>
                    {
                        let start = self.log.start_offset(self.source).await?;
                        if start <= self.unread.start {
                            return Err(error);
                        }
                        self.unread.start = start;
                        self.has_skipped = true;
                        continue;
                    }
                    fetched => fetched?,
                };
            if fetched.next_offset <= self.unread.start {
                break;
            }

            self.unread.start = fetched.next_offset;
            self.read = fetched.records.into_iter();
        }
        Ok(self.read.next().filter(|record| record.offset < self.unread.end))
    }
}

/// Returns the name of the source server that wrote a partition's records, or the topic's name if
/// no record names one. Table descriptions are in the topic `<server>.schema`.
pub(crate) async fn server_of(
    log: &dyn Log,
    source: &TopicPartition,
) -> Result<String, KafkaError> {
    let records = first_and_last_records(log, source).await?;
    let server = records.iter().find_map(|record| Some(decode(record).ok()?.server()?.to_owned()));
    Ok(server.unwrap_or_else(|| source.topic.clone()))
}

/// Returns the first and last records, or none if the partition is empty.
pub(crate) async fn first_and_last_records(
    log: &dyn Log,
    at: &TopicPartition,
) -> Result<Vec<ReadRecord>, KafkaError> {
    let start = log.start_offset(at).await?;
    let end = log.end_offset(at).await?;
    let mut records = Vec::new();
    for offset in [start, end - 1] {
        if (start..end).contains(&offset) {
            records.extend(log.fetch(at, offset, 1).await?.records.into_iter().next());
        }
    }
    Ok(records)
}

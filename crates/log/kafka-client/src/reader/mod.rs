//! Reads records from partitions without joining a group. Many readers share a few connections.
//!
//! Dependency rule: this module may import the `network` module.

mod end_watch;
pub(crate) mod fetch;
mod list_offsets;
mod read_committed;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_protocol::{ErrorCode, frame};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::network::cluster::{Cluster, Failure, refused};
use crate::network::connection::Limits;
use crate::network::quota::Quota;
use crate::{Bootstrap, BrokerFilter, KafkaError};
use end_watch::Watches;

/// Selects the offset that a ListOffsets request looks up in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The last stable offset: the offset after the last record that a `read_committed` consumer
    /// may read.
    Latest,
    /// The record with the greatest timestamp.
    MaxTimestamp,
    /// The first record whose timestamp is at or after this time, in milliseconds since the Unix
    /// epoch.
    Timestamp(i64),
}

/// The result of looking up an [`OffsetSpec`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedOffset {
    /// The offset that was found.
    pub offset: i64,
    /// The found record's timestamp in milliseconds. It is -1 for the lookups `Earliest` and
    /// `Latest`.
    pub timestamp: i64,
    /// Leader epoch; `None` if the broker does not report it.
    pub leader_epoch: Option<i32>,
}

/// The end offset of a leader epoch (KIP-101).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEnd {
    /// The partition's highest leader epoch that is not above the requested epoch, or -1 if there
    /// is none.
    pub leader_epoch: i32,
    /// The offset after the last record of `leader_epoch`; -1 if no such epoch is known.
    pub end_offset: i64,
}

/// One record of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadRecord {
    /// Offset in the partition.
    pub offset: i64,
    /// Timestamp in milliseconds.
    pub timestamp: i64,
    /// The leader epoch of the record batch that contains this record.
    pub leader_epoch: i32,
    /// Record key; `None` for a null key.
    pub key: Option<Bytes>,
    /// Record value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<(String, Bytes)>,
}

impl ReadRecord {
    /// Returns the value of the first header with this name.
    pub fn header(&self, name: &str) -> Option<&Bytes> {
        self.headers.iter().find(|(header, _)| header == name).map(|(_, value)| value)
    }
}

/// The result of one fetch: committed data records at or above the requested offset.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// The records, in offset order.
    pub records: Vec<ReadRecord>,
    /// The offset to fetch next. It skips any trailing control batches and aborted records.
    pub next_offset: i64,
    /// The partition's watermarks at the time of the response.
    pub watermarks: Watermarks,
}

/// A partition's log start offset, high watermark and last stable offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    /// First retained offset.
    pub log_start: i64,
    /// The high watermark: the offset after the last durable record.
    pub high_watermark: i64,
    /// The last stable offset: the offset after the last record that a `read_committed` reader may
    /// read.
    pub last_stable: i64,
}

/// Timeouts of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReaderSettings {
    /// Timeout for opening a connection.
    pub connect_timeout: Duration,
    /// Timeout for a broker's response.
    pub request_timeout: Duration,
    /// Maximum time for which a call retries after lost connections and leader changes.
    pub retry_for: Duration,
}

impl Default for ReaderSettings {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            retry_for: Duration::from_secs(15),
        }
    }
}

/// Reads partitions of a cluster. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Reader {
    cluster: Arc<Cluster>,
    watches: Arc<Watches>,
}

/// Byte limit of each fetch in [`Reader::read_all`]. Stored state can be twenty times as large once
/// it is decompressed.
const READ_ALL_BYTES: u32 = 256 << 10;

impl Reader {
    /// Creates a reader for the cluster at `bootstrap`, a comma-separated list of `host:port`.
    /// Connects on first use.
    pub fn new(bootstrap: impl Into<Bootstrap>) -> Self {
        Self::with_settings(bootstrap, ReaderSettings::default())
    }

    /// Like [`Self::new`], with custom timeouts.
    pub fn with_settings(bootstrap: impl Into<Bootstrap>, settings: ReaderSettings) -> Self {
        Self::restricted(bootstrap, settings, BrokerFilter::default())
    }

    /// Like [`Self::with_settings`], but connects only to the brokers that the filter allows.
    pub fn restricted(
        bootstrap: impl Into<Bootstrap>,
        settings: ReaderSettings,
        brokers: BrokerFilter,
    ) -> Self {
        let limits = Limits {
            connect: settings.connect_timeout,
            request: settings.request_timeout,
            max_frame: frame::DEFAULT_MAX,
            lease: None,
            brokers,
            quota: Quota::default(),
        };
        let cluster = Arc::new(Cluster::new(bootstrap.into(), limits, settings.retry_for));
        let watches = Arc::new(Watches::new(Arc::clone(&cluster)));
        Self { cluster, watches }
    }

    /// Returns the bootstrap addresses and security settings.
    pub fn bootstrap(&self) -> &Bootstrap {
        self.cluster.bootstrap()
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) const fn shared_cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Fetches up to about `max_bytes` of committed records from `offset` on, without waiting.
    ///
    /// # Errors
    /// Returns [`KafkaError::Refused`] with `OFFSET_OUT_OF_RANGE` if the offset is outside the log.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_bytes: u32,
    ) -> Result<Fetched, KafkaError> {
        let cluster = &*self.cluster;
        cluster.persist(|| fetch::fetch(cluster, topic, partition, offset, max_bytes)).await
    }

    /// Returns a channel that reports changes of a partition's watermarks. All watches share one
    /// long-polling Fetch request.
    ///
    /// The watch survives broker restarts, and ends when the last receiver is dropped. The channel
    /// closes if the partition is deleted.
    ///
    /// # Errors
    /// Fails if the partition does not exist or the cluster is currently unreachable.
    pub async fn watch(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<watch::Receiver<Watermarks>, KafkaError> {
        self.watches.watch(topic, partition).await
    }

    /// Returns committed records from `offset` on, if the background Fetch request of
    /// [`Self::watch`] has just received them.
    ///
    /// This saves a reader at the end of the log from fetching the same records again.
    pub fn polled(&self, topic: &str, partition: i32, offset: i64) -> Option<Fetched> {
        self.polled_at(topic, partition, offset, Instant::now())
    }

    /// A test variant of [`Self::polled`] that uses `now` as the current time when it checks
    /// whether the polled records are recent enough.
    pub fn polled_at(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        now: Instant,
    ) -> Option<Fetched> {
        self.watches.polled(topic, partition, offset, now)
    }

    /// Looks up an offset at isolation level `read_committed`. Returns `None` if no record matches.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is too old to support `spec`.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: i32,
        spec: OffsetSpec,
    ) -> Result<Option<ListedOffset>, KafkaError> {
        let cluster = &*self.cluster;
        cluster.persist(|| list_offsets::list(cluster, topic, partition, spec)).await
    }

    /// Returns the end offset of a leader epoch.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn epoch_end(
        &self,
        topic: &str,
        partition: i32,
        leader_epoch: i32,
    ) -> Result<EpochEnd, KafkaError> {
        let cluster = &*self.cluster;
        cluster.persist(|| list_offsets::epoch_end(cluster, topic, partition, leader_epoch)).await
    }

    /// Calls `each` for every record from the log start offset to the last stable offset, and
    /// returns the offset at which to continue. Intended for compacted state topics.
    ///
    /// # Errors
    /// Fails if the partition cannot be read.
    pub async fn read_all(
        &self,
        topic: &str,
        partition: i32,
        each: &mut (dyn FnMut(ReadRecord) + Send),
    ) -> Result<i64, KafkaError> {
        self.read_from(topic, partition, 0, each).await
    }

    /// Calls `each` for every record from offset `from` to the last stable offset, and returns the
    /// offset at which to continue. Starts at the log start offset if that is above `from`.
    ///
    /// # Errors
    /// Fails if the partition cannot be read.
    pub async fn read_from(
        &self,
        topic: &str,
        partition: i32,
        from: i64,
        each: &mut (dyn FnMut(ReadRecord) + Send),
    ) -> Result<i64, KafkaError> {
        let end = self.required_offset(topic, partition, OffsetSpec::Latest).await?;
        let mut offset =
            self.required_offset(topic, partition, OffsetSpec::Earliest).await?.max(from);
        while offset < end {
            let fetched = match self.fetch_towards(topic, partition, offset, end).await {
                // Retention deleted these records, so continue at the new log start offset.
                Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    offset = self.start_above(topic, partition, offset, error).await?;
                    continue;
                }
                fetched => fetched?,
            };
            if fetched.next_offset == offset {
                // Compaction has left nothing from here to the end.
                break;
            }
            offset = fetched.next_offset;
            fetched.records.into_iter().for_each(&mut *each);
        }
        Ok(offset.max(end))
    }

    /// Fetches records from `offset` in a partition that is known to extend to offset `end`.
    /// Retries if the broker returns nothing and reports a lower end, as it briefly can after a
    /// restart.
    async fn fetch_towards(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        end: i64,
    ) -> Result<Fetched, KafkaError> {
        let cluster = &*self.cluster;
        let attempt = || async move {
            let fetched = fetch::fetch(cluster, topic, partition, offset, READ_ALL_BYTES).await?;
            if fetched.next_offset == offset && fetched.watermarks.last_stable < end {
                let what = format!("read {topic}-{partition} from offset {offset} to {end}");
                return Err(Failure::Transient(refused(
                    what,
                    ErrorCode::OFFSET_NOT_AVAILABLE,
                    None,
                )));
            }
            Ok(fetched)
        };
        cluster.persist(attempt).await
    }

    async fn required_offset(
        &self,
        topic: &str,
        partition: i32,
        spec: OffsetSpec,
    ) -> Result<i64, KafkaError> {
        let found = self.list_offset(topic, partition, spec).await?;
        found.map(|found| found.offset).ok_or_else(|| KafkaError::Malformed {
            what: format!("the ListOffsets response for {topic}-{partition}"),
            detail: format!("the response has no offset for {spec:?}"),
        })
    }

    /// Returns the partition's log start offset if it has moved above `offset`. Otherwise fails
    /// with `error`.
    async fn start_above(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        error: KafkaError,
    ) -> Result<i64, KafkaError> {
        let start = self.required_offset(topic, partition, OffsetSpec::Earliest).await?;
        if start > offset { Ok(start) } else { Err(error) }
    }
}

//! Kafka producers that implement the [`Writer`] trait, with at-least-once or transactional
//! delivery.
//!
//! Dependency rule: this module may import the modules `reader` and `network`.

mod accumulator;
mod ack_order;
pub(crate) mod at_least_once;
mod batch_queue;
mod pacer;
pub(crate) mod partitioner;
mod sender;
mod shared_state;
pub(crate) mod sync_writer;
pub(crate) mod transaction_coordinator;
mod transactional;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::{Bootstrap, BrokerFilter, KafkaError, Lease};
use async_trait::async_trait;
use at_least_once::AtLeastOnce;
use bytes::Bytes;
use highwater_protocol::records::Compression;
use transactional::Transactional;

/// One record to write.
#[derive(Clone, Debug)]
pub struct OutgoingRecord {
    /// Destination topic.
    pub topic: Arc<str>,
    /// Destination partition; `None` selects one by the key's murmur2 hash, as Java clients do.
    pub partition: Option<i32>,
    /// Record key; `None` for a null key.
    pub key: Option<Bytes>,
    /// Record value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<(Cow<'static, str>, Bytes)>,
}

impl OutgoingRecord {
    /// Returns the approximate size in bytes, in memory and on the wire.
    pub(crate) fn size(&self) -> usize {
        /// Estimated bytes per record in addition to its content: length fields, offset, timestamp
        /// and a share of the batch header.
        const OVERHEAD: usize = 64;
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len());
        let [key, value] = [&self.key, &self.value].map(|part| part.as_ref().map_or(0, Bytes::len));
        OVERHEAD + key + value + headers.sum::<usize>()
    }
}

/// Confirmation that a record is durably stored (`acks=all`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    /// The sequence number that [`Writer::send`] returned for the record.
    pub sequence: u64,
    /// Topic that stores the record.
    pub topic: Arc<str>,
    /// Partition that stores the record.
    pub partition: i32,
    /// Offset assigned to the record.
    pub offset: i64,
}

/// The id and timeout of a transactional writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionSettings {
    /// The transactional id. A new writer with the same id fences the previous one.
    pub id: String,
    /// Maximum time that a transaction may stay open before the cluster aborts it.
    pub timeout: Duration,
}

/// The limits and delivery guarantee of a writer.
#[derive(Clone, Debug)]
pub struct WriterSettings {
    /// The broker addresses and security settings of the cluster to write to.
    pub bootstrap: Bootstrap,
    /// Maximum number of unacknowledged records.
    pub max_in_flight_records: usize,
    /// Maximum number of unacknowledged bytes.
    pub max_in_flight_bytes: usize,
    /// Maximum time that a record may stay unacknowledged before the writer fails.
    pub delivery_timeout: Duration,
    /// Maximum time that a batch waits for more records before it is sent. If this is at most 5 ms,
    /// a non-transactional writer with little traffic sends earlier: a short burst immediately, and
    /// a steady flow every 3.5 ms.
    pub linger: Duration,
    /// Maximum size of a Produce request, in bytes. The broker separately enforces each topic's own
    /// size limit.
    pub max_request_bytes: usize,
    /// The codec for data records. Offset records are never compressed.
    pub compression: Compression,
    /// Enables transactions. If `None`, delivery is at least once.
    pub transactions: Option<TransactionSettings>,
    /// Ties the writer to a group member's assignment. Once the lease on that assignment ends, the
    /// writer sends nothing more and fails. With `None`, the writer does not depend on a group.
    pub lease: Option<Lease>,
}

impl WriterSettings {
    /// Returns the default settings for the cluster at `bootstrap`.
    pub fn new(bootstrap: impl Into<Bootstrap>) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            max_in_flight_records: 16_000,
            max_in_flight_bytes: 32 << 20,
            delivery_timeout: Duration::from_secs(120),
            linger: Duration::from_millis(5),
            max_request_bytes: 10 << 20,
            compression: Compression::None,
            transactions: None,
            lease: None,
        }
    }
}

/// Writes records and then their offsets, either at least once or in transactions.
///
/// Call `begin`, then `send` any number of times, then `offsets` with the offset records for the
/// acknowledged records, then `commit`.
///
/// - At least once: `begin` opens nothing, `offsets` sends and waits, and `commit` waits until
///   everything sent is acknowledged.
/// - In transactions: `begin` waits until this writer owns the transactional id, which fences the
///   previous owner. The first record opens the transaction, and only `commit` makes it visible.
///
/// Drop the writer after any error except one with `fatal: false`. The outcome of in-flight records
/// is unknown, and none of them may be reported as durable.
#[async_trait]
pub trait Writer: Send + Sync {
    /// Prepares for a transaction. An at-least-once writer only checks that it has not failed.
    async fn begin(&mut self) -> Result<(), KafkaError>;

    /// Queues a record for sending, and returns its sequence number. The first record has number 1.
    ///
    /// Waits while the limit on unacknowledged records or bytes is reached.
    async fn send(&mut self, record: OutgoingRecord) -> Result<u64, KafkaError>;

    /// Queues a record if that is possible without waiting, and returns its sequence number.
    /// Returns `None` if the caller must use [`Self::send`] instead.
    ///
    /// Unlike `send`, this method does not allocate a future for each record.
    fn try_send(&mut self, record: &OutgoingRecord) -> Result<Option<u64>, KafkaError> {
        let _ = record;
        Ok(None)
    }

    /// Returns the acknowledgements since the last call, without waiting. They are in `send` order
    /// and have no gaps: a record is reported only when all earlier ones are durable.
    fn acknowledged(&mut self) -> Result<Vec<Acknowledgement>, KafkaError>;

    /// Waits until [`Self::acknowledged`] has something to return, or no record is outstanding.
    /// Records that wait for `linger` are sent immediately.
    async fn ready(&mut self) -> Result<(), KafkaError>;

    /// Writes records that store source offsets, and waits for their acknowledgement. A
    /// transactional writer includes them in the open transaction.
    async fn offsets(&mut self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError>;

    /// Commits the transaction. On success, all records are durable. After an error, the
    /// transaction may or may not be committed, unless the error says which.
    async fn commit(&mut self) -> Result<(), KafkaError>;

    /// Aborts the transaction. Does nothing for an at-least-once writer.
    ///
    /// Records sent since the last `commit` never become visible, even if [`Self::acknowledged`]
    /// reports them.
    async fn abort(&mut self) -> Result<(), KafkaError> {
        Ok(())
    }
}

/// Creates an at-least-once writer: an idempotent producer with `acks=all`. Spawns a task, so it
/// must be called within a Tokio runtime.
///
/// # Errors
/// Currently never fails. An unreachable cluster is reported when the writer is used.
pub fn at_least_once(settings: &WriterSettings) -> Result<Box<dyn Writer>, KafkaError> {
    Ok(Box::new(AtLeastOnce::start(settings, BrokerFilter::default())))
}

/// Creates a transactional writer if the settings enable transactions, and otherwise calls
/// [`at_least_once`].
///
/// # Errors
/// See [`at_least_once`].
pub fn writer(settings: &WriterSettings) -> Result<Box<dyn Writer>, KafkaError> {
    Ok(restricted_writer(settings, BrokerFilter::default()))
}

/// Like [`writer`], but connects only to the brokers that the filter allows.
pub fn restricted_writer(settings: &WriterSettings, brokers: BrokerFilter) -> Box<dyn Writer> {
    match &settings.transactions {
        None => Box::new(AtLeastOnce::start(settings, brokers)),
        Some(transactions) => Box::new(Transactional::start(settings, transactions, brokers)),
    }
}

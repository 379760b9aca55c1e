//! Accepts records and reports their acknowledgements, for both the at-least-once and the
//! transactional writer.
//!
//! Records are encoded into batches on arrival, and a [`Sender`] sends the batches.
//!
//! A permanent failure or a delivery timeout fails the whole writer, so that no later record is
//! written after a failed one. Otherwise the failed record would be rewritten out of order, and
//! readers that detect duplicates by order would drop it (rule P5).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use tokio::task::JoinHandle;

use super::ack_order::InFlightLimits;
use super::partitioner::partition_of;
use super::sender::{PROPAGATION, Sender};
use super::shared_state::{RecordClass, SharedState, State};
use super::transaction_coordinator::TransactionCoordinator;
use crate::network::cluster::{Cluster, Failure};
use crate::network::connection::Limits;
use crate::network::quota::Quota;
use crate::{Acknowledgement, BrokerFilter, KafkaError, OutgoingRecord, WriterSettings};

/// Maximum time that a blocked writer waits before it checks the state again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum batch size in bytes, unless a single record is larger. Larger batches are no more
/// efficient.
const BATCH_BYTES: usize = 512 << 10;

/// Lifetime of a cached partition count. It is limited because partitions can be added.
const PARTITION_COUNT_TTL: Duration = Duration::from_secs(300);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Batches records for the sender task and tracks their acknowledgements.
pub(super) struct Accumulator {
    shared: Arc<SharedState>,
    cluster: Arc<Cluster>,
    sender: JoinHandle<()>,
    /// Partition count of each topic, with the time of the lookup.
    partitions: HashMap<Arc<str>, (i32, Instant)>,
    delivery_timeout: Duration,
    max_request_bytes: usize,
}

/// Creates the cluster connection pool for a writer, with the timeouts and the group lease from
/// `settings`.
pub(super) fn cluster(settings: &WriterSettings, brokers: BrokerFilter) -> Arc<Cluster> {
    let limits = Limits {
        connect: CONNECT_TIMEOUT,
        request: REQUEST_TIMEOUT,
        max_frame: MAX_RESPONSE_BYTES,
        lease: settings.lease.clone(),
        brokers,
        quota: Quota::default(),
    };
    Arc::new(Cluster::new(settings.bootstrap.clone(), limits, settings.delivery_timeout))
}

impl Accumulator {
    /// Starts the sender task. The writer is transactional if `transactions` is set.
    pub(super) fn start(
        settings: &WriterSettings,
        cluster: Arc<Cluster>,
        transactions: Option<Arc<TransactionCoordinator>>,
    ) -> Self {
        let bounds = InFlightLimits {
            records: settings.max_in_flight_records,
            bytes: settings.max_in_flight_bytes,
        };
        let batch = BATCH_BYTES.min(settings.max_request_bytes);
        let shared =
            Arc::new(SharedState::new(bounds, batch, settings.compression, settings.lease.clone()));
        let sender = Sender::new(
            Arc::clone(&shared),
            Arc::clone(&cluster),
            transactions,
            settings.linger,
            settings.delivery_timeout,
        );
        Self {
            shared,
            cluster,
            sender: tokio::spawn(sender.run()),
            partitions: HashMap::new(),
            delivery_timeout: settings.delivery_timeout,
            max_request_bytes: settings.max_request_bytes,
        }
    }

    /// Locks the writer's state. First fails the writer if a record has exceeded the delivery
    /// timeout or the group lease has expired.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.shared.state();
        state.expire(Instant::now(), self.cluster.limits.quota.expiry_age(self.delivery_timeout));
        state
    }

    /// Returns the writer's error, if it has failed.
    pub(super) fn check(&self) -> Result<(), KafkaError> {
        self.state().check()
    }

    async fn enqueue(
        &mut self,
        class: RecordClass,
        record: &OutgoingRecord,
    ) -> Result<u64, KafkaError> {
        self.check_size(record)?;
        let partition = match record.partition {
            Some(partition) => partition,
            None => choose_partition(
                record.key.as_deref(),
                self.cached_partition_count(&record.topic).await?,
            ),
        };
        loop {
            if let Some(sequence) = self.try_enqueue(class, record, partition, Instant::now())? {
                return Ok(sequence);
            }
            self.shared.progress(RECHECK_INTERVAL).await;
        }
    }

    fn check_size(&self, record: &OutgoingRecord) -> Result<(), KafkaError> {
        let size = record.size();
        let limit = self.max_request_bytes;
        if size <= limit {
            return Ok(());
        }
        let detail = format!("a record of {size} bytes exceeds the limit of {limit}");
        let topic = record.topic.as_ref().to_owned();
        Err(KafkaError::Write { topic, code: None, detail, fatal: false })
    }

    /// Returns a record's partition, or `None` if a metadata request is needed.
    fn known_partition(&self, record: &OutgoingRecord, now: Instant) -> Option<i32> {
        record.partition.or_else(|| {
            let (count, at) = self.partitions.get(&record.topic)?;
            let is_fresh = now.saturating_duration_since(*at) < PARTITION_COUNT_TTL;
            is_fresh.then(|| choose_partition(record.key.as_deref(), *count))
        })
    }

    /// Appends a record to its batch. Returns `None` while the in-flight limits are reached.
    fn try_enqueue(
        &self,
        class: RecordClass,
        record: &OutgoingRecord,
        partition: i32,
        now: Instant,
    ) -> Result<Option<u64>, KafkaError> {
        let mut state = self.shared.state();
        state.check()?;
        let entered = state.enter(class, record, partition, now);
        if entered.is_none() {
            state.expire(now, self.cluster.limits.quota.expiry_age(self.delivery_timeout));
        }
        drop(state);
        // Wake the sender if the limits are reached, or if the record needs its attention.
        if entered.is_none_or(|(_, must_wake)| must_wake) {
            self.shared.work.notify_one();
        }
        Ok(entered.map(|(sequence, _)| sequence))
    }

    /// Returns a topic's partition count, from the cache if it is fresh.
    async fn cached_partition_count(&mut self, topic: &Arc<str>) -> Result<i32, KafkaError> {
        if let Some((count, at)) = self.partitions.get(topic)
            && at.elapsed() < PARTITION_COUNT_TTL
        {
            return Ok(*count);
        }

        let cluster = &self.cluster;
        let began = Instant::now();
        let count = cluster.persist(|| async {
            cluster.partition_count(topic).await.map_err(|failure| match failure {
                Failure::Final(unknown @ KafkaError::UnknownPartition { .. })
                    if began.elapsed() < PROPAGATION =>
                {
                    Failure::Transient(unknown)
                }
                other => other,
            })
        });
        let count = count.await?;
        self.partitions.insert(Arc::clone(topic), (count, Instant::now()));
        Ok(count)
    }

    /// Enqueues a record and returns its sequence number. Waits while too many records are
    /// unacknowledged.
    pub(super) async fn send(&mut self, record: &OutgoingRecord) -> Result<u64, KafkaError> {
        self.enqueue(RecordClass::Records, record).await
    }

    /// Enqueues a record and returns its sequence number, or returns `None` if that would require
    /// waiting.
    pub(super) fn try_send(&self, record: &OutgoingRecord) -> Result<Option<u64>, KafkaError> {
        self.check_size(record)?;
        // Read the clock only once, because it is a notable part of the cost per record.
        let now = Instant::now();
        match self.known_partition(record, now) {
            Some(partition) => self.try_enqueue(RecordClass::Records, record, partition, now),
            None => Ok(None),
        }
    }

    /// Returns the acknowledgements that have arrived since the last call, in send order.
    pub(super) fn acknowledged(&self) -> Result<Vec<Acknowledgement>, KafkaError> {
        let reported = self.state().ack_order(RecordClass::Records).report();
        if reported.is_empty() {
            self.check()?;
        }
        Ok(reported)
    }

    /// Waits until an acknowledgement is available or no record is outstanding.
    pub(super) async fn ready(&self) -> Result<(), KafkaError> {
        loop {
            {
                let mut state = self.state();
                let records = state.ack_order(RecordClass::Records);
                if records.has_reportable() || records.is_settled() {
                    return Ok(());
                }
                state.check()?;
                // The caller adds no record while it waits, so lingering would gain nothing.
                state.hurry();
            }
            self.shared.work.notify_one();
            self.shared.progress(RECHECK_INTERVAL).await;
        }
    }

    /// Writes records that store source offsets, and waits until the broker acknowledges them.
    pub(super) async fn offsets(&mut self, records: &[OutgoingRecord]) -> Result<(), KafkaError> {
        for record in records {
            self.enqueue(RecordClass::Offsets, record).await?;
        }
        self.settle(RecordClass::Offsets).await?;
        self.shared.state().ack_order(RecordClass::Offsets).report();
        Ok(())
    }

    /// Waits for progress from the sender, for at most `RECHECK_INTERVAL`.
    pub(super) async fn progress(&self) {
        self.shared.progress(RECHECK_INTERVAL).await;
    }

    /// Waits until the broker has acknowledged all records of the class `class`: data records or
    /// offset records.
    pub(super) async fn settle(&self, class: RecordClass) -> Result<(), KafkaError> {
        loop {
            {
                let mut state = self.state();
                state.check()?;
                if state.ack_order(class).is_settled() {
                    return Ok(());
                }
                state.hurry();
            }
            self.shared.work.notify_one();
            self.shared.progress(RECHECK_INTERVAL).await;
        }
    }
}

/// Chooses a partition by the key's hash, or at random if there is no key.
fn choose_partition(key: Option<&[u8]>, count: i32) -> i32 {
    match key {
        Some(key) => partition_of(key, count),
        None => rand::random_range(0..count.max(1)),
    }
}

impl Drop for Accumulator {
    fn drop(&mut self) {
        self.sender.abort();
    }
}

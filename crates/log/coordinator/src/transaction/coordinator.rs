//! The transaction coordinator, which tracks each transactional id's producer and transaction
//! state.
//!
//! A response is sent only after its state change is durable in `__transaction_state`. When a
//! transaction ends, a separate task writes a commit or abort marker to each of its partitions (see
//! `markers.rs`). That work is resumed after a crash.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_protocol::{ErrorCode, TopicPartition};
use highwater_storage::{Log, now_ms};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::counters;
use super::metadata::{Init, Producer, TransactionMetadata, TransactionResult, TransactionState};
use super::record::{self, MAX_STATE_BYTES};
use super::transactional_id::TransactionalId;
use crate::blocking::blocking;
use crate::state_topic::is_storable;
use crate::tasks::{Spawner, Tasks};
use crate::{CoordinatorError, GroupRegistry, StateRecord, StateTopic, Written};

/// Name of the topic that stores the state of transactional ids.
pub const TRANSACTION_STATE: &str = "__transaction_state";

/// Maximum time that an EndTxn request waits for the transaction's markers to be written.
///
/// After this time the request succeeds anyway, because the decision to commit or abort is already
/// durable. Without the wait, the producer's next transaction would get a retriable error until the
/// markers are written.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay before [`TransactionCoordinator::add_for_write`] retries after
/// `CONCURRENT_TRANSACTIONS`.
const ADD_RETRY_DELAY: Duration = Duration::from_millis(5);

/// Maximum time that a request waits at startup for the transaction state to load. After this time,
/// the request gets a retriable error.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Limits and intervals of the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionsConfig {
    /// Maximum transaction timeout that a producer may request: Kafka's
    /// `transaction.max.timeout.ms`.
    pub max_timeout: Duration,
    /// Idle time after which a transactional id expires: Kafka's `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// Maximum number of transactional ids.
    pub max_ids: usize,
    /// Maximum memory in bytes for all transactional ids and their partitions. Usage is measured
    /// once per `sweep_interval`.
    pub max_total_bytes: usize,
    /// Interval between checks for timed-out transactions and idle ids.
    pub sweep_interval: Duration,
}

impl Default for TransactionsConfig {
    fn default() -> Self {
        Self {
            max_timeout: Duration::from_secs(15 * 60),
            id_expiration: Duration::from_secs(7 * 24 * 60 * 60),
            max_ids: 100_000,
            max_total_bytes: 256 << 20,
            sweep_interval: Duration::from_secs(1),
        }
    }
}

/// The transaction coordinator. Clones share it, and its tasks stop when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct TransactionCoordinator {
    pub(crate) shared: Arc<Shared>,
    pub(crate) tasks: Arc<Tasks>,
}

/// The state that the coordinator's handles and background tasks share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) log: Log,
    pub(crate) groups: Arc<GroupRegistry>,
    pub(crate) topic: StateTopic,
    pub(crate) config: TransactionsConfig,
    pub(crate) spawner: Spawner,
    /// All transactional ids; `None` until they are loaded.
    pub(crate) ids: Mutex<Option<Ids>>,
    /// Becomes true once the ids are loaded.
    pub(crate) loaded: watch::Sender<bool>,
    /// Approximate memory use of all transactional ids in bytes, measured once per
    /// `sweep_interval`.
    pub(crate) bytes: AtomicUsize,
}

pub(crate) type Ids = HashMap<String, Arc<Entry>>;

/// A transactional id and its state, as stored in the map `Shared::ids`. Code that needs both locks
/// must lock the map before it locks an entry.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) transactional_id: String,
    pub(crate) slot: Mutex<TransactionalId>,
    /// Notified when a transaction completes.
    pub(crate) completed: Notify,
}

impl Entry {
    pub(crate) fn new(transactional_id: String, slot: TransactionalId) -> Arc<Self> {
        Arc::new(Self { transactional_id, slot: Mutex::new(slot), completed: Notify::new() })
    }
}

impl TransactionCoordinator {
    /// Starts the transaction coordinator. In the background, it loads its state and finishes each
    /// commit or abort that the last shutdown interrupted.
    pub(crate) fn start(log: Log, groups: Arc<GroupRegistry>, config: TransactionsConfig) -> Self {
        let tasks = Tasks::new();
        let shared = Arc::new(Shared {
            topic: StateTopic::new(log.clone(), TRANSACTION_STATE),
            log,
            groups,
            config,
            spawner: tasks.spawner(),
            ids: Mutex::new(None),
            loaded: watch::Sender::new(false),
            bytes: AtomicUsize::new(0),
        });
        shared.spawner.spawn(Arc::clone(&shared).run());
        Self { shared, tasks }
    }

    /// Returns the coordinator's limits.
    pub fn config(&self) -> &TransactionsConfig {
        &self.shared.config
    }

    /// Handles InitProducerId and returns the producer id and epoch.
    ///
    /// With a transactional id, the producer that previously used the id is fenced. If that
    /// producer has an open transaction, the request gets a retriable error until the transaction
    /// is aborted.
    ///
    /// `resumes` is the current id and epoch of a producer that needs a new epoch to recover from
    /// an error (KIP-360).
    ///
    /// # Errors
    /// Returns Kafka's error codes for this request.
    pub async fn init_producer_id(
        &self,
        transactional_id: Option<String>,
        timeout_ms: i32,
        resumes: Option<Producer>,
    ) -> Result<Producer, ErrorCode> {
        let shared = Arc::clone(&self.shared);
        let Some(id) = transactional_id else {
            let given = blocking(move || shared.new_producer_id()).await;
            return given.map(|id| Producer { id, epoch: 0 });
        };
        if id.is_empty() || !is_storable(&id) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        self.shared.check_timeout(timeout_ms)?;
        self.loaded().await;
        let init = Init { timeout_ms, resumes, now_ms: now_ms() };
        self.finish(async move { shared.init(id, init).await }).await
    }

    /// Handles AddPartitionsToTxn, starting a transaction if none is open. Does not check that the
    /// partitions exist.
    ///
    /// # Errors
    /// Returns Kafka's error codes for this request.
    pub async fn add_partitions(
        &self,
        transactional_id: &str,
        producer: Producer,
        partitions: BTreeSet<TopicPartition>,
    ) -> Result<(), ErrorCode> {
        self.loaded().await;
        let entry = self.shared.find(transactional_id)?;
        self.shared.check_room()?;
        let shared = Arc::clone(&self.shared);
        self.finish(async move {
            let plan = move |slot: &mut TransactionalId| slot.add(producer, partitions, now_ms());
            shared.change(entry, plan).await.map(|_| ())
        })
        .await
    }

    /// Adds partitions to the producer's transaction on behalf of a Produce or TxnOffsetCommit
    /// request.
    ///
    /// In transaction protocol version 2, clients do not send AddPartitionsToTxn first. The call
    /// waits briefly if the producer's previous transaction is still completing.
    ///
    /// # Errors
    /// See [`Self::add_partitions`].
    pub async fn add_for_write(
        &self,
        transactional_id: &str,
        producer: Producer,
        mut partitions: BTreeSet<TopicPartition>,
    ) -> Result<(), ErrorCode> {
        // Skip the partitions that are already in the transaction.
        partitions.retain(|one| {
            self.verify(transactional_id, producer, &one.topic, one.partition).is_err()
        });
        if partitions.is_empty() {
            return Ok(());
        }
        let deadline = Instant::now() + END_TIMEOUT;
        loop {
            match self.add_partitions(transactional_id, producer, partitions.clone()).await {
                Err(ErrorCode::CONCURRENT_TRANSACTIONS) if Instant::now() < deadline => {
                    sleep(ADD_RETRY_DELAY).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Handles EndTxn. On success, the decision to commit or abort is durable.
    ///
    /// # Errors
    /// Returns Kafka's error codes for this request.
    pub async fn end(
        &self,
        transactional_id: &str,
        producer: Producer,
        result: TransactionResult,
    ) -> Result<(), ErrorCode> {
        self.loaded().await;
        let entry = self.shared.find(transactional_id)?;
        let shared = Arc::clone(&self.shared);
        self.finish(async move {
            let plan = move |slot: &mut TransactionalId| slot.end(producer, result, now_ms());
            if shared.change(Arc::clone(&entry), plan).await?.is_some() {
                shared.write_markers(&entry, result).await;
            }
            Ok(())
        })
        .await
    }

    /// Handles EndTxn in transaction protocol version 2, where ending a transaction also raises the
    /// producer's epoch. Returns the producer id and epoch for the next transaction.
    ///
    /// # Errors
    /// Returns Kafka's error codes for this request.
    pub async fn end_and_bump(
        &self,
        transactional_id: &str,
        producer: Producer,
        result: TransactionResult,
    ) -> Result<Producer, ErrorCode> {
        self.loaded().await;
        let entry = self.shared.find(transactional_id)?;
        let shared = Arc::clone(&self.shared);
        self.finish(async move {
            // Taken under the lock: a later state may belong to a producer that fenced this one.
            let (sender, next_producer) = oneshot::channel();
            let ids = Arc::clone(&shared);
            let plan = move |slot: &mut TransactionalId| {
                let new_id = || ids.new_producer_id();
                let (producer, next) = slot.end_and_bump(producer, result, now_ms(), new_id)?;
                let _ = sender.send(producer);
                Ok(next)
            };
            if shared.change(Arc::clone(&entry), plan).await?.is_some() {
                shared.write_markers(&entry, result).await;
            }
            next_producer.await.map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)
        })
        .await
    }

    /// Checks that the producer's transaction is open and includes this partition. Produce calls
    /// this for a transaction's first batch in each partition (KIP-890, part 1).
    ///
    /// # Errors
    /// Returns `TRANSACTION_ABORTABLE` if the partition was not added, and
    /// `CONCURRENT_TRANSACTIONS` if the transaction is ending. Can also return `PRODUCER_FENCED`,
    /// `INVALID_PRODUCER_ID_MAPPING` or a loading error.
    pub fn verify(
        &self,
        transactional_id: &str,
        producer: Producer,
        topic: &str,
        partition: i32,
    ) -> Result<(), ErrorCode> {
        let partition = TopicPartition::new(topic, partition);
        let entry = self.shared.find(transactional_id)?;
        let slot = entry.slot.lock();
        slot.verify(producer, &partition)
    }

    /// Waits until the transactional ids are loaded, but for at most one second. A normal startup
    /// loads them within that time.
    pub async fn loaded(&self) {
        let mut loaded = self.shared.loaded.subscribe();
        let _ = timeout(LOAD_TIMEOUT, loaded.wait_for(|loaded| *loaded)).await;
    }

    async fn finish<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ErrorCode>> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let done = self.shared.spawner.finish(work).await;
        done.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
    }
}

impl Entry {
    /// Waits until the markers of this transactional id's commit or abort are all written. Returns
    /// at once if no commit or abort is in progress.
    async fn completion(&self) {
        loop {
            // Create the future before the check, so that no notification is missed.
            let completed = self.completed.notified();
            let ending = |metadata: &TransactionMetadata| metadata.state.ending().is_some();
            if !self.slot.lock().metadata().is_some_and(ending) {
                return;
            }
            completed.await;
        }
    }
}

impl Shared {
    /// Starts a task that writes the markers of a committed or aborted transaction. Waits up to
    /// [`END_TIMEOUT`] for the transaction to complete.
    async fn write_markers(self: &Arc<Self>, entry: &Arc<Entry>, result: TransactionResult) {
        counters::ended(result);
        self.complete_later(entry);
        let _ = timeout(END_TIMEOUT, entry.completion()).await;
    }

    fn check_timeout(&self, timeout_ms: i32) -> Result<(), ErrorCode> {
        let max_ms = i64::try_from(self.config.max_timeout.as_millis()).unwrap_or(i64::MAX);
        if timeout_ms > 0 && i64::from(timeout_ms) <= max_ms {
            return Ok(());
        }
        Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT)
    }

    /// Allocates a producer id. Blocks on disk I/O.
    fn new_producer_id(&self) -> Result<i64, ErrorCode> {
        self.log.next_producer_id().map_err(|error| log_storage_error(&error.into()))
    }

    /// Looks up an existing transactional id.
    pub(crate) fn find(&self, transactional_id: &str) -> Result<Arc<Entry>, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let ids = self.ids.lock();
        let ids = ids.as_ref().ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        ids.get(transactional_id).cloned().ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
    }

    /// Fails with `POLICY_VIOLATION` if the transactional ids use more memory than
    /// `max_total_bytes`.
    fn check_room(&self) -> Result<(), ErrorCode> {
        let most = self.config.max_total_bytes;
        if self.bytes.load(Ordering::Relaxed) <= most {
            return Ok(());
        }
        tracing::error!(
            most,
            "transaction state has reached its size limit; additions are rejected"
        );
        Err(ErrorCode::POLICY_VIOLATION)
    }

    fn find_or_create(&self, transactional_id: &str) -> Result<Arc<Entry>, ErrorCode> {
        let mut ids = self.ids.lock();
        let ids = ids.as_mut().ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        if let Some(entry) = ids.get(transactional_id) {
            return Ok(Arc::clone(entry));
        }

        self.check_room()?;
        if ids.len() >= self.config.max_ids {
            tracing::error!(
                transactional_id,
                most = self.config.max_ids,
                "the limit on transactional ids is reached; new ids are rejected"
            );
            return Err(ErrorCode::POLICY_VIOLATION);
        }

        let entry = Entry::new(transactional_id.to_owned(), TransactionalId::default());
        ids.insert(transactional_id.to_owned(), Arc::clone(&entry));
        Ok(entry)
    }

    async fn init(self: Arc<Self>, id: String, init: Init) -> Result<Producer, ErrorCode> {
        loop {
            let entry = self.find_or_create(&id)?;
            let ids = Arc::clone(&self);
            let plan = move |slot: &mut TransactionalId| {
                if slot.is_forgotten() {
                    return Ok(None);
                }
                slot.init(init, || ids.new_producer_id()).map(Some)
            };
            let written = self.change(Arc::clone(&entry), plan).await;
            self.drop_unused(&entry);
            // The id was removed after the lookup, so look it up again.
            let Some(metadata) = written? else { continue };
            if metadata.state == TransactionState::Empty {
                return Ok(metadata.producer);
            }

            // The previous producer's transaction is being aborted. The client retries afterwards.
            counters::fenced();
            self.complete_later(&entry);
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
    }

    /// Removes a transactional id from memory if no producer id was ever assigned to it.
    fn drop_unused(&self, entry: &Arc<Entry>) {
        let mut ids = self.ids.lock();
        if let Some(ids) = ids.as_mut()
            && entry.slot.lock().forget_unused()
            && ids.get(&entry.transactional_id).is_some_and(|known| Arc::ptr_eq(known, entry))
        {
            ids.remove(&entry.transactional_id);
        }
    }

    /// Changes a transactional id's state. `plan` computes the new state, which is written to
    /// `__transaction_state` and applied in memory once it is durable.
    ///
    /// Returns the new state, or `None` if `plan` found nothing to change.
    pub(super) async fn change(
        self: &Arc<Self>,
        entry: Arc<Entry>,
        plan: impl FnOnce(&mut TransactionalId) -> Result<Option<TransactionMetadata>, ErrorCode>
        + Send
        + 'static,
    ) -> Result<Option<TransactionMetadata>, ErrorCode> {
        let shared = Arc::clone(self);
        let planned = Arc::clone(&entry);
        let written = blocking(move || shared.plan_and_append(&planned, plan)).await?;
        let Some((next, written)) = written else { return Ok(None) };
        let durable = written.durable().await;
        let mut slot = entry.slot.lock();
        let was_open = slot.is_open();
        match durable {
            Ok(()) => slot.apply_change(),
            Err(error) => {
                slot.discard_change();
                return Err(log_storage_error(&error));
            }
        }
        counters::update_open_gauge(was_open, slot.is_open());
        Ok(Some(next))
    }

    /// Runs `plan` and appends the state that it returns, without waiting for an fsync. Blocks on
    /// disk I/O.
    pub(super) fn plan_and_append(
        &self,
        entry: &Entry,
        plan: impl FnOnce(&mut TransactionalId) -> Result<Option<TransactionMetadata>, ErrorCode>,
    ) -> Result<Option<(TransactionMetadata, Written)>, ErrorCode> {
        let Some(next) = plan(&mut entry.slot.lock())? else { return Ok(None) };
        match self.append(record::record(&entry.transactional_id, &next)) {
            Ok(written) => Ok(Some((next, written))),
            Err(error) => {
                entry.slot.lock().discard_change();
                Err(error)
            }
        }
    }

    /// Appends a state record, rejecting one that is too large. Blocks on disk I/O.
    pub(crate) fn append(&self, record: StateRecord) -> Result<Written, ErrorCode> {
        if record.value.as_ref().is_some_and(|value| value.len() > MAX_STATE_BYTES) {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        self.topic.append(&[record], None, now_ms()).map_err(|error| log_storage_error(&error))
    }
}

/// Logs a storage error and returns its Kafka error code. The details are logged because the client
/// receives only the code.
pub(crate) fn log_storage_error(error: &CoordinatorError) -> ErrorCode {
    tracing::error!(code = error.code(), %error, "could not store a transaction state change");
    error.kafka_code()
}

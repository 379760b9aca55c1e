//! The transaction coordinator's background work: loads the state, aborts timed-out transactions
//! and expires idle transactional ids.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_net::Backoff;
use highwater_storage::now_ms;
use tokio::time::sleep;

use super::coordinator::{Entry, Ids, Shared, log_storage_error};
use super::counters;
use super::record::{self, TransactionLogRecord};
use super::transactional_id::TransactionalId;
use crate::blocking::blocking;
use crate::{CoordinatorError, StateEntry};

/// Maximum number of tombstones per batch.
const TOMBSTONES_PER_BATCH: usize = 1000;

impl Shared {
    /// Loads the transaction state, then periodically aborts timed-out transactions and expires
    /// idle transactional ids. Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        self.load().await;
        loop {
            sleep(self.config.sweep_interval).await;
            self.sweep(now_ms()).await;
        }
    }

    async fn load(self: &Arc<Self>) {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));
        loop {
            let shared = Arc::clone(self);
            match blocking(move || shared.read_back()).await {
                Ok(ids) => return self.install_ids(ids),
                Err(error) => {
                    let code = error.code();
                    tracing::error!(code, %error, "transactions are unavailable because their state cannot be read");
                }
            }
            backoff.wait().await;
        }
    }

    /// Reads all transactional ids from the state topic. Blocks on disk I/O.
    fn read_back(&self) -> Result<Ids, CoordinatorError> {
        let mut ids = Ids::new();
        self.topic.read_back(|entry| {
            let StateEntry::Record { record, .. } = entry else { return Ok(()) };
            let Some(TransactionLogRecord { transactional_id: id, metadata }) =
                record::parse(&record)?
            else {
                return Ok(());
            };
            match metadata.map(TransactionalId::stored) {
                Some(slot) => ids.insert(id.clone(), Entry::new(id, slot)),
                None => ids.remove(&id),
            };
            Ok(())
        })?;
        Ok(ids)
    }

    /// Makes the loaded transactional ids available to requests, and resumes each commit or abort
    /// whose markers may not all be written.
    fn install_ids(self: &Arc<Self>, ids: Ids) {
        let mut ending = Vec::new();
        for entry in ids.values() {
            let slot = entry.slot.lock();
            counters::update_open_gauge(false, slot.is_open());
            if slot.metadata().is_some_and(|metadata| metadata.state.ending().is_some()) {
                ending.push(Arc::clone(entry));
            }
        }
        counters::ids(ids.len());
        *self.ids.lock() = Some(ids);
        self.loaded.send_replace(true);
        for entry in ending {
            self.complete_later(&entry);
        }
    }

    fn entries(&self) -> Vec<Arc<Entry>> {
        let ids = self.ids.lock();
        ids.iter().flat_map(|ids| ids.values().cloned()).collect()
    }

    /// Aborts timed-out transactions, expires idle ids and measures memory use.
    pub(super) async fn sweep(self: &Arc<Self>, now_ms: i64) {
        let since_ms = now_ms.saturating_sub(millis(self.config.id_expiration));
        let mut idle = Vec::new();
        let mut bytes = 0;
        for entry in self.entries() {
            let (timed_out, expired) = {
                let mut slot = entry.slot.lock();
                bytes += entry.transactional_id.len() + slot.bytes();
                let metadata = slot.metadata();
                let timed_out = metadata.is_some_and(|metadata| metadata.is_timed_out(now_ms));
                (timed_out, slot.expire(since_ms))
            };
            if expired {
                idle.push(entry);
            } else if timed_out {
                self.abort(entry, now_ms).await;
            }
        }

        self.bytes.store(bytes, Ordering::Relaxed);
        for batch in idle.chunks(TOMBSTONES_PER_BATCH) {
            self.delete_ids(batch).await;
        }
        counters::ids(self.ids.lock().as_ref().map_or(0, Ids::len));
    }

    async fn abort(self: &Arc<Self>, entry: Arc<Entry>, now_ms: i64) {
        let plan = move |slot: &mut TransactionalId| Ok(slot.time_out(now_ms));
        // If the write fails, the next sweep retries it.
        let Ok(Some(fenced)) = self.change(Arc::clone(&entry), plan).await else { return };
        tracing::warn!(
            transactional_id = entry.transactional_id,
            producer_id = fenced.producer.id,
            timeout_ms = fenced.timeout_ms,
            "aborting a transaction that exceeded its producer's transaction timeout"
        );
        counters::timed_out();
        self.complete_later(&entry);
    }

    /// Deletes idle transactional ids. Writes their tombstones, and removes the ids from memory
    /// once the tombstones are durable.
    async fn delete_ids(self: &Arc<Self>, idle: &[Arc<Entry>]) {
        let records: Vec<_> =
            idle.iter().map(|entry| record::tombstone(&entry.transactional_id)).collect();
        let shared = Arc::clone(self);
        let appended = blocking(move || shared.topic.append(&records, None, now_ms())).await;
        let stored = match appended {
            Ok(written) => written.durable().await,
            Err(error) => Err(error),
        };
        if let Err(error) = &stored {
            log_storage_error(error);
        }

        let mut ids = self.ids.lock();
        for entry in idle {
            let mut slot = entry.slot.lock();
            if stored.is_err() {
                slot.discard_change();
                continue;
            }
            slot.apply_change();
            if let Some(ids) = ids.as_mut() {
                ids.remove(&entry.transactional_id);
            }
        }
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

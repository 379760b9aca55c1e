//! Completes a transaction by writing a durable commit or abort marker to each of its partitions.
//!
//! Writes are retried until they succeed, even if a partition is offline or has had an I/O error.
//! Partitions of deleted topics are skipped.
//!
//! After a crash or an error, a marker may be written twice. Readers ignore the second marker,
//! because the first one already ended the transaction.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_net::Backoff;
use highwater_protocol::TopicPartition;
use highwater_storage::{Appended, EndMarker, LogError, MarkerKind, Partition, now_ms};

use super::coordinator::{Entry, Shared};
use super::metadata::{TransactionMetadata, TransactionResult};
use super::transactional_id::TransactionalId;
use crate::CoordinatorError;
use crate::blocking::blocking;
use crate::group::registry::CONSUMER_OFFSETS;

/// Number of failed attempts after which a warning is logged.
const WARN_AFTER_ATTEMPTS: u32 = 5;

/// The result of appending a marker to one partition.
enum MarkerAppend {
    Written(Arc<Partition>, Appended),
    /// The partition needs no marker.
    Needless,
    Failed(String),
}

impl From<TransactionResult> for MarkerKind {
    fn from(result: TransactionResult) -> Self {
        match result {
            TransactionResult::Commit => Self::Commit,
            TransactionResult::Abort => Self::Abort,
        }
    }
}

impl Shared {
    /// Spawns a task that writes the markers and completes the transaction.
    pub(super) fn complete_later(self: &Arc<Self>, entry: &Arc<Entry>) {
        let shared = Arc::clone(self);
        let entry = Arc::clone(entry);
        self.spawner.spawn(async move { shared.complete(&entry).await });
    }

    async fn complete(self: Arc<Self>, entry: &Arc<Entry>) {
        let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        loop {
            let Some(metadata) = entry.slot.lock().metadata().cloned() else { return };
            let Some(result) = metadata.state.ending() else { return };
            let mut failure = self.mark_all(entry, &metadata, result.into()).await;
            if failure.is_none() {
                match self.append_completion(entry).await {
                    Ok(()) => return,
                    Err(error) => failure = Some(error),
                }
            }

            if let Some(reason) = failure.filter(|_| backoff.attempts() == WARN_AFTER_ATTEMPTS) {
                let transactional_id = &entry.transactional_id;
                tracing::warn!(
                    transactional_id,
                    reason,
                    "cannot complete a transaction yet; retrying"
                );
            }
            backoff.wait().await;
        }
    }

    /// Writes a commit or abort marker to each partition of the transaction that has none yet.
    /// Returns an error message if a write failed.
    async fn mark_all(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        metadata: &TransactionMetadata,
        kind: MarkerKind,
    ) -> Option<String> {
        let marker = EndMarker {
            producer_id: metadata.producer.id,
            producer_epoch: metadata.producer.epoch,
            kind,
            coordinator_epoch: self.epoch(),
        };

        // The marker for `__consumer_offsets` must go through the group coordinator.
        let (offsets, partitions): (Vec<_>, Vec<_>) = metadata
            .partitions
            .iter()
            .cloned()
            .partition(|topic_partition| &*topic_partition.topic == CONSUMER_OFFSETS);
        let shared = Arc::clone(self);
        let marked = blocking(move || {
            let mark = |topic_partition: TopicPartition| {
                let marked = shared.mark(&topic_partition, marker);
                (topic_partition, marked)
            };
            partitions.into_iter().map(mark).collect::<Vec<_>>()
        });
        let mut failure = None;
        for (partition, marked) in join_all(marked.await.into_iter().map(wait_until_durable)).await
        {
            match marked {
                Ok(()) => entry.slot.lock().marked(&partition),
                Err(reason) => failure = Some(reason),
            }
        }

        for partition in offsets {
            match self.end_offsets(marker).await {
                Ok(()) => entry.slot.lock().marked(&partition),
                Err(error) => failure = Some(error.to_string()),
            }
        }
        failure
    }

    /// Returns the coordinator epoch, which is the leader epoch of the state topic's partition.
    pub(super) fn epoch(&self) -> i32 {
        self.topic.existing().map_or(0, |partition| partition.watermarks_now().leader_epoch)
    }

    /// Writes a transaction marker to `__consumer_offsets` through the group coordinator. The group
    /// coordinator then applies or discards the offsets that the transaction committed.
    async fn end_offsets(&self, marker: EndMarker) -> Result<(), CoordinatorError> {
        match self.groups.end_transaction(marker).await {
            // Retry with the partition's coordinator epoch. `append` explains why that is safe.
            Err(CoordinatorError::Log(LogError::CoordinatorFenced { current, .. })) => {
                let marker = EndMarker { coordinator_epoch: current, ..marker };
                self.groups.end_transaction(marker).await
            }
            Err(CoordinatorError::Log(error)) if is_needless(&error) => Ok(()),
            other => other,
        }
    }

    /// Appends a marker to one partition. Blocks on disk I/O.
    fn mark(&self, topic_partition: &TopicPartition, marker: EndMarker) -> MarkerAppend {
        let Some(partition) = self.log.partition(&topic_partition.topic, topic_partition.partition)
        else {
            return MarkerAppend::Needless;
        };
        match append(&partition, marker) {
            Ok(appended) => MarkerAppend::Written(partition, appended),
            Err(error) if is_needless(&error) => MarkerAppend::Needless,
            Err(error) => MarkerAppend::Failed(error.to_string()),
        }
    }

    /// Appends the record that marks a transaction as complete, without waiting for an fsync.
    ///
    /// If a crash loses the record, the transaction's markers are only written again. The
    /// producer's next state change comes later in the same log, so its fsync also covers this
    /// record.
    async fn append_completion(self: &Arc<Self>, entry: &Arc<Entry>) -> Result<(), String> {
        let shared = Arc::clone(self);
        let noted = Arc::clone(entry);
        let plan = |slot: &mut TransactionalId| Ok(slot.complete(now_ms()));
        let written = blocking(move || shared.plan_and_append(&noted, plan)).await;
        written.map_err(|error| error.to_string())?;
        let mut slot = entry.slot.lock();
        let was_open = slot.is_open();
        slot.apply_change();
        crate::transaction::counters::update_open_gauge(was_open, slot.is_open());
        drop(slot);
        entry.completed.notify_waiters();
        Ok(())
    }
}

/// Returns true if `error` shows that the partition needs no transaction marker. Either the topic
/// was deleted, or an operator already ended the transaction with a newer producer epoch.
fn is_needless(error: &LogError) -> bool {
    if let LogError::InvalidProducerEpoch { .. } = error {
        tracing::error!(%error, "skipped a transaction marker");
        return true;
    }
    matches!(error, LogError::UnknownPartition { .. })
}

/// Appends a transaction marker. If the partition has seen a higher coordinator epoch than the
/// marker's, retries with that epoch.
///
/// This is safe because no other coordinator exists. A higher epoch can only come from a marker
/// that an operator wrote, or from one that is older than the current `__transaction_state` topic.
fn append(partition: &Partition, marker: EndMarker) -> Result<Appended, LogError> {
    match partition.append_marker(marker, now_ms()) {
        Err(LogError::CoordinatorFenced { current, .. }) => {
            let marker = EndMarker { coordinator_epoch: current, ..marker };
            partition.append_marker(marker, now_ms())
        }
        other => other,
    }
}

/// Waits until a marker is durable.
async fn wait_until_durable(
    (topic_partition, marked): (TopicPartition, MarkerAppend),
) -> (TopicPartition, Result<(), String>) {
    let outcome = match marked {
        MarkerAppend::Written(partition, appended) => match partition.durable(&appended).await {
            Ok(()) | Err(LogError::UnknownPartition { .. }) => Ok(()),
            Err(error) => Err(error.to_string()),
        },
        MarkerAppend::Needless => Ok(()),
        MarkerAppend::Failed(reason) => Err(reason),
    };
    (topic_partition, outcome)
}

//! Writes records, and commits them with the state that covers them.

use std::time::Duration;

use highwater_cdc::apply::Applied;
use highwater_kafka_client::{OutgoingRecord, Writer};
use tokio::time::{Instant, timeout};

use crate::cluster::RemoteTopic;
use crate::error::{Result, cluster_error};
use crate::settings::KafkaSinkSettings;
use crate::state::{CheckpointNotes, OwnedCheckpoint, StateKey, StateOwner};

const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of records after which `send` yields to other tasks, such as the producer's sender.
const YIELD_RECORDS: u64 = 512;

const MIN_BATCH_BYTES: usize = 4 << 20;
/// Nothing is sent while a transaction commits, so a backlog needs large batches.
const MAX_BATCH_BYTES: usize = 10 << 20;
/// The growth of a batch for each second of the transaction's timeout.
const BATCH_BYTES_PER_SECOND: usize = 256 << 10;

/// Returns the size at which a batch ends. Most of a batch can be buffered before the clock shows that
/// the cluster is slow, and must then arrive within the timeout. So a short timeout gets small batches.
pub(super) fn batch_bytes(transaction_timeout: Option<Duration>) -> usize {
    let Some(limit) = transaction_timeout else { return MAX_BATCH_BYTES };
    let bytes = BATCH_BYTES_PER_SECOND.saturating_mul(limit.as_secs() as usize);
    bytes.clamp(MIN_BATCH_BYTES, MAX_BATCH_BYTES)
}

pub(super) struct TargetTransaction {
    pub(super) state_topic: RemoteTopic,
    writer: Box<dyn Writer>,
    owner: StateOwner,
    is_events: bool,
    /// `None` for at-least-once delivery.
    timeout: Option<Duration>,
    /// The time of the first uncommitted record.
    began: Option<Instant>,
    /// The batch's records, if they wait until the registry has accepted all their schemas.
    staged: Option<Vec<OutgoingRecord>>,
}

impl TargetTransaction {
    pub(super) fn new(
        writer: Box<dyn Writer>,
        state_topic: RemoteTopic,
        owner: StateOwner,
        settings: &KafkaSinkSettings,
    ) -> Self {
        Self {
            state_topic,
            writer,
            owner,
            is_events: settings.is_events,
            timeout: settings.transaction_timeout,
            began: None,
            staged: settings.is_avro().then(Vec::new),
        }
    }

    /// Returns true if a failure would now make some consumers get records twice.
    pub(super) const fn has_sent(&self) -> bool {
        self.began.is_some()
    }

    /// Sends the record of a change, at the latest in [`Self::send_staged`].
    pub(super) async fn stage(&mut self, record: OutgoingRecord) -> Result<()> {
        if let Some(staged) = &mut self.staged {
            staged.push(record);
            return Ok(());
        }
        self.send(record).await
    }

    pub(super) async fn send_staged(&mut self) -> Result<()> {
        let records = self.staged.as_mut().map(std::mem::take).unwrap_or_default();
        for record in records {
            self.send(record).await?;
        }
        Ok(())
    }

    pub(super) const fn is_atomic(&self) -> bool {
        self.timeout.is_some()
    }

    /// Returns true if the cluster would soon abort the open transaction.
    pub(super) fn must_split(&self) -> bool {
        self.has_used_timeout(2)
    }

    /// Returns true if the next source transaction should get a Kafka transaction of its own, so
    /// that earlier ones do not cause its split.
    pub(super) fn is_slow(&self) -> bool {
        self.has_used_timeout(32)
    }

    fn has_used_timeout(&self, divisor: u32) -> bool {
        let times = self.began.zip(self.timeout);
        times.is_some_and(|(began, timeout)| began.elapsed() >= timeout / divisor)
    }

    pub(super) async fn send(&mut self, record: OutgoingRecord) -> Result<()> {
        self.began.get_or_insert_with(Instant::now);
        let sequence = match self.writer.try_send(&record).map_err(cluster_error)? {
            Some(sequence) => sequence,
            None => self.writer.send(record).await.map_err(cluster_error)?,
        };

        if sequence % YIELD_RECORDS == 0 {
            // The writer keeps each acknowledgement until it is collected.
            self.writer.acknowledged().map_err(cluster_error)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Writes records of the state topic. Without transactions, all earlier records come first.
    pub(super) async fn store(&mut self, state: Vec<OutgoingRecord>) -> Result<()> {
        if !self.is_atomic() {
            self.writer.commit().await.map_err(cluster_error)?;
        }
        self.writer.offsets(state).await.map_err(cluster_error)
    }

    pub(super) async fn commit(
        &mut self,
        mut state: Vec<OutgoingRecord>,
        applied: &Applied,
        notes: CheckpointNotes,
    ) -> Result<()> {
        let checkpoint = OwnedCheckpoint {
            owner: self.owner.clone(),
            position: applied.into(),
            is_events: self.is_events,
            notes,
        };
        state.push(StateKey::Checkpoint.record(&self.state_topic.name, Some(&checkpoint)));

        self.store(state).await?;
        self.writer.commit().await.map_err(cluster_error)?;
        self.began = None;
        Ok(())
    }

    /// Aborts the open transaction, to unblock the consumers that wait for it. If that fails, its timeout
    /// or the next task aborts it.
    pub(super) async fn abort(&mut self) {
        let _ = timeout(ABORT_TIMEOUT, self.writer.abort()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_timeout_gets_small_batches() {
        for (seconds, mebibytes) in [(Some(1), 4), (Some(32), 8), (Some(60), 10), (None, 10)] {
            assert_eq!(batch_bytes(seconds.map(Duration::from_secs)), mebibytes << 20);
        }
    }
}

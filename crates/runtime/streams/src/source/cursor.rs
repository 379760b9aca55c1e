//! Reads a topic partition continuously. The cursor waits for new records and retries during brief
//! outages. It reports deleted records and a truncated or recreated topic.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cdc::baseline::Baselines;
use highwater_cdc::columns::Concealment;
use highwater_connector::ConnectorError;
use highwater_kafka_client::{Fetched, KafkaError, OffsetSpec, ReadRecord, Watermarks};
use highwater_net::Backoff;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use super::log::{Log, OFFSET_OUT_OF_RANGE, TopicPartition};
use crate::config::Limits;

/// The header that marks a record with values that its source has since begun to hide.
const CONCEALED: &str = "hw.concealed";
/// The value of that header if the client must not get the record at all.
const LEFT_OUT: &[u8] = b"all";

/// Returns what a cursor has hidden in a record.
pub(crate) fn concealment(record: &ReadRecord) -> Concealment {
    match record.headers.last() {
        Some((name, value)) if name == CONCEALED && *value == LEFT_OUT => Concealment::LeftOut,
        Some((name, _)) if name == CONCEALED => Concealment::Edited,
        _ => Concealment::Unchanged,
    }
}

/// A condition that stops a cursor and that its caller must handle.
#[derive(Clone, Debug)]
pub(crate) enum Interruption {
    /// The next records were deleted. `log_start` is the oldest retained offset.
    Purged { log_start: i64 },
    /// The log was truncated below the records already read, or the topic was recreated.
    HistoryChanged,
    /// The log was unavailable for longer than the timeout.
    Unavailable(KafkaError),
}

/// The last record that was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LastRead {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
}

/// A reader that follows one topic partition and tracks the next offset to read.
#[derive(Clone)]
pub(crate) struct Cursor {
    pub(crate) log: Arc<dyn Log>,
    pub(crate) source: TopicPartition,
    topic_id: Uuid,
    pub(crate) limits: Limits,
    watermarks: watch::Receiver<Watermarks>,
    /// Next offset to read.
    next: i64,
    last: Option<LastRead>,
    /// The time of the last check that the topic was not recreated or truncated. `None` if the
    /// check must be repeated.
    verified: Option<Instant>,
    /// The service that knows what the source hides. `None` on a server without connectors.
    pub(crate) baselines: Option<Arc<dyn Baselines>>,
}

impl Cursor {
    /// Creates a cursor that starts at offset `next`.
    ///
    /// # Errors
    /// Fails if the partition's watermarks cannot be tracked.
    pub(crate) async fn new(
        log: Arc<dyn Log>,
        source: TopicPartition,
        topic_id: Uuid,
        limits: Limits,
        next: i64,
        last: Option<LastRead>,
    ) -> Result<Self, KafkaError> {
        let watermarks = log.watch(&source).await?;
        let verified = Some(Instant::now());
        Ok(Self {
            log,
            source,
            topic_id,
            limits,
            watermarks,
            next,
            last,
            verified,
            baselines: None,
        })
    }

    pub(crate) const fn next(&self) -> i64 {
        self.next
    }

    /// Returns true if the cursor has reached the last known stable offset.
    pub(crate) fn is_drained(&self) -> bool {
        self.watermarks.borrow().last_stable <= self.next
    }

    /// Returns a receiver for the partition's watermarks.
    pub(crate) fn watermarks(&self) -> watch::Receiver<Watermarks> {
        self.watermarks.clone()
    }

    pub(crate) fn is_equivalent_to(&self, other: &Self) -> bool {
        (self.next, self.last) == (other.next, other.last)
    }

    /// Moves the cursor back to offset `next`, so that fetched but unprocessed records are read
    /// again. `last` is the last record that was processed.
    pub(crate) const fn go_back(&mut self, last: &ReadRecord, next: i64) {
        self.last = Some(LastRead { offset: last.offset, leader_epoch: last.leader_epoch });
        self.next = next;
    }

    /// Moves the cursor to the first offset after a gap.
    pub(crate) const fn skip_to(&mut self, offset: i64) {
        self.next = offset;
    }

    /// Waits until the cursor can advance, and returns the next records. The result is empty if the
    /// offsets held only transaction markers.
    ///
    /// # Errors
    /// Returns an interruption that the caller must handle.
    pub(crate) async fn read(&mut self) -> Result<Vec<ReadRecord>, Interruption> {
        loop {
            self.wait().await?;
            let mut fetched = self.retry(|after_outage| self.fetch_once(after_outage)).await?;
            if let Err(error) = self.conceal(&mut fetched.records).await {
                tracing::warn!(%error, "the source's exclusions cannot be read; retrying");
                tokio::time::sleep(Duration::from_secs(1)).await;
                continue;
            }

            let moved = fetched.next_offset > self.next;
            self.next = self.next.max(fetched.next_offset);
            if let Some(ReadRecord { offset, leader_epoch, .. }) = fetched.records.last() {
                self.last = Some(LastRead { offset: *offset, leader_epoch: *leader_epoch });
                return Ok(fetched.records);
            }
            if moved {
                return Ok(Vec::new());
            }
            // The watched watermark is briefly ahead of what can be fetched, so wait and retry.
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Applies the source's present exclusions and masks. A record of an excluded table is only
    /// marked, because it can end a transaction.
    async fn conceal(&self, records: &mut [ReadRecord]) -> Result<(), ConnectorError> {
        let Some(baselines) = &self.baselines else { return Ok(()) };
        let Some(backlog) = baselines.hidden_backlog(&self.source.topic).await? else {
            return Ok(());
        };

        for ReadRecord { offset, key, value, headers, .. } in records {
            let mark = match backlog.conceal(*offset, key.as_deref(), value, headers) {
                Concealment::Unchanged => continue,
                Concealment::Edited => Bytes::new(),
                Concealment::LeftOut => Bytes::from_static(LEFT_OUT),
            };
            headers.push((CONCEALED.to_owned(), mark));
        }
        Ok(())
    }

    /// Waits until the partition's last stable offset is greater than the cursor's next offset.
    async fn wait(&mut self) -> Result<(), Interruption> {
        loop {
            let watermarks = *self.watermarks.borrow_and_update();
            // If the log ends before the cursor, it may have been truncated.
            if watermarks.last_stable < self.next {
                self.verified = None;
            }
            self.verify_if_due().await?;
            if watermarks.last_stable > self.next {
                return Ok(());
            }
            if self.watermarks.changed().await.is_err() {
                self.watermarks = self.watch_again().await?;
                self.verified = None;
            }
        }
    }

    /// Checks that the topic was not recreated or truncated, unless that was checked recently.
    ///
    /// A fetch identifies its topic only by name, so it would not notice a recreated topic. If the
    /// log is unavailable, the check is repeated later.
    async fn verify_if_due(&mut self) -> Result<(), Interruption> {
        if self.verified.is_some_and(|verified| verified.elapsed() < VERIFY_INTERVAL) {
            return Ok(());
        }
        match self.verify().await {
            Ok(()) => self.verified = Some(Instant::now()),
            Err(Interruption::Unavailable(_)) => self.verified = None,
            Err(other) => return Err(other),
        }
        Ok(())
    }

    async fn watch_again(&self) -> Result<watch::Receiver<Watermarks>, Interruption> {
        self.retry(|_| async {
            self.log.watch(&self.source).await.map_err(Interruption::Unavailable)
        })
        .await
    }

    /// Retries `attempt` while the log is unavailable, until the timeout expires. `attempt`
    /// receives `false` on the first call and `true` on each retry.
    async fn retry<T, F: Future<Output = Result<T, Interruption>>>(
        &self,
        attempt: impl Fn(bool) -> F,
    ) -> Result<T, Interruption> {
        let deadline = Instant::now() + self.limits.log_patience;
        let mut backoff = Backoff::new(RETRY_DELAY, Duration::from_secs(1));
        loop {
            match attempt(backoff.attempts() > 0).await {
                Err(Interruption::Unavailable(_)) if Instant::now() < deadline => {
                    backoff.wait().await
                }
                other => return other,
            }
        }
    }

    /// Makes one fetch attempt. After an outage it first verifies that the topic was not recreated.
    async fn fetch_once(&self, after_outage: bool) -> Result<Fetched, Interruption> {
        if after_outage {
            self.verify().await?;
        }

        let fetched = match self.log.polled(&self.source, self.next) {
            Some(polled) if !after_outage => Ok(polled),
            _ => self.log.fetch(&self.source, self.next, self.limits.fetch_bytes).await,
        };
        match fetched {
            Ok(fetched) => {
                self.check_epoch(&fetched).await?;
                Ok(fetched)
            }
            Err(error) if error.code() == Some(OFFSET_OUT_OF_RANGE) => {
                self.verify().await?;
                self.check_start().await?;
                Err(Interruption::Unavailable(error))
            }
            Err(error) => Err(Interruption::Unavailable(error)),
        }
    }

    /// Returns `Interruption::Purged` if the next records to read have been deleted from the log.
    async fn check_start(&self) -> Result<(), Interruption> {
        let listed = self.log.list_offset(&self.source, OffsetSpec::Earliest).await;
        match listed.map_err(Interruption::Unavailable)? {
            Some(earliest) if earliest.offset > self.next => {
                Err(Interruption::Purged { log_start: earliest.offset })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the topic was not recreated and still contains the records already read.
    async fn verify(&self) -> Result<(), Interruption> {
        let topic = self.log.topic(&self.source.topic).await;
        let topic = topic.map_err(Interruption::Unavailable)?;
        if topic.is_none_or(|topic| topic.id != self.topic_id) {
            return Err(Interruption::HistoryChanged);
        }
        match self.last {
            Some(last) => self.check_not_truncated(last).await,
            None => Ok(()),
        }
    }

    /// Checks for log truncation if the fetched records have a new leader epoch. The log was
    /// truncated if the previous epoch no longer includes the last record that was read.
    async fn check_epoch(&self, fetched: &Fetched) -> Result<(), Interruption> {
        match (self.last, fetched.records.first()) {
            (Some(last), Some(now)) if now.leader_epoch != last.leader_epoch => {
                self.check_not_truncated(last).await
            }
            _ => Ok(()),
        }
    }

    /// Fails if the log was truncated at or before the last record that was read.
    async fn check_not_truncated(&self, last: LastRead) -> Result<(), Interruption> {
        let end = self.log.epoch_end(&self.source, last.leader_epoch).await;
        let end = end.map_err(Interruption::Unavailable)?;
        // The epoch is unknown only if retention has deleted all its records, which is not a
        // truncation.
        let is_epoch_known = end.end_offset >= 0;
        let is_truncated = end.leader_epoch != last.leader_epoch || end.end_offset <= last.offset;
        if is_epoch_known && is_truncated { Err(Interruption::HistoryChanged) } else { Ok(()) }
    }
}

/// The time for which a verified topic id is trusted without another check.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(5);

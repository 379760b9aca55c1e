//! Writes a source task's records and source offsets to Kafka. The `offset_tracker` module decides
//! which offset is safe to write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, GenerationMark, Hw, Position, RecordKind, SkippedRow,
    SourceOffset, SourceRecord, Tail, advice,
};
use highwater_kafka_client::{KafkaError, OutgoingRecord, Writer};
use tokio::time::Instant;

use super::offset_tracker::{Cover, OffsetTracker, Pending};
use super::outgoing::{HeaderBuffers, Prepared, RecordLimit, size_of, too_large, without_key};
use super::row_skipper::RowSkipper;
use super::transaction_boundary::Boundaries;
use crate::config::size_limits::MAX_RECORD_BYTES;
use crate::config::{ProducerSettings, or_tolerated};
use crate::status::StallDetector;
use crate::storage::{log_error, offset_store};
use crate::task::topics::{TaskTopics, TopicFacts};
use crate::telemetry::TaskMetrics;

/// Time to wait for acknowledgements beyond the writer's delivery timeout. The writer should time
/// out first, because its error names the cause.
const SETTLE_GRACE: Duration = Duration::from_secs(60);

/// The topic, key and generation of a task's offset records.
#[derive(Clone, Debug)]
pub(crate) struct OffsetSlot {
    pub(crate) topic: String,
    pub(crate) key: Bytes,
    pub(crate) mark: GenerationMark,
}

/// The delivery guarantee under which records and offsets are written.
pub(crate) enum Contract {
    AtLeastOnce,
    /// Records and offsets share a transaction, which ends at these boundaries.
    ExactlyOnce(Boundaries),
}

/// Writes a source task's records, then the offsets that cover them.
pub(crate) struct RecordWriter {
    writer: Box<dyn Writer>,
    contract: Contract,
    tracker: OffsetTracker,
    slot: OffsetSlot,
    sending: ProducerSettings,
    topics: TaskTopics,
    pub(super) headers: HeaderBuffers,
    /// Records acknowledged since the last `take_acknowledged`.
    acknowledged: u64,
    stored: Option<SourceOffset>,
    /// The number of source offsets stored since the task last started.
    pub(super) stores: u64,
    stall: StallDetector,
    meter: Arc<TaskMetrics>,
    /// The policy for skipping rows that cannot be written. If it is `None`, such a row fails the
    /// task.
    skipper: Option<Arc<RowSkipper>>,
}

impl RecordWriter {
    pub(crate) fn new(
        writer: Box<dyn Writer>,
        contract: Contract,
        tail: Tail,
        slot: OffsetSlot,
        sending: ProducerSettings,
        topics: TaskTopics,
    ) -> Self {
        let cover = match contract {
            Contract::AtLeastOnce => Cover::Acknowledged,
            Contract::ExactlyOnce(_) => Cover::All,
        };
        let tracker = OffsetTracker::new(cover, tail, Instant::now().into_std());

        Self {
            writer,
            contract,
            tracker,
            slot,
            sending,
            topics,
            headers: HeaderBuffers::default(),
            acknowledged: 0,
            stored: None,
            stores: 0,
            stall: StallDetector::default(),
            meter: Arc::default(),
            skipper: None,
        }
    }

    /// Sets the metrics that the writer updates.
    pub(crate) fn metered(mut self, meter: &Arc<TaskMetrics>) -> Self {
        self.meter = Arc::clone(meter);
        self
    }

    /// Ensures that the topic `trail` is always listed in the `hw.tail` header of offset records,
    /// even if the header is truncated.
    pub(crate) fn with_trail(mut self, trail: &str) -> Self {
        self.tracker.pin(trail);
        self
    }

    /// Sets the policy for skipping rows that cannot be written.
    pub(crate) fn skipping(mut self, skipper: &Arc<RowSkipper>) -> Self {
        self.skipper = Some(Arc::clone(skipper));
        self
    }

    /// Sends a record to the log. A record that describes a table's schema is written after all
    /// earlier records and before any later record.
    ///
    /// # Errors
    /// Returns `RECORD_TOO_LARGE` or `RECORD_WITHOUT_KEY` if the topic cannot accept the record.
    /// Also fails if the topic is unusable or the write fails.
    pub(crate) async fn accept(&mut self, record: SourceRecord) -> Result<(), ConnectorError> {
        if record.kind == RecordKind::TableDescription {
            return self.accept_descriptions(vec![record]).await;
        }
        let (outgoing, hw, position) = self.headers.prepare(record);
        self.send_row(outgoing, hw, position).await
    }

    /// Writes consecutive descriptions after all earlier records and before any later record. They
    /// share the two waits for the log.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::accept`].
    pub(crate) async fn accept_descriptions(
        &mut self,
        descriptions: Vec<SourceRecord>,
    ) -> Result<(), ConnectorError> {
        // After a crash, a source that finds a description does not repeat its schema change.
        self.settle().await?;
        for description in descriptions {
            let (outgoing, hw, position) = self.headers.prepare(description);
            self.send(outgoing, hw, position).await?;
        }
        self.settle().await
    }

    /// Sends a change event on the fast path, without awaiting. If the send would have to wait, or
    /// the topic rejects the event, returns the event for the caller to pass to [`Self::send_row`].
    ///
    /// # Errors
    /// Fails if the write to the log fails.
    #[inline]
    pub(crate) fn try_send_row(
        &mut self,
        record: SourceRecord,
    ) -> Result<Option<Box<Prepared>>, ConnectorError> {
        let (outgoing, hw, position) = self.headers.prepare(record);
        let size = size_of(&outgoing);
        let is_accepted = self.topics.prepared(&outgoing.topic).is_some_and(|facts| {
            self.limit(facts).admits(size) && (outgoing.key.is_some() || !facts.compacted)
        });

        if is_accepted {
            self.note_sending();
            if let Some(sequence) =
                self.writer.try_send(&outgoing).map_err(|error| self.fail(&error))?
            {
                self.meter.bytes.add(size);
                self.tracker.sent(sequence, hw, position);
                self.headers.recycle(outgoing);
                return Ok(None);
            }
        }
        Ok(Some(Box::new((outgoing, hw, position))))
    }

    const fn limit(&self, facts: TopicFacts) -> RecordLimit {
        RecordLimit { connector: self.sending.max_record_bytes, topic: facts.max_message_bytes }
    }

    fn note_sending(&mut self) {
        if self.tracker.in_flight() == 0 {
            self.stall.sent();
        }
        if let Contract::ExactlyOnce(boundaries) = &mut self.contract {
            boundaries.note_send(Instant::now().into_std());
        }
    }

    /// Sends a row's record. If the topic rejects the record, the [`RowSkipper`] may skip the row.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::accept`].
    pub(crate) async fn send_row(
        &mut self,
        outgoing: OutgoingRecord,
        hw: Option<Hw>,
        position: Arc<dyn Position>,
    ) -> Result<(), ConnectorError> {
        let (limit, rejection) = self.check(&outgoing, position.as_ref()).await?;
        let Some(error) = rejection else { return self.enqueue(outgoing, hw, position).await };

        let Some((skipper, header)) = self.skipper.as_ref().zip(hw.as_ref()) else {
            return Err(error);
        };
        // Boxed, so that the rare path does not enlarge the future of every record.
        match Box::pin(skipper.rejected(outgoing, header, error, limit)).await? {
            Some(gap) => self.enqueue(gap, hw, position).await,
            None => {
                self.leave_out(position);
                Ok(())
            }
        }
    }

    /// Sends a record to the log. The source `position` can be stored once the log acknowledges the
    /// record.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::accept`].
    pub(crate) async fn send(
        &mut self,
        outgoing: OutgoingRecord,
        hw: Option<Hw>,
        position: Arc<dyn Position>,
    ) -> Result<(), ConnectorError> {
        match self.check(&outgoing, position.as_ref()).await? {
            (_, Some(rejection)) => Err(rejection),
            (_, None) => self.enqueue(outgoing, hw, position).await,
        }
    }

    /// Prepares the record's topic for writing. Returns the record size limit, and an error if the
    /// record is too large or lacks the key that a compacted topic requires.
    async fn check(
        &mut self,
        outgoing: &OutgoingRecord,
        position: &dyn Position,
    ) -> Result<(RecordLimit, Option<ConnectorError>), ConnectorError> {
        let facts = self.topics.ready(&outgoing.topic).await?;
        let size = size_of(outgoing);
        let limit = self.limit(facts);
        if facts.compacted && outgoing.key.is_none() {
            return Ok((limit, Some(without_key(outgoing, position))));
        }
        if limit.admits(size) {
            return Ok((limit, None));
        }

        let mut error = too_large(outgoing, size, &limit, position);
        if size > MAX_RECORD_BYTES {
            error.remedy = advice!(
                "no setting admits a record above {MAX_RECORD_BYTES} bytes; exclude the large column or \
                 field, then {RESTART_CONNECTOR}"
            );
        }
        Ok((limit, Some(error)))
    }

    async fn enqueue(
        &mut self,
        outgoing: OutgoingRecord,
        hw: Option<Hw>,
        position: Arc<dyn Position>,
    ) -> Result<(), ConnectorError> {
        let size = size_of(&outgoing);
        self.note_sending();
        let sent = match self.writer.try_send(&outgoing) {
            Ok(None) => self.writer.send(outgoing).await,
            Ok(Some(sequence)) => Ok(sequence),
            Err(error) => Err(error),
        };

        match sent {
            Ok(sequence) => {
                self.meter.bytes.add(size);
                self.tracker.sent(sequence, hw, position);
                Ok(())
            }
            Err(error) => Err(self.fail(&error)),
        }
    }

    /// Reports a row that a transform or converter rejected.
    ///
    /// # Errors
    /// The row's error, unless errors are tolerated.
    pub(crate) fn skip(
        &self,
        row: SkippedRow,
    ) -> impl Future<Output = Result<(), ConnectorError>> + use<> {
        let skipper = self.skipper.clone();
        async move {
            match skipper {
                Some(skipper) => skipper.skip_unconverted(row).await,
                None => Err(or_tolerated(row.error)),
            }
        }
    }

    /// Skips a record. Its `position` can be stored once all earlier records are acknowledged.
    pub(crate) fn leave_out(&mut self, position: Arc<dyn Position>) {
        self.tracker.note_skipped(position);
    }

    /// Notes that the source advanced without a record.
    pub(crate) fn idle(&mut self, position: Arc<dyn Position>) {
        self.tracker.idle(position);
    }

    /// Processes new acknowledgements without waiting.
    pub(crate) fn collect(&mut self) -> Result<(), ConnectorError> {
        let acks = self.writer.acknowledged().map_err(|error| self.fail(&error))?;
        for ack in &acks {
            self.tracker.acknowledged(ack).map_err(|error| {
                ConnectorError::again("LOG_OUT_OF_ORDER", ErrorKind::Log, error.to_string())
            })?;
            self.acknowledged += 1;
        }

        if !acks.is_empty() {
            self.stall.acknowledged(self.tracker.in_flight() > 0);
            self.meter.note_delivered(acks.len());
            let lag_ms = self.tracker.commit_time_us().map(millis_since);
            self.meter.lag.set(lag_ms);
        }
        Ok(())
    }

    /// Returns the number of records acknowledged since the last call.
    pub(crate) const fn take_acknowledged(&mut self) -> u64 {
        std::mem::replace(&mut self.acknowledged, 0)
    }

    /// Waits until everything that was sent is acknowledged.
    pub(crate) async fn settle(&mut self) -> Result<(), ConnectorError> {
        let limit = self.sending.delivery_timeout + SETTLE_GRACE;
        match tokio::time::timeout(limit, self.settle_unbounded()).await {
            Ok(settled) => settled,
            Err(_) => {
                self.tracker.failed();
                let what = format!("the log acknowledged no records for {limit:?}");
                Err(ConnectorError::again("LOG_SILENT", ErrorKind::Log, what))
            }
        }
    }

    async fn settle_unbounded(&mut self) -> Result<(), ConnectorError> {
        self.collect()?;
        while self.tracker.in_flight() > 0 {
            if let Err(error) = self.writer.ready().await {
                return Err(self.fail(&error));
            }
            self.collect()?;
        }
        Ok(())
    }

    /// Stores an offset after a poll, if the flush interval has elapsed or the Kafka transaction
    /// should end. Returns the position to confirm to the source.
    ///
    /// `in_transaction` is true inside a source transaction.
    pub(crate) async fn store_due(
        &mut self,
        interval: Duration,
        in_transaction: bool,
    ) -> Result<Option<Arc<dyn Position>>, ConnectorError> {
        let now = Instant::now().into_std();
        let is_due = match &self.contract {
            Contract::AtLeastOnce => self.tracker.is_due(now, interval),
            Contract::ExactlyOnce(open) if open.is_open() => open.ends_at_poll(now, in_transaction),
            // Nothing was sent, but skipped records may have advanced the position.
            Contract::ExactlyOnce(_) => self.tracker.is_due(now, interval),
        };
        if is_due { self.store().await } else { Ok(None) }
    }

    /// Returns true if the Kafka transaction must be committed after the last sent record.
    /// `is_last` is true if that record ends a source transaction.
    pub(crate) fn ends_at_record(&self, is_last: bool) -> bool {
        match &self.contract {
            Contract::AtLeastOnce => false,
            Contract::ExactlyOnce(boundaries) => boundaries.ends_at_record(is_last),
        }
    }

    /// Stores the final offset when the task stops. Aborts the Kafka transaction instead if
    /// committing it would split a source transaction that must stay whole.
    ///
    /// `in_transaction` is true inside a source transaction.
    pub(crate) async fn close(
        &mut self,
        in_transaction: bool,
    ) -> Result<Option<Arc<dyn Position>>, ConnectorError> {
        if let Contract::ExactlyOnce(boundaries) = &self.contract
            && !boundaries.ends_at_stop(in_transaction)
        {
            self.abort_transaction().await?;
            return Ok(None);
        }

        self.settle().await?;
        if self.tracker.is_waiting() { self.store().await } else { Ok(None) }
    }

    /// Cleans up after the task has failed.
    ///
    /// After a source error, an at-least-once task stores the acknowledged offset, so that fewer
    /// records are delivered again. An exactly-once task aborts its transaction, so that consumers
    /// need not wait. After a log error nothing is done, because the outcome of the last write is
    /// unknown.
    pub(crate) async fn close_after_failure(&mut self) -> Result<(), ConnectorError> {
        match self.contract {
            _ if self.tracker.has_failed() => Ok(()),
            Contract::ExactlyOnce(_) => self.abort_transaction().await,
            Contract::AtLeastOnce => self.close(false).await.map(drop),
        }
    }

    /// Aborts the transaction. The tracker's state is then invalid, so the writer cannot be used
    /// again.
    async fn abort_transaction(&mut self) -> Result<(), ConnectorError> {
        self.tracker.failed();
        self.writer.abort().await.map_err(|error| log_error(&error))
    }

    /// Stores the offset of the acknowledged records. With exactly-once, first waits for all sent
    /// records.
    pub(crate) async fn store(&mut self) -> Result<Option<Arc<dyn Position>>, ConnectorError> {
        if matches!(self.contract, Contract::ExactlyOnce(_)) {
            self.settle().await?;
        }
        match self.tracker.store() {
            Some(pending) => self.write(pending).await,
            None => Ok(None),
        }
    }

    /// Waits until all sent records are acknowledged, then stores a source offset that the
    /// connector supplied directly.
    pub(crate) async fn store_explicit(
        &mut self,
        offset: SourceOffset,
    ) -> Result<(), ConnectorError> {
        self.settle().await?;
        match self.tracker.store_explicit(offset) {
            Some(pending) => self.write(pending).await.map(drop),
            None => Err(ConnectorError::again(
                "LOG_WRITE_FAILED",
                ErrorKind::Log,
                "an earlier write has an unknown outcome, so no offset can be stored",
            )),
        }
    }

    /// Creates a new generation id and stores it with `offset` and with all later offsets.
    /// Consumers detect duplicate events only among records that have the same generation id.
    pub(crate) async fn start_generation(
        &mut self,
        offset: SourceOffset,
    ) -> Result<Generation, ConnectorError> {
        let generation = Generation::mint();
        self.slot.mark.generation = generation;
        self.store_explicit(offset).await.map(|()| generation)
    }

    async fn write(
        &mut self,
        pending: Pending,
    ) -> Result<Option<Arc<dyn Position>>, ConnectorError> {
        let OffsetSlot { topic, key, mark } = &self.slot;
        let record = offset_store::task_record(topic, key, &pending.offset, &pending.tail, mark);

        self.stall.sent();
        let begun = Instant::now();
        let finished = self.write_and_commit(record).await;
        self.meter.committed(begun.elapsed(), &finished);
        if let Err(error) = finished {
            return Err(self.fail(&error));
        }

        // Only now is the offset durable, so only now may the source confirm its position.
        self.stall.acknowledged(self.tracker.in_flight() > 0);
        self.stored = Some(pending.offset);
        self.stores += 1;
        Ok(self.tracker.stored(Instant::now().into_std()))
    }

    /// Writes an offset record, and commits the transaction if there is one.
    async fn write_and_commit(&mut self, record: OutgoingRecord) -> Result<(), KafkaError> {
        self.writer.offsets(vec![record]).await?;
        if let Contract::ExactlyOnce(boundaries) = &mut self.contract {
            self.writer.commit().await?;
            boundaries.ended();
        }
        Ok(())
    }

    /// Returns true if a Kafka transaction is open, so that sent records are not yet committed.
    pub(crate) fn has_open_transaction(&self) -> bool {
        matches!(&self.contract, Contract::ExactlyOnce(boundaries) if boundaries.is_open())
    }

    /// Returns the Kafka offset just after the last record in the source's change topic. The value
    /// is updated only when this writer begins to store a source offset.
    pub(crate) const fn trail_end(&self) -> Option<i64> {
        self.tracker.pinned_end()
    }

    /// Returns the stall detector, which can be read while the writer is blocked.
    pub(crate) fn stall(&self) -> StallDetector {
        self.stall.clone()
    }

    /// Returns the newest source offset stored since the task last started.
    pub(crate) const fn stored(&self) -> Option<&SourceOffset> {
        self.stored.as_ref()
    }

    fn fail(&mut self, error: &KafkaError) -> ConnectorError {
        self.tracker.failed();
        log_error(error)
    }
}

/// Returns the milliseconds since `time_us`. Never negative, although clock skew can put a commit
/// in the future.
fn millis_since(time_us: i64) -> i64 {
    (jiff::Timestamp::now().as_millisecond() - time_us / 1_000).max(0)
}

#[cfg(test)]
mod tests;

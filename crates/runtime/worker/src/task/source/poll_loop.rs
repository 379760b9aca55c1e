//! The loop of a running source task: poll, send, collect acknowledgements, store the offset, and
//! confirm it to the source.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_cdc::decode::SOURCE_HEADER;
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::Advice;
use highwater_connector::{
    ConnectorError, ErrorKind, Fact, Hw, Position, RecordKind, RecordValues, SourceItem,
    SourceRecord, SourceTask, ValueRecord,
};
use highwater_kafka_client::OutgoingRecord;
use highwater_transforms::Record;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::Instant;

use super::barrier::BarrierPhase;
use super::convert::{Attempts, Outcome, SourceConverter, is_skippable};
use super::merged_topics::{MergedTopics, Route};
use super::record_writer::RecordWriter;
use super::row_skipper::{SKIPPED_ROWS, unconverted, unconverted_gap};
use crate::config::or_tolerated;
use crate::status::{Held, Status};
use crate::task::events::EventCollector;
use crate::task::shared::StopSignal;
use crate::telemetry::TaskMetrics;

/// Timeout of a failed task's final offset write.
const LAST_STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum time between updates of the task's status.
const REPORT_PAUSE: Duration = Duration::from_millis(50);

/// The lock on the record writer, held while records are sent.
type LockedWriter = OwnedMutexGuard<RecordWriter>;

/// A running source task, with its record writer and its progress.
pub(crate) struct RunningSource {
    pub(crate) task: Box<dyn SourceTask>,
    pub(crate) writer: Arc<Mutex<RecordWriter>>,
    /// The converter for records that are Connect values, if the source yields any.
    pub(crate) values: Option<SourceConverter>,
    /// Present if the transforms can change a record's topic.
    pub(crate) merged_topics: Option<MergedTopics>,
    /// The reason why a record is being retried, if one is.
    pub(crate) retry_reason: Option<String>,
    pub(crate) flush_interval: Duration,
    /// Whether the last sent record left a source transaction open.
    pub(crate) in_transaction: bool,
    pub(crate) stop: StopSignal,
    pub(crate) status: watch::Sender<Status>,
    /// The connector's name, which is inserted into the commands suggested in the task's status.
    pub(crate) name: String,
    pub(crate) meter: Arc<TaskMetrics>,
    /// Takes the source's events out of its facts. If it is `None`, they stay among the facts.
    pub(crate) events: Option<EventCollector>,
    pub(crate) unreported: Unreported,
    pub(crate) barrier: BarrierPhase,
    /// Whether this is the task's only poll loop. A task with several poll loops sums their gauges.
    pub(crate) is_only_reader: bool,
}

/// Progress that is not in the status yet, and the time of the last status update.
#[derive(Default)]
pub(crate) struct Unreported {
    acknowledged: u64,
    last: Option<Instant>,
}

impl Unreported {
    fn is_due(&self) -> bool {
        self.last.is_none_or(|last| last.elapsed() >= REPORT_PAUSE)
    }
}

/// Returns `first` and the descriptions that directly follow it, which are taken from `items`.
fn with_next_descriptions(
    first: SourceRecord,
    items: &mut std::vec::IntoIter<SourceItem>,
) -> Vec<SourceRecord> {
    let mut descriptions = vec![first];
    while let [SourceItem::Record(next), ..] = items.as_slice()
        && next.kind == RecordKind::TableDescription
        && let Some(SourceItem::Record(next)) = items.next()
    {
        descriptions.push(next);
    }
    descriptions
}

impl RunningSource {
    /// Returns the reason for a current retry, or else the source's activity.
    pub(crate) fn activity(&self) -> String {
        self.retry_reason.clone().unwrap_or_else(|| self.task.activity())
    }

    /// Returns the named values that the source reports for the task's status. Adds the number of
    /// skipped rows if there are any.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        let mut facts = self.task.facts();
        let skipped = self.meter.skipped.total();

        Advice::name_connector_in(&mut facts, &self.name);
        if let Some(events) = &self.events {
            events.take_from(&mut facts);
        }

        if skipped > 0 {
            facts.push((SKIPPED_ROWS, skipped.to_string()));
        }
        for warning in self.merged_topics.iter().flat_map(MergedTopics::warnings) {
            CodedWarning::general(warning_code::TOPIC_SHARED, warning).report(&mut facts);
        }
        facts
    }

    /// Runs until a stop is requested. Always stops the source before returning.
    ///
    /// # Errors
    /// The source or the log failed. Acknowledged records that no stored offset covers are
    /// delivered again at the next start.
    pub(crate) async fn run(mut self) -> Result<(), ConnectorError> {
        let stall = self.writer.lock().await.stall();
        self.status.send_modify(|status| status.stall = stall);

        let ended = match self.until_stopped().await {
            Ok(()) => self.finish().await,
            Err(error) => {
                self.close_after_failure(&error).await;
                Err(error)
            }
        };
        self.task.stop().await;
        ended
    }

    async fn close_after_failure(&mut self, error: &ConnectorError) {
        let store = async {
            let result = self.writer.lock().await.close_after_failure().await;
            // The runner reads the status to see whether this run made progress.
            self.report().await;
            result
        };
        if !matches!(tokio::time::timeout(LAST_STORE_TIMEOUT, store).await, Ok(Ok(()))) {
            tracing::warn!(code = error.code, "a failed task could not store its last offset");
        }
    }

    async fn until_stopped(&mut self) -> Result<(), ConnectorError> {
        while !self.must_stop() {
            self.meter.note_iteration();
            let items = self.task.poll().await?;
            self.send(items).await?;
            self.checkpoint().await?;
            // A stopping task may have discarded items that a barrier covers.
            if self.stop.borrow().is_none() {
                self.advance_barrier().await?;
            }
        }
        Ok(())
    }

    /// Returns true if a stop was requested, and the source transaction has ended or the deadline
    /// has passed.
    fn must_stop(&self) -> bool {
        self.stop
            .borrow()
            .is_some_and(|deadline| !self.in_transaction || Instant::now() >= deadline)
    }

    /// Sends the items of one poll to the log. If the task stops midway, the unsent items are read
    /// from the source again at the next start.
    async fn send(&mut self, items: Vec<SourceItem>) -> Result<(), ConnectorError> {
        if items.iter().any(|item| !matches!(item, SourceItem::Idle(_))) {
            self.meter.batches.one();
        }

        let mut writer = Arc::clone(&self.writer).lock_owned().await;
        let mut items = items.into_iter();
        while let Some(item) = items.next() {
            if self.must_stop() {
                return Ok(());
            }

            match item {
                SourceItem::Idle(position) => {
                    writer.idle(position);
                    continue;
                }
                SourceItem::Record(record) if record.values.is_some() => {
                    match self.send_change(record, writer).await? {
                        Some(guard) => writer = guard,
                        None => return Ok(()),
                    }
                }
                SourceItem::Record(record) if record.kind == RecordKind::Event => {
                    self.in_transaction = !record.boundary;
                    if let Some(unsent) = writer.try_send_row(record)? {
                        let (outgoing, hw, position) = *unsent;
                        writer.send_row(outgoing, hw, position).await?;
                    }
                }
                SourceItem::Record(record) if record.kind == RecordKind::TableDescription => {
                    self.in_transaction = !record.boundary;
                    writer.accept_descriptions(with_next_descriptions(record, &mut items)).await?;
                }
                SourceItem::Record(record) => {
                    self.in_transaction = !record.boundary;
                    writer.accept(record).await?;
                }
                SourceItem::Values(record) => match self.send_values(record, writer).await? {
                    Some(guard) => writer = guard,
                    None => return Ok(()),
                },
            }

            if writer.ends_at_record(!self.in_transaction) {
                let position = writer.store().await?;
                self.confirm(position).await?;
            }
        }
        Ok(())
    }

    /// Transforms, converts and sends a record, or skips it.
    ///
    /// Takes the mutex guard of the record writer, and returns a guard for sending the next record.
    /// Returns `None` if the task must stop before the record is sent.
    async fn send_values(
        &mut self,
        record: ValueRecord,
        writer: LockedWriter,
    ) -> Result<Option<LockedWriter>, ConnectorError> {
        let (record, hw, position, boundary) = into_parts(record);
        let Some((outgoing, mut writer)) =
            self.convert_row(record, hw.as_ref(), &position, writer).await?
        else {
            return Ok(None);
        };
        match outgoing {
            Some(mut outgoing) => {
                if let Some(hw) = &hw {
                    outgoing.headers.push(writer.headers.hw(hw));
                }
                writer.send_row(outgoing, hw, position).await?;
            }
            None => writer.leave_out(position),
        }
        self.in_transaction = !boundary;
        Ok(Some(writer))
    }

    /// Transforms, converts and sends a database source's change record. A row that fails to
    /// convert may be skipped.
    ///
    /// Headers that the source set bypass the transforms and are added to the result.
    ///
    /// Takes the mutex guard of the record writer, and returns a guard for sending the next record.
    /// Returns `None` if the task must stop before the record is sent.
    async fn send_change(
        &mut self,
        mut record: SourceRecord,
        mut writer: LockedWriter,
    ) -> Result<Option<LockedWriter>, ConnectorError> {
        let Some(values) = record.values.take() else { return Ok(Some(writer)) };
        let RecordValues { key, value, headers } = *values;
        let boundary = record.boundary;
        // A tombstone must not name a table that the topic's rows do not name.
        if value.value.is_null() && !self.values()?.conversion.chain.keeps_envelopes() {
            record.headers.retain(|(name, _)| *name != SOURCE_HEADER);
        }

        let (prepared, hw, position) = writer.headers.prepare(record);
        let timestamp = hw.as_ref().and_then(|hw| hw.commit_time_us).map(|it| it.div_euclid(1_000));
        let topic = prepared.topic;
        let partition = prepared.partition;
        let record = Record { topic, partition, key, value, timestamp, headers, offset: None };

        let converted = self.convert_row(record, hw.as_ref(), &position, writer).await?;
        let Some((outgoing, mut writer)) = converted else { return Ok(None) };
        match outgoing {
            Some(mut outgoing) => {
                // A keyless record stays in one partition, where a repeat of it is recognised.
                if outgoing.partition.is_none() && outgoing.key.is_none() {
                    outgoing.partition = Some(0);
                }
                outgoing.headers.splice(..0, prepared.headers);
                writer.send_row(outgoing, hw, position).await?;
            }
            None => writer.leave_out(position),
        }
        self.in_transaction = !boundary;
        Ok(Some(writer))
    }

    /// Transforms and serializes a database row with [`Self::convert_with_retries`]. A row that fails with a
    /// permanent data error is skipped if the error tolerance or the operator allows it.
    async fn convert_row(
        &mut self,
        record: Record,
        hw: Option<&Hw>,
        position: &Arc<dyn Position>,
        writer: LockedWriter,
    ) -> Result<Option<(Option<OutgoingRecord>, LockedWriter)>, ConnectorError> {
        let Some(hw) = hw else {
            let advised = |error| if is_skippable(&error) { or_tolerated(error) } else { error };
            return self.convert_with_retries(record, writer).await.map_err(advised);
        };

        let original = (Arc::clone(&record.topic), [record.key.clone(), record.value.clone()]);
        match self.convert_with_retries(record, writer).await {
            Err(error) if is_skippable(&error) => {
                let mut writer = Arc::clone(&self.writer).lock_owned().await;
                let row = unconverted(original, Some(hw.clone()), error);
                let gap = unconverted_gap(&row, &self.values()?.conversion.gaps);
                Box::pin(writer.skip(row)).await?;
                if let Some(gap) = gap {
                    Box::pin(writer.send(gap, Some(hw.clone()), Arc::clone(position))).await?;
                }
                Ok(Some((None, writer)))
            }
            converted => converted,
        }
    }

    /// Transforms and serializes a record, and retries failures. During retries, the offsets of
    /// earlier records are still stored.
    ///
    /// Returns `None` if the task must stop. Otherwise returns the serialized record, unless it was
    /// skipped, and the lock on the writer.
    async fn convert_with_retries(
        &mut self,
        record: Record,
        mut writer: LockedWriter,
    ) -> Result<Option<(Option<OutgoingRecord>, LockedWriter)>, ConnectorError> {
        // The route is taken before the transforms, which may change the topic.
        let route = if self.merged_topics.is_some() { Some(Route::of(&record)) } else { None };
        let Some(record) = &self.values()?.transform(record)? else {
            return Ok(Some((None, writer)));
        };
        if let Some((merged, route)) = self.merged_topics.as_mut().zip(route) {
            merged.note(route, record);
        }

        let mut attempts = Attempts::default();
        loop {
            let converted = {
                let mut converting = pin!(self.values()?.convert(record, &mut attempts));
                // Nearly all conversions complete immediately, so avoid the cost of `select!` for
                // them.
                match converting.as_mut().now_or_never() {
                    Some(outcome) => Some(outcome?),
                    None => tokio::select! {
                        biased;
                        outcome = converting.as_mut() => Some(outcome?),
                        () = wait_for_stop(self.stop.clone(), self.in_transaction) => None,
                    },
                }
            };
            let Some(outcome) = converted else { return Ok(None) };

            self.retry_reason = None;
            let (pause, why) = match outcome {
                Outcome::Send(outgoing) => return Ok(Some((Some(outgoing), writer))),
                Outcome::LeaveOut => return Ok(Some((None, writer))),
                Outcome::Again(pause, why) => (pause, why),
            };

            tracing::warn!(why, "a record cannot be converted yet");
            self.retry_reason = Some(format!("Retrying a record: {why}"));

            // Release the writer, so that the offsets of earlier records are stored during the pause.
            drop(writer);
            self.checkpoint().await?;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = wait_for_stop(self.stop.clone(), self.in_transaction) => return Ok(None),
            }
            writer = Arc::clone(&self.writer).lock_owned().await;
        }
    }

    /// Returns the converter for the source's records. Fails if the source did not declare that its
    /// records need conversion.
    fn values(&self) -> Result<&SourceConverter, ConnectorError> {
        self.values.as_ref().ok_or_else(|| {
            let what = "the source produced structured values without declaring that it does";
            ConnectorError::stop(
                "RECORD_UNCONVERTIBLE",
                ErrorKind::Source,
                what,
                "report this as a bug",
            )
        })
    }

    /// Collects acknowledgements, stores the offset if it is due, and updates the status.
    async fn checkpoint(&mut self) -> Result<(), ConnectorError> {
        let is_awaited = self.task.awaits_commit() && !self.in_transaction;
        let (acknowledged, position) = {
            let mut writer = self.writer.lock().await;
            writer.collect()?;
            let position = if is_awaited {
                writer.store().await?
            } else {
                writer.store_due(self.flush_interval, self.in_transaction).await?
            };
            (writer.take_acknowledged(), position)
        };
        self.unreported.acknowledged += acknowledged;
        self.confirm(position).await?;

        if self.unreported.is_due() {
            if let Some(merged) = &mut self.merged_topics {
                Box::pin(merged.check(&self.name, &mut *self.task)).await;
            }
            self.report().await;
        }
        Ok(())
    }

    /// Waits until all sent records are acknowledged, then stores their source offset. After a
    /// clean stop, the next start therefore sends no duplicates.
    async fn finish(&mut self) -> Result<(), ConnectorError> {
        let position = {
            let mut writer = self.writer.lock().await;
            writer.close(self.in_transaction).await?
        };
        self.confirm(position).await?;
        self.report().await;
        Ok(())
    }

    /// Confirms a stored position to the source (rule P1).
    pub(super) async fn confirm(
        &mut self,
        position: Option<Arc<dyn Position>>,
    ) -> Result<(), ConnectorError> {
        match position {
            Some(position) => self.task.committed(position.as_ref()).await,
            None => Ok(()),
        }
    }

    pub(super) async fn report(&mut self) {
        let Unreported { acknowledged, .. } = std::mem::take(&mut self.unreported);
        self.unreported.last = Some(Instant::now());

        let activity = self.activity();
        let facts = self.facts();
        let hold = self.task.hold().map(|hold| hold.of(&self.name));
        let stale_tables = self.task.stale_tables();
        if self.is_only_reader {
            self.meter.stale_tables.set(stale_tables.len().try_into().ok());
        }

        let stored = self.writer.lock().await.stored().cloned();
        self.status.send_if_modified(|status| {
            if acknowledged > 0 {
                status.last_record = Some(jiff::Timestamp::now());
            }

            let reported_hold =
                status.held.as_ref().and_then(|held| held.hold.as_ref().ok()?.as_ref());
            let is_new_hold = hold.is_some() && reported_hold != hold.as_ref();
            if is_new_hold {
                status.held = Some(Held::now(Ok(hold)));
            }

            let changed = is_new_hold
                || status.activity != activity
                || status.facts != facts
                || status.stale_tables != stale_tables
                || status.position != stored;

            status.activity = activity;
            status.facts = facts;
            status.stale_tables = stale_tables;
            if stored.is_some() {
                status.position = stored;
            }
            changed || acknowledged > 0
        });
    }
}

/// Splits a value record into the record, its `hw` header, its position and its boundary flag.
fn into_parts(record: ValueRecord) -> (Record, Option<Hw>, Arc<dyn Position>, bool) {
    let ValueRecord { topic, partition, key, value, headers, timestamp, hw, position, boundary } =
        record;
    let record = Record { topic, partition, key, value, timestamp, headers, offset: None };
    (record, hw, position, boundary)
}

/// Waits for the stop signal. If `in_transaction` is true, also waits for the stop deadline, so
/// that the source transaction has time to finish.
async fn wait_for_stop(mut stop: StopSignal, in_transaction: bool) {
    let deadline = stop.wait_for(Option::is_some).await.map(|deadline| *deadline);
    match deadline {
        Ok(Some(deadline)) if in_transaction => tokio::time::sleep_until(deadline).await,
        Ok(_) => {}
        // The sender is gone, so no stop can arrive.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;

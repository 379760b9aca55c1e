//! Delivers consumed records to a sink: converts them, puts them, and retries.

use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_cdc::decode::{ChangeEvent, Operation, SOURCE_HEADER};
use highwater_cdc::defaults;
use highwater_cdc::repair;
use highwater_cdc::rules::events::outbox::message;
use highwater_connector::{
    ConnectorError, LogRecord, Retry, SinkFailure, SinkRecord, TopicPartition,
};
use highwater_kafka_client::ReadRecord;
use highwater_net::Backoff;
use highwater_transforms::Record;

use super::batch::SinkBatch;
use super::poll_loop::RunningSink;
use super::progress::waiting_since;
use super::source_moves::WebhookMode;
use super::unconfirmed::{Amount, Span};
use crate::config::{Stage, ToleranceDecision, or_tolerated};
use crate::plan::Failure;

/// Backoff before the remaining records are passed again to a sink that accepted only part of a
/// batch.
const FULL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

impl RunningSink {
    pub(crate) fn receive(&mut self, records: Vec<(TopicPartition, ReadRecord)>) {
        if !records.is_empty() {
            self.has_read = true;
            let backlog = self.context.backlog.lock().hidden.clone();
            let mut admitted = Vec::with_capacity(records.len());
            for mut record in records.into_iter().map(log_record) {
                // A webhook that keeps a copy gets its tables again when its rules change.
                if self.takes_repairs || self.webhook_mode == Some(WebhookMode::Copy) {
                    repair::receive(&mut record, &self.context.connector);
                }
                if let Some(prefix) = &self.outbox_prefix {
                    message::receive(&mut record, prefix);
                }
                if self.admits(&record)
                    && backlog.as_ref().is_none_or(|backlog| self.conceal(backlog, &mut record))
                {
                    self.check_default(&record);
                    admitted.push(record);
                }
            }

            self.note_moves(&admitted);
            self.batch = SinkBatch::of(admitted.into());
        }
        self.pass();
    }

    /// Asks for the rows that the source has omitted, because it did not know of this sink or of its
    /// replay. The sink still receives the gap record, and so reports its copy until then.
    fn check_default(&self, LogRecord { from, offset, key, value, headers, .. }: &LogRecord) {
        if self.takes_repairs
            && headers.iter().any(|(name, _)| name == defaults::HEADER)
            && let Ok(event) =
                ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
            && event.operation == Operation::Gap
            && let Some(table) = event.qualified_table().map(str::to_owned)
            && let Some(services) = self.context.services.get().and_then(Weak::upgrade)
        {
            let sink = self.context.connector.clone();
            let topic = Arc::clone(&from.topic);
            let offset = *offset;
            tokio::spawn(async move {
                services.readers.replace_default(&sink, &topic, offset, &table).await
            });
        }
    }

    pub(crate) async fn note_topics(&mut self) {
        let Some(used) = &mut self.used else { return };
        let mut previous_topic: Option<&Arc<str>> = None;
        for record in self.batch.raw() {
            if previous_topic != Some(&record.from.topic) {
                used.note(&record.from.topic).await;
            }
            previous_topic = Some(&record.from.topic);
        }
    }

    /// Advances the accepted offsets to the consumer's positions if no record is waiting. This
    /// moves past transaction markers and aborted records, which the sink never sees.
    pub(crate) fn pass(&self) {
        if !self.batch.is_empty() {
            return;
        }
        let mut tracker = self.context.tracker();
        for partition in tracker.accepted().into_keys() {
            if let Some(position) = self.consumer.position(&partition) {
                tracker.pass(&partition, position);
            }
        }
    }

    /// Converts the waiting records with [`Self::prepare`], but returns early if the task must
    /// stop. A slow schema registry therefore cannot delay the stop.
    pub(crate) async fn prepare_or_stop(&mut self) -> Result<(), ConnectorError> {
        let mut stop = self.stop.clone();
        tokio::select! {
            biased;
            prepared = self.prepare() => prepared,
            Ok(_) = stop.wait_for(Option::is_some) => Ok(()),
        }
    }

    /// Converts and transforms the batch's raw records, once the sink has accepted all earlier
    /// records.
    ///
    /// If a transform drops a record, the offset advances past it only after the sink has accepted
    /// the whole batch. An earlier, undelivered record is therefore never skipped.
    async fn prepare(&mut self) -> Result<(), ConnectorError> {
        if !self.batch.records().is_empty() {
            return Ok(());
        }

        while let Some(record) = self.batch.raw().front() {
            if !self.conversion.has_transforms() && self.task.reads_raw(record) {
                if let Some(original) = self.batch.take() {
                    self.batch.push_converted(SinkRecord::raw(original));
                }
                continue;
            }
            let can_continue = match self.conversion.read(record).await {
                Ok(read) => self.transform(read).await?,
                Err(failure) => self.handle_read_failure(failure).await?,
            };
            if !can_continue {
                return Ok(());
            }
        }

        if self.batch.is_empty() {
            self.trouble = None;
            self.pass();
        }
        Ok(())
    }

    /// Applies the transforms to `read`, the deserialized form of the batch's first raw record.
    /// Returns true if the next record of the batch can be processed.
    async fn transform(&mut self, read: Record) -> Result<bool, ConnectorError> {
        match self.conversion.transform(read) {
            Ok(transformed) => {
                self.batch.reset_failures();
                let original = self.batch.take();
                if let (Some(original), Some(mut record)) = (original, transformed) {
                    // A tombstone must not name a table that the transformed rows do not name.
                    if original.value.is_none() && !self.conversion.chain.keeps_envelopes() {
                        record.headers.retain(|header| &*header.name != SOURCE_HEADER);
                    }
                    self.batch.push_converted(sink_record(original, record));
                }
                Ok(true)
            }
            Err(failure) => self.handle_read_failure(failure).await,
        }
    }

    /// Handles a conversion or transform failure of the first raw record. Returns true if the
    /// record was skipped and the batch can continue.
    async fn handle_read_failure(&mut self, failure: Box<Failure>) -> Result<bool, ConnectorError> {
        // Deliver the earlier records first, and then retry this one.
        let is_first = self.batch.records().is_empty();
        if failure.error.retry == Retry::Backoff && !is_first {
            return Ok(false);
        }

        let (attempt, failing_for) = self.batch.count_failure();
        let Failure { stage, class, error } = *failure;
        match self.context.tolerance.judge(stage, &error, attempt, failing_for, rand::random()) {
            // Deliver the earlier records first, so that the committed offset points at the failing
            // record.
            ToleranceDecision::Stop if !is_first => Ok(false),
            ToleranceDecision::Again(pause) => {
                self.context.meter.retries.one();
                tracing::warn!(%error, attempt, "a record cannot be read yet");
                self.batch.wait(pause);
                self.trouble = Some(format!("Retrying a record: {}", error.what));
                Ok(false)
            }
            ToleranceDecision::Skip => {
                if let Some(record) = self.batch.raw().front() {
                    self.context.skip(record, stage, &class, &error).await?;
                    self.task.skipped(record);
                }
                self.batch.take();
                self.batch.reset_failures();
                Ok(true)
            }
            ToleranceDecision::Stop => {
                self.context.meter.record_failures.one();
                Err(or_tolerated(error))
            }
        }
    }

    /// Passes the converted records to the sink.
    pub(crate) async fn put(&mut self) -> Result<(), ConnectorError> {
        let waiting = self.batch.records().len();
        match self.task.put(self.batch.records()).await {
            Ok(count) => {
                self.accept(count.min(waiting));
                if !self.batch.records().is_empty() {
                    self.back_off(count);
                    return Ok(());
                }
                self.trouble = None;
                self.pass();
                Ok(())
            }
            Err(error) => self.handle_put_error(error),
        }
    }

    fn accept(&mut self, count: usize) {
        if count == 0 {
            return;
        }

        let mut tracker = self.context.tracker();
        let now = jiff::Timestamp::now().as_millisecond();
        for (number, record) in (1..=count).zip(self.batch.records()) {
            let LogRecord { from, offset, timestamp, .. } = &record.original;
            tracker.accept(from, *offset);
            let bytes = size_of(&record.original);
            // The whole call counts as one batch, which is attributed to its last record.
            let batches = usize::from(number == count);
            let span = Span {
                last_offset: *offset,
                timestamp: waiting_since(*timestamp, now),
                amount: Amount { records: 1, bytes, batches },
            };
            self.unconfirmed.accept(from, span, now);
        }
        self.batch.accepted(count);
    }

    /// Backs off after the sink accepted only `count` of the offered records.
    fn back_off(&mut self, count: usize) {
        let attempt = if count == 0 { self.batch.count_failure().0 } else { 1 };
        self.batch.wait(FULL_BACKOFF.delay_at(attempt));
        self.trouble = (count == 0).then(|| match self.task.trouble() {
            Some(SinkFailure::Stalled(cause)) => not_accepting_message(&cause.what),
            _ => not_accepting_message("the sink is full"),
        });
    }

    fn handle_put_error(&mut self, error: ConnectorError) -> Result<(), ConnectorError> {
        let (attempt, failing_for) = self.batch.count_failure();
        let tolerance = &self.context.tolerance;
        match tolerance.judge(Stage::TaskPut, &error, attempt, failing_for, rand::random()) {
            ToleranceDecision::Again(pause) => {
                self.context.meter.retries.one();
                tracing::warn!(%error, attempt, "retrying the same records with the sink");
                self.batch.wait(pause);
                self.trouble = Some(not_accepting_message(&error.what));
                Ok(())
            }
            ToleranceDecision::Skip | ToleranceDecision::Stop => {
                self.context.meter.record_failures.one();
                Err(error)
            }
        }
    }
}

fn size_of(record: &LogRecord) -> usize {
    let contents = record.key.iter().chain(&record.value).map(bytes::Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + value.len());
    contents.chain(headers).sum()
}

fn not_accepting_message(why: &str) -> String {
    format!("The sink is not accepting records; retrying: {why}")
}

pub(crate) fn log_record((from, record): (TopicPartition, ReadRecord)) -> LogRecord {
    let ReadRecord { offset, timestamp, key, value, headers, .. } = record;
    LogRecord { from, offset, timestamp, key, value, headers }
}

pub(crate) fn sink_record(original: LogRecord, record: Record) -> SinkRecord {
    let Record { topic, key, value, headers, .. } = record;
    SinkRecord { original, topic, key, value, headers }
}

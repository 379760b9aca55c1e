//! Applies transforms and converters to a source's records, and skips or retries the records that
//! fail.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind, Retry};
use highwater_kafka_client::OutgoingRecord;
use highwater_transforms::Record;
use tokio::time::Instant;

use crate::config::{ErrorTolerance, ToleranceDecision, or_tolerated};
use crate::plan::{ConversionChain, Failure};
use crate::telemetry::TaskMetrics;

/// The result of converting a record.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Send the record to the log.
    Send(OutgoingRecord),
    /// Skip the record. The source offset still advances past it.
    LeaveOut,
    /// Retry after this delay. The text is the reason.
    Again(Duration, String),
}

/// The time of a record's first failure, and the number of failed attempts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    since: Option<Instant>,
    count: u32,
}

/// Returns true for a permanent error in one record. The converter returns it without advice on
/// skipping, which depends on whether the record is a row of a database.
pub(super) fn is_skippable(error: &ConnectorError) -> bool {
    error.kind == ErrorKind::Data && error.retry == Retry::Never
}

/// Transforms and converts a source's records, and applies the error tolerance.
pub(crate) struct SourceConverter {
    pub(crate) conversion: Arc<ConversionChain>,
    pub(crate) tolerance: ErrorTolerance,
    pub(crate) meter: Arc<TaskMetrics>,
    pub(crate) task: u32,
}

impl SourceConverter {
    /// Applies the transforms. Returns `None` if the record is dropped or skipped.
    ///
    /// # Errors
    /// A transform failed, and errors are not tolerated.
    pub(crate) fn transform(&self, record: Record) -> Result<Option<Record>, ConnectorError> {
        let topic = Arc::clone(&record.topic);
        match self.conversion.transform(record) {
            Ok(transformed) => Ok(transformed),
            Err(failure) => {
                let error = failure.error.clone();
                match self.apply_tolerance(failure, &topic, &mut Attempts::default())? {
                    Outcome::LeaveOut => Ok(None),
                    // Transforms are deterministic, so a retry would fail too.
                    Outcome::Send(_) | Outcome::Again(..) => Err(error),
                }
            }
        }
    }

    /// Serializes a record.
    ///
    /// # Errors
    /// The conversion failed, and errors are not tolerated.
    pub(crate) async fn convert(
        &self,
        record: &Record,
        attempts: &mut Attempts,
    ) -> Result<Outcome, ConnectorError> {
        match self.conversion.write(record).await {
            Ok(outgoing) => Ok(Outcome::Send(outgoing)),
            Err(failure) => self.apply_tolerance(failure, &record.topic, attempts),
        }
    }

    fn apply_tolerance(
        &self,
        failure: Box<Failure>,
        topic: &str,
        attempts: &mut Attempts,
    ) -> Result<Outcome, ConnectorError> {
        let since = *attempts.since.get_or_insert_with(Instant::now);
        attempts.count = attempts.count.saturating_add(1);
        let Failure { stage, error, .. } = failure.as_ref();
        let jitter = rand::random();
        match self.tolerance.judge(*stage, error, attempts.count, since.elapsed(), jitter) {
            ToleranceDecision::Again(pause) => {
                self.meter.retries.one();
                Ok(Outcome::Again(pause, failure.error.what))
            }
            ToleranceDecision::Skip => {
                self.log(&failure, topic);
                self.meter.record_failures.one();
                self.meter.skipped.one();
                Ok(Outcome::LeaveOut)
            }
            ToleranceDecision::Stop => {
                self.meter.record_failures.one();
                let error = failure.error;
                Err(if is_skippable(&error) { error } else { or_tolerated(error) })
            }
        }
    }

    fn log(&self, Failure { stage, class, error }: &Failure, topic: &str) {
        if !self.tolerance.logs {
            return;
        }
        let stage = stage.name();
        let task = self.task;
        if self.tolerance.logs_records {
            tracing::error!(%error, stage, class, task, topic, "a record was skipped");
        } else {
            tracing::error!(%error, stage, class, task, "a record was skipped");
        }
    }
}

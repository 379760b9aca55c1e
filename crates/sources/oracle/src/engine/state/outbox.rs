//! Collects the engine's records, and passes them to the output in batches.

use std::sync::Arc;
use std::time::Instant;

use highwater_connector::SourceRecord;

use crate::engine::RecordPosition;
use crate::engine::output::{Closed, RecordOutput};

/// Approximate number of records passed to the `RecordOutput` in one batch.
pub(crate) const BATCH: usize = 256;

/// Size in bytes above which a record's value counts as large. A batch is sent as soon as it
/// contains a large value, which limits the batch's memory use.
const LARGE_VALUE_BYTES: usize = 8 << 10;

/// What is remembered of the last record that was passed to the output.
#[derive(Clone)]
pub(in crate::engine) struct SentRecord {
    pub(in crate::engine) position: RecordPosition,
    /// Whether a Kafka transaction may end after the record.
    pub(in crate::engine) boundary: bool,
}

/// The output, and the records that wait for it.
pub(in crate::engine) struct Outbox<O> {
    pub(in crate::engine) outlet: O,
    /// Records that have not yet been passed to the output.
    pub(in crate::engine) records: Vec<SourceRecord>,
    /// Internal records that wait until the current transaction has been delivered. `None` between
    /// transactions.
    deferred: Option<Vec<SourceRecord>>,
    last_sent: Option<SentRecord>,
    /// Time of the engine's last output, which is either a record or a report of its position while
    /// idle.
    pub(in crate::engine) last_output_at: Instant,
}

impl<O: RecordOutput> Outbox<O> {
    pub(in crate::engine) fn new(outlet: O) -> Self {
        Self {
            outlet,
            records: Vec::with_capacity(BATCH * 2),
            deferred: None,
            last_sent: None,
            last_output_at: Instant::now(),
        }
    }

    /// Adds an internal record, such as an operational event.
    ///
    /// The record is held back while a transaction is only partly delivered. Its source position
    /// would otherwise mark that whole transaction as delivered.
    pub(in crate::engine) fn push_internal(&mut self, record: SourceRecord) {
        self.deferred.as_mut().unwrap_or(&mut self.records).push(record);
    }

    /// Begins to hold back internal records.
    pub(in crate::engine) fn begin_transaction(&mut self) {
        self.deferred = Some(Vec::new());
    }

    /// Returns the internal records that were held back. The caller adds them with new positions.
    pub(in crate::engine) fn end_transaction(&mut self) -> Vec<SourceRecord> {
        self.deferred.take().unwrap_or_default()
    }

    /// Returns true if a Kafka transaction must not end after the newest record, whether that was
    /// sent or not.
    pub(in crate::engine) fn ends_inside_transaction(&self) -> bool {
        let waiting = self.records.last().map(|record| record.boundary);
        let sent = self.last_sent.as_ref().map(|record| record.boundary);
        waiting.or(sent) == Some(false)
    }

    /// Discards the waiting records after the last complete transaction.
    pub(in crate::engine) fn drop_partial_transaction(&mut self) {
        let last_boundary = self.records.iter().rposition(|record| record.boundary);
        self.records.truncate(rule!("stop.whole", last_boundary.map_or(0, |last| last + 1) => 0));
    }

    pub(in crate::engine) fn last_sent(&self) -> Option<SentRecord> {
        self.last_sent.clone()
    }

    pub(in crate::engine) fn flush(&mut self) -> Result<(), Closed> {
        let Some(last) = self.records.last() else { return Ok(()) };
        self.last_sent =
            Some(SentRecord { position: Arc::clone(&last.position), boundary: last.boundary });
        self.outlet.put(&mut self.records)
    }

    pub(in crate::engine) fn flush_if_full(&mut self) -> Result<(), Closed> {
        // One change yields at most three records.
        let mut newest = self.records.iter().rev().take(3).map(crate::delivery::value_size);
        let is_full = self.records.len() >= BATCH || newest.any(|size| size > LARGE_VALUE_BYTES);
        if is_full { self.flush() } else { Ok(()) }
    }
}

//! The records that are waiting for a sink, and the retry state of those that it has not accepted.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_connector::{LogRecord, SinkRecord, TopicPartition};
use tokio::time::Instant;

/// Records that were read but not yet accepted by the sink.
#[derive(Default)]
pub(crate) struct SinkBatch {
    /// Converted records that are ready for the sink.
    records: Vec<SinkRecord>,
    /// Unconverted records, which follow `records`.
    raw: VecDeque<LogRecord>,
    /// The time of the first failed attempt since the last progress, and the number of attempts.
    failures: Option<(Instant, u32)>,
    not_before: Option<Instant>,
}

impl SinkBatch {
    pub(crate) fn of(raw: VecDeque<LogRecord>) -> Self {
        Self { records: Vec::with_capacity(raw.len()), raw, ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.raw.is_empty()
    }

    /// Returns all waiting records in their original form.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &LogRecord> {
        self.records.iter().map(|record| &record.original).chain(&self.raw)
    }

    /// Returns the records that are not converted yet.
    pub(crate) const fn raw(&self) -> &VecDeque<LogRecord> {
        &self.raw
    }

    /// Removes the first record of [`Self::raw`], to be converted or skipped.
    pub(crate) fn take(&mut self) -> Option<LogRecord> {
        self.raw.pop_front()
    }

    /// Appends a converted record.
    pub(crate) fn push_converted(&mut self, record: SinkRecord) {
        self.records.push(record);
    }

    /// Resets the retry state after progress.
    pub(crate) const fn reset_failures(&mut self) {
        self.failures = None;
    }

    pub(crate) fn records(&self) -> &[SinkRecord] {
        &self.records
    }

    /// Returns true if records are waiting and any backoff has elapsed.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_empty() && self.not_before.is_none_or(|at| at <= Instant::now())
    }

    /// Returns the time of the next attempt. `None` if the batch is empty or has no backoff.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.not_before.filter(|_| !self.is_empty())
    }

    /// Removes the first `count` records, which the sink accepted.
    pub(crate) fn accepted(&mut self, count: usize) {
        if count > 0 {
            self.records.drain(..count.min(self.records.len()));
            self.failures = None;
        }
        self.not_before = None;
    }

    /// Counts a failed attempt. Returns its number and the time since the first.
    pub(crate) fn count_failure(&mut self) -> (u32, Duration) {
        let (since, attempts) = self.failures.get_or_insert((Instant::now(), 0));
        *attempts = attempts.saturating_add(1);
        (*attempts, since.elapsed())
    }

    /// Delays the next attempt by `pause`.
    pub(crate) fn wait(&mut self, pause: Duration) {
        self.not_before = Some(Instant::now() + pause);
    }

    /// Drops the waiting records of `partition`. Called when the partition will be read again from
    /// another offset.
    pub(crate) fn forget(&mut self, partition: &TopicPartition) {
        self.records.retain(|record| record.original.from != *partition);
        self.raw.retain(|record| record.from != *partition);
    }

    /// Drops all records and the retry state.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(partition: i32) -> LogRecord {
        let from = TopicPartition::new("orders", partition);
        LogRecord { from, offset: 0, timestamp: 0, key: None, value: None, headers: Vec::new() }
    }

    #[test]
    fn empty_batch_is_never_due() {
        let waiting = || {
            let mut batch = SinkBatch::of([record(0)].into());
            batch.wait(Duration::ZERO);
            assert!(batch.due().is_some());
            batch
        };
        let mut left_out = waiting();
        left_out.take();
        let mut read_elsewhere = waiting();
        read_elsewhere.forget(&TopicPartition::new("orders", 0));
        assert_eq!((left_out.due(), read_elsewhere.due()), (None, None));
    }
}

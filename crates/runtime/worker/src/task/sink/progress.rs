//! Computes a running sink's rate, lag and stall times. A record counts as delivered only when the
//! target system has confirmed it.

use std::sync::atomic::Ordering;

use highwater_connector::SinkProgress;
use jiff::Timestamp;

use super::poll_loop::RunningSink;

/// Counters that show whether a sink really wrote records to its target. The sink's confirmations
/// alone do not show this, because they include skipped records.
#[derive(Debug)]
pub(super) struct SkipCount {
    /// The total number of records that the task had skipped at the previous call of `has_written`.
    seen: u64,
    /// Skipped records that the sink has not confirmed yet.
    unconfirmed: u64,
}

impl SkipCount {
    /// Creates the counters for a task that is starting. `seen` is the number of records that the
    /// task skipped before this start.
    pub(super) const fn after(seen: u64) -> Self {
        Self { seen, unconfirmed: 0 }
    }

    /// Returns true if any of the `confirmed` records was written to the target rather than
    /// skipped. `skipped` is the total number of records that the task has skipped.
    fn has_written(&mut self, confirmed: u64, skipped: u64, is_all_confirmed: bool) -> bool {
        let pending = self.unconfirmed + skipped.saturating_sub(self.seen);
        // A rewind or a rebalance can discard a skipped record before the sink confirms it.
        self.unconfirmed = if is_all_confirmed { 0 } else { pending.saturating_sub(confirmed) };
        self.seen = skipped;
        confirmed > pending
    }
}

impl RunningSink {
    /// Updates the metrics for the records that the target has newly confirmed, and the waiting
    /// times of the unconfirmed records.
    ///
    /// Call this method after the batch was offered to the sink. Records that remain in the batch
    /// then count as not accepted.
    pub(super) fn confirm(&mut self) {
        let (accepted, durable) = {
            let tracker = self.context.tracker();
            (tracker.accepted(), tracker.durable())
        };
        let progress = self.task.progress(&accepted);
        if self.consumer.is_assigned() {
            let checkpoint = |at| progress.as_ref()?.confirmed.get(at).copied();
            let confirmed = accepted.keys().map(|at| (at.clone(), checkpoint(at)));
            self.context.meter.needed_from.set(progress.as_ref().and_then(|it| it.needed_from));
            *self.context.meter.confirmed.lock() = confirmed.collect();
            self.context.meter.accepted.lock().clone_from(&accepted);
        }

        let progress =
            progress.unwrap_or(SinkProgress { confirmed: durable, ..SinkProgress::default() });
        let now = Timestamp::now();
        let amount = self.unconfirmed.confirm(&progress, now.as_millisecond());
        let meter = &self.context.meter;
        meter.note_delivered(amount.records);
        meter.bytes.add(amount.bytes);
        meter.batches.add(amount.batches);
        let is_all_confirmed = self.unconfirmed.len() == 0;
        if self.skips.has_written(
            amount.records.try_into().unwrap_or(u64::MAX),
            meter.skipped_by_sink.get(),
            is_all_confirmed,
        ) {
            meter.last_written.set(Some(now.as_millisecond()));
        }

        if amount.records > 0 {
            // Returning false updates the status without waking its watchers.
            self.status.send_if_modified(|status| {
                status.last_record = Some(now);
                false
            });
        }

        let has_stepped = std::mem::replace(&mut self.steps, progress.steps) != progress.steps;
        let is_waiting = self.unconfirmed.len() > 0 || !self.batch.is_empty();
        // Until a new run has read its backlog, the times of the previous run stay.
        let is_done = !is_waiting && (self.has_read || self.consumer.lag() == Some(0));
        let is_paused = *self.paused.borrow();
        let wait = &meter.target_wait;
        if amount.records > 0 || is_done || is_paused {
            wait.end();
        } else if has_stepped || progress.is_holding {
            wait.stalled_since.set(None);
        }
        if is_waiting && !is_paused {
            wait.begin(now.as_millisecond());
        }

        let is_failing = self.stalled_since.is_some();
        wait.is_failing.store(is_failing, Ordering::Relaxed);
        wait.stuck_since.set(self.unconfirmed.stuck_since().filter(|_| is_failing));
    }

    /// Updates the sink's lag metrics. Does nothing while the consumer has no assigned partitions;
    /// the `lag_probe` module measures the lag then.
    pub(super) fn measure(&self) {
        let Some(unread) = self.consumer.lag() else { return };
        // A sink that waits for its snapshots has not caught up, even on an empty trail.
        let unread = unread.max(self.starts.is_waiting().into());
        let meter = &self.context.meter;
        let now = Timestamp::now().as_millisecond();
        let waiting = self.batch.waiting().count() + self.unconfirmed.len();
        meter.measured.set(Some(now));
        meter.lag_records.set(Some(unread.saturating_add(waiting as i64)));
        let read = self.batch.waiting().map(|record| waiting_since(record.timestamp, now));
        meter.lag.set(match read.chain(self.unconfirmed.oldest()).min() {
            Some(oldest) => Some((now - oldest).max(0)),
            None if unread == 0 => Some(0),
            // The age of unread records is not known.
            None => None,
        });
    }
}

/// Returns a record's timestamp, or `now` if it has none or it is in the future.
pub(super) fn waiting_since(timestamp: i64, now: i64) -> i64 {
    if (0..now).contains(&timestamp) { timestamp } else { now }
}

//! The metrics of one task, kept while the task is on this worker.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use highwater_connector::TopicPartition;
use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::attempts::Attempts;

/// Upper bounds of the commit duration buckets, in milliseconds.
pub(crate) const COMMIT_BOUNDS: [u64; 8] = [1, 5, 25, 100, 500, 1_000, 5_000, 30_000];

/// A monotonic counter.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, more: usize) {
        self.0.fetch_add(more as u64, Ordering::Relaxed);
    }

    pub(crate) fn one(&self) {
        self.add(1);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counter of a task's skipped records.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    /// The number since these metrics began.
    pub(crate) own: Count,
    /// The number that was stored before then.
    pub(crate) earlier: OnceLock<u64>,
    /// Wakes the writer of the stored number.
    pub(crate) grown: Notify,
}

impl Skips {
    pub(crate) fn one(&self) {
        self.own.one();
        self.grown.notify_one();
    }

    pub(crate) fn get(&self) -> u64 {
        self.own.get()
    }

    /// Returns the number for all runs of the task.
    pub(crate) fn total(&self) -> u64 {
        self.get().saturating_add(self.earlier.get().copied().unwrap_or(0))
    }
}

/// A gauge whose value may be unknown.
#[derive(Debug)]
pub(crate) struct Level(AtomicI64);

impl Level {
    const UNKNOWN: i64 = i64::MIN;

    pub(crate) fn set(&self, level: Option<i64>) {
        self.0.store(level.unwrap_or(Self::UNKNOWN), Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> Option<i64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|level| *level != Self::UNKNOWN)
    }
}

impl Default for Level {
    fn default() -> Self {
        Self(AtomicI64::new(Self::UNKNOWN))
    }
}

/// A histogram of commit durations. The last bucket counts those above all bounds.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    buckets: [Count; COMMIT_BOUNDS.len() + 1],
    micros: AtomicU64,
}

impl Commits {
    pub(crate) fn took(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let bucket = COMMIT_BOUNDS.iter().position(|bound| micros <= bound * 1_000);
        self.buckets[bucket.unwrap_or(COMMIT_BOUNDS.len())].one();
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns the cumulative count for each bound, followed by the total count.
    pub(crate) fn cumulative_counts(&self) -> [u64; COMMIT_BOUNDS.len() + 1] {
        let mut sum = 0;
        self.buckets.each_ref().map(|bucket| {
            sum += bucket.get();
            sum
        })
    }

    pub(crate) fn seconds(&self) -> f64 {
        Duration::from_micros(self.micros.load(Ordering::Relaxed)).as_secs_f64()
    }
}

/// A reset of a sink's offset in one partition, because the offset was out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Move {
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) at: Timestamp,
}

/// The timestamps, in Unix milliseconds, that show how long a sink has been waiting for its target
/// system. They are kept across restarts of the task.
#[derive(Debug, Default)]
pub(crate) struct TargetWait {
    /// The time since which records have waited without the target confirming any.
    pub(crate) unconfirmed_since: Level,
    /// The time at which the sink's target stopped making progress on waiting records. It is reset
    /// when the target confirms a record or does other work, and when the sink waits deliberately.
    pub(crate) stalled_since: Level,
    /// The time since which the sink has been retrying one record. The target system may be
    /// confirming other records meanwhile.
    pub(crate) stuck_since: Level,
    /// Whether the sink is retrying a write.
    pub(crate) is_failing: AtomicBool,
}

impl TargetWait {
    /// Notes that a sink has records that its target system has not yet confirmed.
    pub(crate) fn begin(&self, now: i64) {
        for since in [&self.unconfirmed_since, &self.stalled_since] {
            since.set(since.get().or(Some(now)));
        }
    }

    /// Notes that the sink's target system has confirmed a record, or that no record awaits
    /// confirmation.
    pub(crate) fn end(&self) {
        self.unconfirmed_since.set(None);
        self.stalled_since.set(None);
    }

    /// Returns how long the sink's target has made no progress or has kept failing the same record,
    /// in milliseconds.
    pub(crate) fn stalled_for(&self, now: i64) -> i64 {
        let since = self.stalled_since.get().into_iter().chain(self.stuck_since.get()).min();
        since.map_or(0, |since| (now - since).max(0))
    }
}

/// The metrics of one task. Counters keep their values when the task restarts. A source task's
/// gauges have no value while the task is not running.
#[derive(Debug, Default)]
pub(crate) struct TaskMetrics {
    /// True for a sink task, false for a source task.
    pub(crate) is_sink: AtomicBool,
    /// Whether a sink may yet start before its committed offset.
    pub(crate) is_starting: AtomicBool,
    /// Whether a sink's target lacks snapshots that the sink reads as they are written.
    pub(crate) is_filling: AtomicBool,
    /// A sink's partitions, with the offsets of its target's checkpoints if it has any. The group's
    /// offsets can be ahead of those, because they pass skipped records before the target does.
    pub(crate) confirmed: Mutex<BTreeMap<TopicPartition, Option<i64>>>,
    /// The first offset of its trail that a sink's waiting tables need. It precedes `confirmed`.
    pub(crate) needed_from: Level,
    /// The offset after the last record that a sink has accepted from each partition.
    pub(crate) accepted: Mutex<BTreeMap<TopicPartition, i64>>,
    pub(crate) attempts: Mutex<Attempts>,
    /// The number of records that the log has acknowledged (for a source) or that the target system
    /// has confirmed (for a sink).
    pub(crate) records: Count,
    /// Bytes of keys, values and headers of records sent to the log, or confirmed by the sink's target.
    pub(crate) bytes: Count,
    /// The number of a source's polls that returned records, or of a sink's `put` calls whose
    /// records were confirmed.
    pub(crate) batches: Count,
    /// The time of the last acknowledged or confirmed record, in Unix milliseconds.
    pub(crate) last_record: Level,
    /// The number of records in a sink's partitions that its target system has not yet confirmed.
    pub(crate) lag_records: Level,
    /// The time at which a sink's poll loop last measured the lag, in Unix milliseconds.
    pub(crate) measured: Level,
    /// The task's lag, in milliseconds.
    pub(crate) lag: Level,
    /// The number of source tables whose downstream copies no longer match the source, as last
    /// reported by the task.
    pub(crate) stale_tables: Level,
    pub(crate) commits: Commits,
    pub(crate) commit_failures: Count,
    /// Runs of the task that ended with an error.
    pub(crate) failures: Count,
    /// Record operations that were retried.
    pub(crate) retries: Count,
    /// Records that could not be processed.
    pub(crate) record_failures: Count,
    /// Failed records that were skipped.
    pub(crate) skipped: Skips,
    /// The number of records that were skipped after they had been passed to the sink. The sink
    /// confirms these records like written ones.
    pub(crate) skipped_by_sink: Count,
    /// The Unix time in milliseconds at which a sink last skipped a record.
    pub(crate) last_skipped: Level,
    /// The Unix time in milliseconds at which a sink's target last confirmed a record that was not skipped.
    pub(crate) last_written: Level,
    pub(crate) dead_letters: Count,
    pub(crate) dead_letter_failures: Count,
    /// Resets of a sink's offset because it was out of range.
    pub(crate) moves: Count,
    /// The last offset reset of each partition.
    pub(crate) moved: Mutex<BTreeMap<TopicPartition, Move>>,
    /// The time of the task loop's last iteration, in milliseconds since the Unix epoch.
    pub(crate) last_iteration: Level,
    /// The number of loop iterations.
    #[cfg(test)]
    pub(crate) rounds: Count,
    pub(crate) target_wait: TargetWait,
}

impl TaskMetrics {
    /// Counts records that were just acknowledged or confirmed, and updates the time of the last
    /// record.
    pub(crate) fn note_delivered(&self, records: usize) {
        if records > 0 {
            self.records.add(records);
            self.last_record.set(Some(Timestamp::now().as_millisecond()));
        }
    }

    /// Records an out-of-range offset reset of a sink.
    pub(crate) fn moved(&self, partition: &TopicPartition, from: i64, to: i64) {
        self.moves.one();
        self.moved.lock().insert(partition.clone(), Move { from, to, at: Timestamp::now() });
    }

    /// Records an iteration of the task's loop.
    pub(crate) fn note_iteration(&self) {
        self.last_iteration.set(Some(Timestamp::now().as_millisecond()));
        #[cfg(test)]
        self.rounds.one();
    }

    /// Records a commit's duration, or its failure.
    pub(crate) fn committed<T, E>(&self, time: Duration, result: &Result<T, E>) {
        match result {
            Ok(_) => self.commits.took(time),
            Err(_) => self.commit_failures.one(),
        }
    }

    /// Resets the gauges that are valid only while the task runs. A sink's lag is kept, because the
    /// lag probe updates it.
    pub(crate) fn run_ended(&self) {
        if !self.is_sink.load(Ordering::Relaxed) {
            self.lag.set(None);
        }
        self.last_iteration.set(None);
        self.target_wait.stuck_since.set(None);
        self.target_wait.is_failing.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_counts_in_every_bucket_that_it_fits() {
        let commits = Commits::default();
        for millis in [0, 1, 2, 600, 40_000] {
            commits.took(Duration::from_millis(millis));
        }
        assert_eq!(commits.cumulative_counts(), [2, 3, 3, 3, 3, 4, 4, 4, 5]);
        assert!((commits.seconds() - 40.603).abs() < 1e-9);
    }

    #[test]
    fn gauge_is_unknown_until_set_and_after_a_run() {
        let meter = TaskMetrics::default();
        assert_eq!((meter.lag.get(), meter.last_record.get()), (None, None));
        meter.lag.set(Some(0));
        meter.note_delivered(0);
        assert_eq!((meter.lag.get(), meter.last_record.get()), (Some(0), None));
        meter.note_delivered(2);
        meter.run_ended();
        assert_eq!((meter.lag.get(), meter.records.get()), (None, 2));
        assert!(meter.last_record.get().is_some(), "that stays true");
    }

    #[test]
    fn failed_commit_records_no_duration() {
        let meter = TaskMetrics::default();
        meter.committed::<(), ()>(Duration::from_secs(9), &Err(()));
        meter.committed::<(), ()>(Duration::ZERO, &Ok(()));
        assert_eq!((meter.commit_failures.get(), meter.commits.cumulative_counts()[8]), (1, 1));
    }
}

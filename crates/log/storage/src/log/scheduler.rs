//! Periodic tasks: flushing, retention, segment rolling and reopening failed partitions.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::background::Stop;
use crate::disk::reserve::Purpose;
use crate::log::LogInner;
use crate::partition::Partition;
use crate::retention::{RetentionExemption, apply_retention};
use crate::wall_clock::now_ms;
use crate::{Flush, LogError, PartitionState};

/// Retention interval while the log is full or nearly full.
const LOW_SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the periodic tasks until the thread is stopped.
pub(crate) fn run(log: &Weak<LogInner>, stop: &Stop, interval: Duration) {
    let mut last_flush = Instant::now();
    let mut last_retention = Instant::now();
    while stop.pause(interval) {
        let Some(log) = log.upgrade() else { return };
        log.housekeep(now_ms());
        if last_flush.elapsed() >= log.config.flush_interval {
            log.flush_due(now_ms());
            last_flush = Instant::now();
        }

        // Free space after a rejected append. Otherwise run retention on its schedule, or sooner
        // while space is low.
        let since = last_retention.elapsed();
        if since >= LOW_SPACE_INTERVAL && log.space.take_refusal() {
            log.make_room(now_ms());
        } else if since >= log.config.retention_interval
            || since >= LOW_SPACE_INTERVAL && log.space.is_low()
        {
            log.run_retention(now_ms());
        } else {
            continue;
        }
        last_retention = Instant::now();
    }
}

impl LogInner {
    pub(super) fn housekeep(&self, now_ms: i64) {
        self.space.reserve.refill();
        for partition in self.partitions() {
            partition.reopen_if_due(now_ms);
            partition.roll_if_old(now_ms);
            partition.update_recovery_point(now_ms);
        }
    }

    /// Frees disk space after an append was rejected, and returns the number of deleted segments.
    ///
    /// Normal retention runs first. If that deletes nothing, retention stops waiting for a failing
    /// archive. As a last resort, retention holds are overridden (rule L7).
    pub(super) fn make_room(&self, now_ms: i64) -> usize {
        let steps = [Self::run_retention, Self::delete_unarchived, Self::break_holds];
        steps.iter().map(|step| step(self, now_ms)).find(|removed| *removed > 0).unwrap_or(0)
    }

    /// Requests a sync of the partitions that use interval flushing or have exceeded `flush.ms`.
    fn flush_due(&self, now_ms: i64) {
        for partition in self.partitions() {
            let config = partition.config();
            if config.flush == Flush::Interval
                || partition.is_flush_due(now_ms, config.flush_bound.ms)
            {
                partition.request_flush();
            }
        }
    }

    /// Expires idle producers in all partitions.
    pub(super) fn expire_producers(&self, now_ms: i64) {
        let expiration_ms = self.config.producer_id_expiration.as_millis();
        let expiration_ms = i64::try_from(expiration_ms).unwrap_or(i64::MAX);
        for partition in self.partitions() {
            partition.writer.lock().producers.expire(now_ms, expiration_ms);
        }
    }

    pub(super) fn run_retention(&self, now_ms: i64) -> usize {
        self.expire_producers(now_ms);
        self.mark_broken_holds(now_ms);
        apply_retention(&self.partitions(), RetentionExemption::HeldAndUnarchived, now_ms)
    }
}

impl Partition {
    /// Returns true if the partition has had unsynced records for at least `bound_ms` milliseconds.
    /// The time counts from the last call that found no unsynced records.
    fn is_flush_due(&self, now_ms: i64, bound_ms: i64) -> bool {
        if self.unsynced() == 0 {
            self.unsynced_since_ms.store(now_ms, Ordering::Relaxed);
        }
        now_ms.saturating_sub(self.unsynced_since_ms.load(Ordering::Relaxed)) >= bound_ms
    }

    /// Rolls an active segment that has reached its age limit, so that retention can delete it.
    fn roll_if_old(&self, now_ms: i64) {
        let mut writer = self.writer.lock();
        if self.check_usable().is_err() {
            return;
        }
        if let Err(error) = self.roll_if_due(&mut writer, 0, &self.config(), now_ms) {
            tracing::warn!(partition = self.partition_dir.name(), %error, "a segment could not be closed");
        }
    }

    /// Syncs the partition, writes the producer snapshot and rejects all later operations. Returns
    /// the log end offset on success.
    pub(super) fn close(&self) -> Option<i64> {
        let mut writer = self.writer.lock();
        let sync = self.sync.lock();
        let closed = self.check_usable().and_then(|()| {
            let active = self.active()?;
            active.finish(self.partition_dir.fs.as_ref()).map_err(|error| self.poison(&error))?;
            self.change(|positions| positions.synced = positions.log_end);
            self.write_recovery_point(&mut writer, now_ms());
            self.retry_with_reserve(Purpose::Control, || self.write_snapshot(&writer.producers))
        });
        drop(sync);
        self.stop(PartitionState::Gone, LogError::Closed);
        match closed {
            Ok(log_end) => Some(log_end),
            Err(error) => {
                tracing::warn!(
                    partition = self.partition_dir.name(),
                    %error,
                    "a partition could not be closed cleanly"
                );
                None
            }
        }
    }
}

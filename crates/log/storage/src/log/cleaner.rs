//! The compaction thread. It compacts one partition at a time, starting with the one that has the
//! highest fraction of uncompacted bytes.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::background::Stop;
use crate::compaction::cleanable::Cleanable;
use crate::compaction::pass::{PassLimits, PassStats};
use crate::compaction::throttle::Throttle;
use crate::counters;
use crate::log::LogInner;
use crate::partition::Partition;
use crate::retry::Retry;
use crate::wall_clock::now_ms;

/// Settings of the compaction thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompactionConfig {
    /// Interval between searches for partitions to compact. Applies only if
    /// [`LogConfig::housekeeping`](crate::LogConfig::housekeeping) is set.
    pub interval: Duration,
    /// Memory in bytes for compaction's map from keys to offsets. Each key needs 27 bytes. If the
    /// keys do not all fit, one pass compacts only part of the partition.
    pub buffer_bytes: usize,
    /// Compaction I/O limit in bytes per second. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        Self { interval: Duration::from_secs(15), buffer_bytes: 32 << 20, bytes_per_second: None }
    }
}

/// Compacts partitions until the thread is stopped.
pub(crate) fn run(log: &Weak<LogInner>, stop: &Stop, config: &CompactionConfig) {
    while stop.pause(config.interval) {
        let limits = || PassLimits {
            now_ms: now_ms(),
            buffer_bytes: config.buffer_bytes,
            throttle: Throttle::new(config.bytes_per_second, stop.clone()),
        };
        // Hold no strong reference to the log during a pass, so that the log can be dropped.
        while let Some((partition, cleanable)) =
            log.upgrade().and_then(|log| log.dirtiest(now_ms()))
            && partition.clean_and_report(&cleanable, &limits())
        {}
    }
}

impl LogInner {
    /// Compacts the partitions that need compaction. Returns the number of compaction passes.
    pub(crate) fn run_compaction(&self, now_ms: i64) -> usize {
        let buffer_bytes = self.config.compaction.buffer_bytes;
        let throttle = Throttle::new(None, Stop::default());
        let limits = PassLimits { now_ms, buffer_bytes, throttle };
        let mut passes = 0;
        while let Some((partition, cleanable)) = self.dirtiest(now_ms)
            && partition.clean_and_report(&cleanable, &limits)
        {
            passes += 1;
        }
        passes
    }

    /// Returns the partition to compact next: among those that need compaction, the one with the
    /// highest fraction of uncompacted bytes.
    fn dirtiest(&self, now_ms: i64) -> Option<(Arc<Partition>, Cleanable)> {
        let mut dirtiest: Option<(Arc<Partition>, Cleanable)> = None;
        let mut max_ratio = 0.0;
        let mut backing_off = 0;
        for partition in self.partitions() {
            if !partition.uncleanable.lock().is_due(now_ms) {
                backing_off += 1;
                continue;
            }
            let Ok(Some(cleanable)) = partition.cleanable(now_ms) else { continue };
            max_ratio = cleanable.ratio().max(max_ratio);
            let best = dirtiest.as_ref().map_or(0.0, |(_, best)| best.ratio());
            if cleanable.is_due(&partition.config().compaction) && cleanable.ratio() > best {
                dirtiest = Some((partition, cleanable));
            }
        }
        counters::set_compaction_gauges(max_ratio, backing_off);
        dirtiest
    }
}

impl Partition {
    /// Runs one compaction pass and records its metrics. A failure is logged and retried after a
    /// backoff. Returns false if the pass was stopped early.
    fn clean_and_report(&self, cleanable: &Cleanable, limits: &PassLimits) -> bool {
        let began = Instant::now();
        let partition = self.partition_dir.name();
        match self.clean(cleanable, limits) {
            Ok(cleaned) => {
                if cleaned.is_complete {
                    *self.uncleanable.lock() = Retry::default();
                }
                let PassStats { bytes_read, bytes_written, records_removed, .. } = cleaned;
                counters::cleaned(bytes_read, bytes_written, records_removed, began.elapsed());
                let PassStats { bytes_read, bytes_written, records_removed, .. } = cleaned;
                tracing::debug!(partition, bytes_read, bytes_written, records_removed, "compacted");
                cleaned.is_complete
            }
            Err(error) => {
                let wait_ms = self.uncleanable.lock().failed(limits.now_ms);
                tracing::error!(partition, code = error.code(), %error, wait_ms, "could not compact a partition; it remains available uncompacted");
                counters::clean_failed();
                // Continue with the other partitions.
                true
            }
        }
    }
}

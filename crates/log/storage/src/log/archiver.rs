//! The thread that copies closed segments into the archive.

use std::sync::Weak;
use std::time::Duration;

use crate::background::Stop;
use crate::counters;
use crate::log::{LogInner, Topic};
use crate::partition::archive::Archive;
use crate::retention::{RetentionExemption, apply_retention};

/// Interval between checks for closed segments.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Backoff after an archive failure.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// Archives closed segments until the thread is stopped.
pub(crate) fn run(log: &Weak<LogInner>, stop: &Stop) {
    let mut wait = CHECK_INTERVAL;
    while stop.pause(wait) {
        let Some(log) = log.upgrade() else { return };
        log.archive_closed();
        let is_healthy = log.archive.as_ref().is_none_or(|archive| archive.fault().is_none());
        wait = if is_healthy { CHECK_INTERVAL } else { FAILURE_BACKOFF };
    }
}

impl LogInner {
    /// Archives all closed segments that are not yet archived, and returns their number. Stops at
    /// the first error, which [`Archive::fault`] reports.
    pub(crate) fn archive_closed(&self) -> usize {
        let Some(archive) = &self.archive else { return 0 };
        let topics: Vec<Topic> = self.topics.read().values().cloned().collect();
        let mut archived = 0;
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            if !archive.is_enabled_for(&partition.config()) || partition.check_readable().is_err() {
                continue;
            }
            match archive.copy_closed_segments(partition, i64::MAX) {
                Ok(count) => archived += count,
                Err(_) => break,
            }
        }
        archived
    }

    /// Frees space in a full log by deleting expired segments that are not yet archived. Applies
    /// only if the archive is failing or absent. Returns the number of deleted segments.
    pub(crate) fn delete_unarchived(&self, now_ms: i64) -> usize {
        let is_unavailable = self.archive.as_ref().is_none_or(|archive| archive.fault().is_some());
        if !is_unavailable {
            return 0;
        }
        let removed = apply_retention(&self.partitions(), RetentionExemption::Held, now_ms);
        if removed > 0 {
            counters::unarchived(removed);
            tracing::error!(
                segments = removed,
                "the log was full and archiving is failing; retention deleted segments that were not archived"
            );
        }
        removed
    }
}

impl Archive {
    /// Cancels the copy of the segment that is currently being archived.
    pub(crate) fn stop(&self) {
        self.progress.stop();
    }
}

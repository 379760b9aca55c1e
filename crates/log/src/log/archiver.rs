//! The thread that copies closed segments into the archive.

use std::sync::Weak;
use std::time::Duration;

use crate::background::Stop;
use crate::counters;
use crate::log::{Inner, Topic};
use crate::partition::archive::Archive;
use crate::retention::{RetentionExemption, retained};

/// Interval between checks for closed segments.
const EVERY: Duration = Duration::from_secs(1);

/// Backoff after an archive failure.
const PAUSE: Duration = Duration::from_secs(10);

/// Archives closed segments until the thread is stopped.
pub(crate) fn run(log: &Weak<Inner>, stop: &Stop) {
    let mut wait = EVERY;
    while stop.pause(wait) {
        let Some(log) = log.upgrade() else { return };
        log.archive_closed();
        let works = log.archive.as_ref().is_none_or(|archive| archive.fault().is_none());
        wait = if works { EVERY } else { PAUSE };
    }
}

impl Inner {
    /// Archives all closed segments that are not yet archived, and returns their number. Stops at
    /// the first error, which [`Archive::fault`] reports.
    pub(crate) fn archive_closed(&self) -> usize {
        let Some(archive) = &self.archive else { return 0 };
        let topics: Vec<Topic> = self.topics.read().values().cloned().collect();
        let mut taken = 0;
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            if !archive.keeps(&partition.config()) || partition.check_readable().is_err() {
                continue;
            }
            match archive.take(partition, i64::MAX) {
                Ok(count) => taken += count,
                Err(_) => break,
            }
        }
        taken
    }

    /// Frees space in a full log by deleting expired segments that are not yet archived. Applies
    /// only if the archive is failing or absent. Returns the number of deleted segments.
    pub(crate) fn give_up_archive(&self, now_ms: i64) -> usize {
        let without = self.archive.as_ref().is_none_or(|archive| archive.fault().is_some());
        if !without {
            return 0;
        }
        let removed = retained(&self.partitions(), RetentionExemption::Held, now_ms);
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

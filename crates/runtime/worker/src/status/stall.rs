//! Detects that the log has stopped accepting a task's records. A task that is waiting for the log
//! cannot report this itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jiff::{SignedDuration, Timestamp};

/// Minimum time that records must wait for the log's acknowledgement before a stall is reported. A
/// shorter wait may be a normal fsync on a busy disk.
const MIN_STALL: SignedDuration = SignedDuration::from_secs(5);

/// The timestamp value that means no record is waiting.
const NOT_WAITING: i64 = i64::MIN;

/// The time since which records have waited without any acknowledgement, in milliseconds since the
/// Unix epoch.
#[derive(Clone, Debug)]
pub(crate) struct StallDetector(Arc<AtomicI64>);

impl Default for StallDetector {
    fn default() -> Self {
        Self(Arc::new(AtomicI64::new(NOT_WAITING)))
    }
}

impl StallDetector {
    /// Notes that a record was sent.
    pub(crate) fn sent(&self) {
        // Keep the earlier time if records are already waiting.
        let now = Timestamp::now().as_millisecond();
        let _ = self.0.compare_exchange(NOT_WAITING, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Notes an acknowledgement. `more` says whether other records are still waiting.
    pub(crate) fn acknowledged(&self, more: bool) {
        let since = if more { Timestamp::now().as_millisecond() } else { NOT_WAITING };
        self.0.store(since, Ordering::Relaxed);
    }

    /// Returns the time since which records have been waiting.
    pub(crate) fn since(&self) -> Option<Timestamp> {
        // `NOT_WAITING` is outside the range of a timestamp, so it gives `None`.
        Timestamp::from_millisecond(self.0.load(Ordering::Relaxed)).ok()
    }

    /// Describes the stall, once it has lasted long enough to report.
    pub(crate) fn describe_stall(&self, now: Timestamp) -> Option<String> {
        let since = self.since()?;
        (now.duration_since(since) >= MIN_STALL).then(|| {
            format!("the log has accepted no records since {since:.0}: records already read are waiting, and \
                 the source is blocked")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_reported_after_a_delay_and_ends_with_the_last_ack() {
        let stall = StallDetector::default();
        let later = Timestamp::now() + SignedDuration::from_secs(60);
        assert_eq!(stall.describe_stall(later), None, "nothing waits");
        stall.sent();
        assert_eq!(stall.describe_stall(Timestamp::now()), None, "it is soon");
        stall.sent();
        let said = stall.describe_stall(later).unwrap();
        assert!(said.starts_with("the log has accepted no records since 2"), "{said}");
        stall.acknowledged(true);
        assert!(stall.describe_stall(later).is_some(), "more waits");
        stall.acknowledged(false);
        assert_eq!(stall.describe_stall(later), None);
    }
}

//! Detects that the log has stopped accepting a task's records. A task that is waiting for the log
//! cannot report this itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jiff::{SignedDuration, Timestamp};

/// Minimum time that records must wait for the log's acknowledgement before a stall is reported. A
/// shorter wait may be a normal fsync on a busy disk.
const SHORT: SignedDuration = SignedDuration::from_secs(5);

/// The timestamp value that means no record is waiting.
const NOTHING: i64 = i64::MIN;

/// The time since which records have waited without any acknowledgement, in milliseconds since the
/// Unix epoch.
#[derive(Clone, Debug)]
pub(crate) struct StallDetector(Arc<AtomicI64>);

impl Default for StallDetector {
    fn default() -> Self {
        Self(Arc::new(AtomicI64::new(NOTHING)))
    }
}

impl StallDetector {
    /// Notes that a record was sent.
    pub(crate) fn sent(&self) {
        // Keep the earlier time if records are already waiting.
        let now = Timestamp::now().as_millisecond();
        let _ = self.0.compare_exchange(NOTHING, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Notes an acknowledgement. `more` says whether other records are still waiting.
    pub(crate) fn taken(&self, more: bool) {
        let since = if more { Timestamp::now().as_millisecond() } else { NOTHING };
        self.0.store(since, Ordering::Relaxed);
    }

    /// Returns the time since which records have been waiting.
    pub(crate) fn since(&self) -> Option<Timestamp> {
        Timestamp::from_millisecond(self.0.load(Ordering::Relaxed)).ok()
    }

    /// Describes the stall, once it has lasted long enough to report.
    pub(crate) fn silence(&self, now: Timestamp) -> Option<String> {
        let since = self.since()?;
        (now.duration_since(since) >= SHORT).then(|| {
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
        assert_eq!(stall.silence(later), None, "nothing waits");
        stall.sent();
        assert_eq!(stall.silence(Timestamp::now()), None, "it is soon");
        stall.sent();
        let said = stall.silence(later).unwrap();
        assert!(said.starts_with("the log has accepted no records since 2"), "{said}");
        stall.taken(true);
        assert!(stall.silence(later).is_some(), "more waits");
        stall.taken(false);
        assert_eq!(stall.silence(later), None);
    }
}

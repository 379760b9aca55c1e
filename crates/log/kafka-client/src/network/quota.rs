//! The time for which a broker's quota throttles this client (KIP-219).
//!
//! A broker answers the request that exceeds a quota at once, and then reads nothing from the
//! connection for the time that the response names. That time does not count towards a timeout.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// The most that throttling adds to a timeout, so that it cannot hide a lasting error.
const MAX_EXTENSION: Duration = Duration::from_secs(300);

/// The end of the latest throttle time. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quota(Arc<Mutex<Option<Instant>>>);

impl Quota {
    /// Records the throttle time of a response.
    pub(super) fn throttle(&self, time: Duration) {
        let until = Instant::now() + time.min(MAX_EXTENSION);
        let mut known = self.0.lock();
        *known = (*known).max(Some(until));
    }

    /// Returns the end of the throttle time, unless it has passed.
    pub(super) fn throttled_until(&self) -> Option<Instant> {
        let until = *self.0.lock();
        until.filter(|until| Instant::now() < *until)
    }

    /// Returns the deadline of an operation. Its `limit` counts from the end of the throttle time.
    pub(super) fn deadline(&self, start: Instant, limit: Duration) -> Instant {
        let until = *self.0.lock();
        until.unwrap_or(start).clamp(start, start + MAX_EXTENSION) + limit
    }

    /// Returns the age from which an operation is past its [`Self::deadline`] at this moment. It serves
    /// callers that compare the ages of many operations with one limit.
    pub(crate) fn expiry_age(&self, limit: Duration) -> Duration {
        let until = *self.0.lock();
        // A deadline is `limit` after the throttle time ends. Before then, only an operation that has
        // used up the longest extension has expired. After then, every operation older than `limit` has.
        if until.is_some_and(|until| until.elapsed() < limit) {
            limit + MAX_EXTENSION
        } else {
            limit
        }
    }

    /// Awaits `operation` until its [`Self::deadline`], which can move meanwhile.
    pub(super) async fn within<T>(
        &self,
        start: Instant,
        limit: Duration,
        operation: impl Future<Output = T>,
    ) -> Option<T> {
        let mut operation = pin!(operation);
        loop {
            let deadline = self.deadline(start, limit);
            if let Ok(output) = timeout_at(deadline, operation.as_mut()).await {
                return Some(output);
            }
            if self.deadline(start, limit) <= deadline {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn throttle_time_that_arrives_during_a_wait_extends_it() {
        let quota = Quota::default();
        assert_eq!(quota.within(Instant::now(), LIMIT, sleep(LIMIT * 2)).await, None);

        let throttled = async {
            quota.throttle(LIMIT * 2);
            sleep(LIMIT * 2).await;
        };
        assert_eq!(quota.within(Instant::now(), LIMIT, throttled).await, Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn endless_throttling_does_not_postpone_a_deadline_forever() {
        let quota = Quota::default();
        let start = Instant::now();
        advance(MAX_EXTENSION).await;
        quota.throttle(Duration::MAX);
        assert_eq!(quota.deadline(start, LIMIT), start + MAX_EXTENSION + LIMIT);
        assert_eq!(quota.expiry_age(LIMIT), MAX_EXTENSION + LIMIT);

        advance(MAX_EXTENSION + LIMIT).await;
        assert_eq!(quota.throttled_until(), None);
        assert_eq!(quota.expiry_age(LIMIT), LIMIT);
    }
}

//! Backoff and time limit for retrying a failed task.

use std::time::Duration;

use highwater_net::Backoff;

/// Delay before the first retry. The delay doubles with each attempt, as in Kafka Connect.
const FIRST_DELAY: Duration = Duration::from_millis(300);

/// The retry backoff of Kafka Connect (KIP-298). The delay starts at 300 ms and doubles with each
/// attempt. Once it would exceed `cap`, a random delay below `cap` is used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RetryPolicy {
    /// Maximum delay.
    pub(crate) cap: Duration,
    /// Time from the first failure until the task gives up. `None` retries forever.
    pub(crate) give_up_after: Option<Duration>,
}

impl RetryPolicy {
    /// Returns the delay before attempt number `attempt` (from 1), or `None` if the task gives up.
    /// `failing_for` is the time since the task last made progress. `chance` is a random number in
    /// 0..1.
    ///
    /// Below the cap, the upper half of the delay is random, so that tasks that failed together do
    /// not retry together.
    pub(crate) fn delay(
        &self,
        attempt: u32,
        failing_for: Duration,
        chance: f64,
    ) -> Option<Duration> {
        if self.give_up_after.is_some_and(|limit| failing_for >= limit) {
            return None;
        }
        let chance = chance.clamp(0.0, 1.0);
        let doubled = Backoff::new(FIRST_DELAY, Duration::MAX).delay_at(attempt.saturating_sub(1));
        if doubled > self.cap {
            // Keep a minimum delay, so that retries do not flood a source that is down.
            return Some(FIRST_DELAY.min(self.cap).max(self.cap.mul_f64(chance)));
        }
        Some(doubled.mul_f64(0.5 + chance / 2.0))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_up_to_the_cap() {
        let retry = RetryPolicy { cap: 60 * SECOND, give_up_after: None };
        let delays: Vec<u128> = (1..=4)
            .filter_map(|attempt| retry.delay(attempt, SECOND, 1.0))
            .map(|delay| delay.as_millis())
            .collect();
        assert_eq!(delays, [300, 600, 1200, 2400]);
        assert_eq!(retry.delay(40, SECOND, 0.5), Some(30 * SECOND));
    }

    #[test]
    fn retries_end_after_the_timeout() {
        let retry = RetryPolicy { cap: SECOND, give_up_after: Some(10 * SECOND) };
        assert!(retry.delay(3, 9 * SECOND, 0.5).is_some());
        assert_eq!(retry.delay(3, 10 * SECOND, 0.5), None);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn a_delay_is_never_zero_and_never_above_the_cap(
            attempt in 0_u32..=u32::MAX, cap in 1_u64..100_000, chance in 0.0_f64..1.0,
        ) {
            let cap = Duration::from_millis(cap);
            let retry = RetryPolicy { cap, give_up_after: None };
            let delay = retry.delay(attempt, Duration::ZERO, chance).unwrap();
            prop_assert!(delay > Duration::ZERO && delay <= cap, "{delay:?}");
        }
    }
}

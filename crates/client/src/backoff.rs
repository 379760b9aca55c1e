//! Decides whether and when to reconnect.

use std::time::Duration;

use crate::Error;

const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The time that a connection must last for the reconnect delay to be reset to its initial value.
pub(crate) const STABLE: Duration = Duration::from_secs(10);
/// Number of retries after the error `ahead_of_log`, which means that the checkpoint is past the
/// end of the server's log.
///
/// Retries help if the log is still catching up. They are limited because a log restored from a
/// backup never reaches the checkpoint.
const RETRIES_AHEAD: u32 = 3;

/// Computes the delay before reconnecting from the number of consecutive failures.
#[derive(Default)]
pub(crate) struct Backoff {
    failures: u32,
    ahead_of_log_errors: u32,
}

impl Backoff {
    /// Returns how long to wait after an error, or `None` if the error is final.
    pub(crate) fn after(&mut self, error: &Error, cap: Duration) -> Option<Duration> {
        let longest = (FIRST_WAIT * 2u32.saturating_pow(self.failures)).min(cap);
        self.failures = self.failures.saturating_add(1);
        self.ahead_of_log_errors =
            if error.code() == "ahead_of_log" { self.ahead_of_log_errors + 1 } else { 0 };
        let is_retried =
            error.is_retryable() || (1..=RETRIES_AHEAD).contains(&self.ahead_of_log_errors);
        // Jitter keeps the clients of a restarted server from reconnecting all at once.
        is_retried.then(|| longest.mul_f64(rand::random_range(0.5..=1.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_cap_with_jitter() {
        let mut backoff = Backoff::default();
        let lost = Error::Lost(String::new());
        let mut wait = || backoff.after(&lost, Duration::from_secs(1)).unwrap().as_millis();
        for longest in [100, 200, 400, 800].into_iter().chain([1000; 100]) {
            assert!((longest / 2..=longest).contains(&wait()));
        }
        assert!((0..100).any(|_| wait() != wait()));
    }
}

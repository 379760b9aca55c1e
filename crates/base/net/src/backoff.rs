//! Exponential backoff.

use std::time::Duration;

/// The amount by which a retry delay is randomly shortened. Jitter keeps clients that failed at the
/// same time from all retrying at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Jitter {
    /// Use the exact delay.
    None,
    /// Wait for a random time between half the delay and the whole delay.
    Half,
    /// Wait for a random time between zero and the whole delay.
    Full,
}

/// Delays that double with each retry, up to a maximum. The caller decides when to give up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    jitter: Jitter,
    attempts: u32,
}

/// The default delays grow from 20 ms to 1 s and use [`Jitter::Half`]. They suit retries against a
/// nearby server.
impl Default for Backoff {
    fn default() -> Self {
        Self::new(Duration::from_millis(20), Duration::from_secs(1)).with_jitter(Jitter::Half)
    }
}

impl Backoff {
    /// Creates a backoff without jitter.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, jitter: Jitter::None, attempts: 0 }
    }

    /// Sets the jitter, which randomly shortens each delay after the delay has been capped at the
    /// maximum.
    #[must_use]
    pub const fn with_jitter(self, jitter: Jitter) -> Self {
        Self { jitter, ..self }
    }

    /// Returns the delay before retry number `retry`, counted from 0, without jitter.
    pub fn delay_at(&self, retry: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retry)).min(self.max)
    }

    /// Counts a failed attempt and returns the delay before the next one.
    pub fn next_delay(&mut self) -> Duration {
        self.next_delay_with(rand::random())
    }

    /// Counts a failed attempt and returns the delay before the next one, using `random` for the
    /// jitter. A `random` of 0 gives the shortest possible delay, and 1 the longest.
    pub fn next_delay_with(&mut self, random: f64) -> Duration {
        let delay = self.delay_at(self.attempts);
        self.attempts = self.attempts.saturating_add(1);
        match self.jitter {
            Jitter::None => delay,
            Jitter::Half => delay.mul_f64(0.5 + random / 2.0),
            Jitter::Full => delay.mul_f64(random),
        }
    }

    /// Sleeps for [`Self::next_delay`].
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_delay()).await;
    }

    /// Returns the number of failed attempts since the last reset.
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Resets the attempt count, so that the delays start again from the shortest. Call it after a
    /// success.
    pub const fn reset(&mut self) {
        self.attempts = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_shortens_the_capped_delay() {
        let backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(4));
        assert_eq!(backoff.delay_at(u32::MAX).as_secs(), 4);
        for (jitter, seconds) in [(Jitter::None, 4), (Jitter::Half, 3), (Jitter::Full, 2)] {
            let mut backoff = backoff.clone().with_jitter(jitter);
            assert_eq!([1.0, 0.5].map(|it| backoff.next_delay_with(it).as_secs()), [3, seconds]);
            backoff.reset();
            assert_eq!(backoff.next_delay_with(1.0).as_secs(), 3);
        }
    }
}

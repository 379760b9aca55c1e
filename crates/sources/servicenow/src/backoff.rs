//! Backoff between request attempts, and the limits on retrying.

use std::time::Duration;

use highwater_connector::{Config, Problem};
use highwater_net::Jitter;
use tokio::time::Instant;

use crate::answer::Fault;
use crate::keys;

/// The `snow.retry.*` settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retries {
    pub(crate) attempts: usize,
    elapsed: Duration,
    initial: Duration,
    max: Duration,
    /// A function that returns the random fraction of the maximum retry delay to wait.
    pub(crate) jitter: fn() -> f64,
}

impl Retries {
    pub(crate) fn read(config: &Config) -> Result<Self, Problem> {
        let [elapsed, initial, max] = [keys::MAX_ELAPSED, keys::INITIAL_BACKOFF, keys::MAX_BACKOFF]
            .map(|key| config.millis(key));
        keys::ensure(
            max >= initial,
            keys::MAX_BACKOFF,
            "must not be less than snow.retry.initial.backoff.ms",
        )?;
        Ok(Self {
            attempts: keys::count(config, keys::MAX_ATTEMPTS),
            elapsed,
            // A retry without any pause would flood the instance.
            initial: initial.max(Duration::from_millis(1)),
            max: max.max(Duration::from_millis(1)),
            jitter: rand::random,
        })
    }

    pub(crate) const fn begin(self) -> Backoff {
        let delays = highwater_net::Backoff::new(self.initial, self.max).with_jitter(Jitter::Full);
        Backoff { retries: self, delays, since: None }
    }
}

/// The retry state of one operation.
#[derive(Debug)]
pub(crate) struct Backoff {
    retries: Retries,
    delays: highwater_net::Backoff,
    since: Option<Instant>,
}

impl Backoff {
    /// Returns the time to wait before retrying after `fault`: a random delay up to the current
    /// backoff.
    ///
    /// A response that imposes a `Retry-After` wait counts toward neither the attempt limit nor the
    /// retry time limit.
    pub(crate) fn after(&mut self, fault: &Fault) -> Duration {
        if matches!(fault, Fault::Parked) {
            self.since = None;
            return Duration::ZERO;
        }
        self.since.get_or_insert_with(Instant::now);
        self.delays.next_delay_with((self.retries.jitter)())
    }

    pub(crate) const fn failures(&self) -> usize {
        self.delays.attempts() as usize
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        let is_late = self.since.is_some_and(|since| since.elapsed() > self.retries.elapsed);
        is_late || self.failures() >= self.retries.attempts
    }
}

//! A limit on the bytes that a thread processes per second.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::background::Stop;

/// Time by which a thread may get ahead of its I/O rate limit before it has to sleep.
const BURST: Duration = Duration::from_millis(100);

/// A rate limiter for one thread's I/O.
#[derive(Debug)]
pub(crate) struct Throttle {
    bytes_per_second: Option<u64>,
    stop: Stop,
    /// The time at which the bytes counted so far would be finished if they were processed at
    /// exactly the rate limit.
    busy_until: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: Option<u64>, stop: Stop) -> Self {
        Self { bytes_per_second, stop, busy_until: Mutex::new(Instant::now()) }
    }

    /// Counts `bytes` and sleeps if the rate is exceeded. Returns false if the thread must stop.
    pub(crate) fn acquire(&self, bytes: u64) -> bool {
        let now = Instant::now();
        let Some(rate) = self.bytes_per_second.filter(|rate| *rate > 0) else {
            return self.stop.pause_until(now);
        };
        // An hour is more than any one call should take.
        let takes = Duration::from_secs_f64((bytes as f64 / rate as f64).min(3600.0));
        let mut busy_until = self.busy_until.lock();
        *busy_until = (*busy_until).max(now) + takes;
        let until = *busy_until;
        drop(busy_until);
        // A deadline of `now` only checks the stop signal.
        self.stop.pause_until(if until > now + BURST { until } else { now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_delays_excess_bytes_and_honours_stop() {
        let stop = Stop::default();
        let throttle = Throttle::new(Some(1000), stop.clone());
        let began = Instant::now();
        assert!(throttle.acquire(50), "a burst passes");
        assert!(throttle.acquire(400));
        assert!(began.elapsed() >= Duration::from_millis(300), "450 bytes take 0.45 s, less 0.1 s");
        stop.stop();
        assert!(!throttle.acquire(u64::MAX / 2), "it does not wait for a thousand years");
        assert!(!Throttle::new(None, stop).acquire(1));
    }
}

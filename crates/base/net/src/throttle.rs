//! Limits how often a busy loop wakes up. Events that arrive infrequently are not delayed.

use std::time::Duration;

use tokio::time::Instant;

/// A rate limiter that allows `burst` events per `period`. After each further event in the period,
/// it tells the caller to pause.
#[derive(Debug)]
pub struct Throttle {
    burst: u32,
    period: Duration,
    /// The start time of the current period, and the number of events in that period so far.
    current: Option<(Instant, u32)>,
}

impl Throttle {
    /// Returns a throttle that allows `burst` events in each `period`.
    pub const fn new(burst: u32, period: Duration) -> Self {
        Self { burst, period, current: None }
    }

    /// Counts an event, and returns the time for which the caller should pause. The pause is zero
    /// for the first `burst` events of a period, and one whole period after that.
    pub fn pause(&mut self, now: Instant) -> Duration {
        let current = self.current.filter(|(start, _)| now < *start + self.period);
        let (start, events) = current.unwrap_or((now, 0));
        self.current = Some((start, events.saturating_add(1)));
        if events < self.burst { Duration::ZERO } else { self.period }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_events_beyond_a_burst_cause_a_pause() {
        let start = Instant::now();
        let period = Duration::from_millis(10);
        let mut throttle = Throttle::new(2, period);
        let pauses =
            [0, 1, 2, 12, 13, 30].map(|ms| throttle.pause(start + Duration::from_millis(ms)));
        assert_eq!(pauses.map(|pause| pause == period), [false, false, true, false, false, false]);
    }
}

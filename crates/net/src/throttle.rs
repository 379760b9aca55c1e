//! Limits how often a loop wakes up, without delaying events that are rare.

use std::time::Duration;

use tokio::time::Instant;

/// Allows a burst of events in each period, and asks for a pause after more.
#[derive(Debug)]
pub struct Throttle {
    burst: u32,
    period: Duration,
    /// The start of the current period, and its events so far.
    current: Option<(Instant, u32)>,
}

impl Throttle {
    /// Returns a throttle that allows `burst` events in each `period`.
    pub const fn new(burst: u32, period: Duration) -> Self {
        Self { burst, period, current: None }
    }

    /// Counts an event. Returns the pause before the next one, which is zero or the period.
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
        let (start, period) = (Instant::now(), Duration::from_millis(10));
        let mut throttle = Throttle::new(2, period);
        let pauses =
            [0, 1, 2, 12, 13, 30].map(|ms| throttle.pause(start + Duration::from_millis(ms)));
        assert_eq!(pauses.map(|pause| pause == period), [false, false, true, false, false, false]);
    }
}

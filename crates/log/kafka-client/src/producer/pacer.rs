//! Limits how often a writer with light traffic sends without waiting for `linger`.
//!
//! Each request costs an fsync and several thread wake-ups, which is far more than a record costs.
//! A short burst is sent at once, but a steady flow of single records shares requests.

use std::time::{Duration, Instant};

/// The average time between early sends in a steady flow.
const INTERVAL: Duration = Duration::from_micros(3_500);

/// The number of early sends that may follow each other without a delay.
const BURST: u32 = 8;

/// A token bucket, stored as the time at which it is full again.
#[derive(Default, Debug)]
pub(super) struct Pacer {
    full_at: Option<Instant>,
}

impl Pacer {
    /// Counts a send if it may happen `now`. Otherwise returns the time at which it may.
    pub(super) fn admit(&mut self, now: Instant) -> Result<(), Instant> {
        let full_at = self.full_at.map_or(now, |at| at.max(now)) + INTERVAL;
        match full_at.checked_sub(INTERVAL * BURST).filter(|allowed| *allowed > now) {
            Some(allowed) => Err(allowed),
            None => {
                self.full_at = Some(full_at);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of `count` sends are admitted, if they are `gap` apart.
    fn admitted(pacer: &mut Pacer, start: Instant, count: u32, gap: Duration) -> usize {
        (0..count).filter(|nth| pacer.admit(start + gap * *nth).is_ok()).count()
    }

    #[test]
    fn a_burst_and_a_slow_flow_are_not_delayed() {
        let start = Instant::now();
        assert_eq!(admitted(&mut Pacer::default(), start, 20, Duration::ZERO), 8);
        assert_eq!(admitted(&mut Pacer::default(), start, 100, INTERVAL), 100);
    }

    #[test]
    fn a_steady_flow_is_sent_once_per_interval() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        assert_eq!(admitted(&mut pacer, start, 401, INTERVAL / 4), 8 + 100);
        let now = start + INTERVAL * 100;
        assert_eq!(pacer.admit(now), Err(now + INTERVAL));
        assert_eq!(pacer.admit(now + INTERVAL), Ok(()));
    }

    #[test]
    fn a_long_pause_allows_only_one_burst() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        admitted(&mut pacer, start, 20, Duration::ZERO);
        assert_eq!(admitted(&mut pacer, start + Duration::from_secs(60), 20, Duration::ZERO), 8);
    }
}

//! Derives rates from counters that are read at irregular times. No I/O.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::time::{Duration, Instant};

/// Minimum time between two stored readings, and the shortest period that gives a rate.
const MIN_PERIOD: Duration = Duration::from_secs(2);

/// The period that a rate covers. It spans several commits of a consumer, which by default commits
/// every 5 s.
const PERIOD: Duration = Duration::from_secs(15);

/// Age at which a reading no longer says anything about the present.
const MAX_AGE: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    count: u64,
}

/// The recent readings of each counter, oldest first.
pub(super) struct Rates<K>(HashMap<K, VecDeque<Reading>>);

impl<K> Default for Rates<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Eq + Hash> Rates<K> {
    /// Records a counter's value, and returns its increase per second. Returns `None` until there is
    /// an earlier reading, and after the counter has decreased.
    pub(super) fn observe(&mut self, key: K, count: u64, now: Instant) -> Option<f64> {
        let readings = self.0.entry(key).or_default();
        let age = |reading: &Reading| now.saturating_duration_since(reading.at);
        if readings.back().is_some_and(|last| last.count > count) {
            readings.clear();
        }
        while readings.get(1).is_some_and(|second| age(second) >= PERIOD) {
            readings.pop_front();
        }
        if readings.back().is_none_or(|last| age(last) >= MIN_PERIOD) {
            readings.push_back(Reading { at: now, count });
        }
        let first = readings.front().filter(|first| age(first) >= MIN_PERIOD)?;
        Some(count.saturating_sub(first.count) as f64 / age(first).as_secs_f64())
    }

    /// Removes old readings, and with them the counters that no longer exist.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, readings| {
            readings.retain(|reading| now.saturating_duration_since(reading.at) < MAX_AGE);
            !readings.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_covers_the_recent_period_and_restarts_with_its_counter() {
        let mut rates = Rates::default();
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        assert_eq!(rates.observe("a", 100, at(0)), None);
        assert_eq!(rates.observe("a", 110, at(1)), None);
        assert_eq!(rates.observe("a", 150, at(5)), Some(10.0));
        assert_eq!(rates.observe("a", 150, at(10)), Some(5.0));
        assert_eq!(rates.observe("a", 150, at(20)), Some(0.0));
        assert_eq!(rates.observe("a", 3, at(25)), None);
        rates.expire(at(200));
        assert!(rates.0.is_empty());
    }
}

//! A connector's recent rates, lags and states, in memory. No I/O.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_api::overview::{ChartPoint, StateChange};
use jiff::Timestamp;

/// The time between two samples.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);

/// Number of samples kept, which covers fifteen minutes.
const MAX_SAMPLES: usize = 180;

const MAX_CHANGES: usize = 50;

/// Number of recent samples used to decide whether a connector's lag is growing or shrinking.
const TREND_SAMPLES: usize = 6;

/// A connector's metrics at one point in time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: Timestamp,
    pub(super) records: Option<u64>,
    pub(super) lag_seconds: Option<f64>,
}

impl Sample {
    /// Returns the records per second since `earlier`, or `None` if the counter was reset in
    /// between, as it is for a new task.
    fn rate_since(&self, earlier: &Self) -> Option<f64> {
        Some(
            self.records?.checked_sub(earlier.records.unwrap_or(0))? as f64
                / self.seconds_since(earlier)?,
        )
    }

    fn seconds_since(&self, earlier: &Self) -> Option<f64> {
        Some(self.at.duration_since(earlier.at).as_secs_f64()).filter(|seconds| *seconds > 0.0)
    }
}

/// The recent trend of a connector. A field is `None` if there are too few samples.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Trend {
    /// Records per second.
    pub(super) rate: Option<f64>,
    /// The rate at which the lag grows, in seconds per second. Negative if the lag shrinks.
    pub(super) lag_slope: Option<f64>,
}

/// The samples and state changes of one connector, newest first.
#[derive(Default)]
pub(super) struct History {
    samples: VecDeque<Sample>,
    changes: VecDeque<StateChange>,
}

impl History {
    /// Creates the metrics history of a new connector. It starts with a zero sample dated one
    /// sampling interval ago, so that the first rate includes all records delivered so far.
    pub(super) fn new(now: Timestamp) -> Self {
        let at = now.checked_sub(INTERVAL).unwrap_or(now);
        let samples = [Sample { at, records: None, lag_seconds: None }].into();
        Self { samples, changes: VecDeque::new() }
    }

    pub(super) fn add(&mut self, sample: Sample) {
        self.samples.truncate(MAX_SAMPLES - 1);
        self.samples.push_front(sample);
    }

    /// Appends a connector state change to the history, unless the previous entry has the same
    /// `state` and error `code`.
    pub(super) fn note(&mut self, change: StateChange) {
        let is_same = |last: &StateChange| last.state == change.state && last.code == change.code;
        if !self.changes.front().is_some_and(is_same) {
            self.changes.truncate(MAX_CHANGES - 1);
            self.changes.push_front(change);
        }
    }

    pub(super) fn changes(&self) -> Vec<StateChange> {
        self.changes.iter().cloned().collect()
    }

    pub(super) fn trend(&self, current: &Sample) -> Trend {
        // The newest sample can be so young that a rate from it would mostly be noise.
        let base =
            self.samples.iter().find(|it| current.seconds_since(it).is_some_and(|age| age >= 2.0));
        let slope = |earlier: &Sample| {
            Some((current.lag_seconds? - earlier.lag_seconds?) / current.seconds_since(earlier)?)
        };
        Trend {
            rate: base.and_then(|base| current.rate_since(base)),
            // The slope is measured from the oldest of the recent samples that has a lag.
            lag_slope: self.samples.iter().take(TREND_SAMPLES).skip(1).rev().find_map(slope),
        }
    }

    /// Returns the data points for the connector's rate and lag charts, oldest first.
    pub(super) fn points(&self) -> Vec<ChartPoint> {
        let pairs = self.samples.iter().zip(self.samples.iter().skip(1)).rev();
        let point = |(sample, earlier): (&Sample, &Sample)| {
            let at = format!("{:.0}", sample.at);
            let rate = sample.rate_since(earlier);
            ChartPoint { at, rate, lag_seconds: sample.lag_seconds }
        };
        pairs.map(point).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(second: i64, records: u64, lag: f64) -> Sample {
        Sample {
            at: Timestamp::constant(second, 0),
            records: Some(records),
            lag_seconds: Some(lag),
        }
    }

    #[test]
    fn a_trend_needs_samples_and_survives_a_reset_counter() {
        let mut history = History::default();
        assert_eq!(history.trend(&sample(0, 0, 9.0)), Trend::default());
        history.add(sample(0, 0, 90.0));
        history.add(sample(5, 50, 80.0));
        let trend = history.trend(&sample(6, 120, 78.0));
        assert_eq!(trend, Trend { rate: Some(20.0), lag_slope: Some(-2.0) });
        assert_eq!(history.trend(&sample(10, 3, 70.0)).rate, None);
    }

    #[test]
    fn the_first_point_has_the_records_since_the_start() {
        let first = sample(100, 500, 0.0);
        let mut history = History::new(first.at);
        history.add(first);
        assert_eq!(history.points()[0].rate, Some(100.0));
    }

    #[test]
    fn memory_is_bounded_and_a_lasting_state_is_noted_once() {
        let mut history = History::default();
        for second in 0..1_000 {
            history.add(sample(second, 0, 0.0));
            history.note(StateChange {
                state: (second / 2).to_string(),
                at: second.to_string(),
                ..Default::default()
            });
        }
        assert_eq!(history.samples.len(), MAX_SAMPLES);
        assert_eq!(history.changes.len(), MAX_CHANGES);
        assert_eq!(history.changes[0].at, "998");
    }
}

//! The instance's timestamp format, and an estimate of its clock from response headers.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use tokio::time::Instant;

/// The number of recent `Date` response headers from which ServiceNow's time is estimated. Several
/// are kept because the nodes of an instance may have different clocks.
const READINGS: usize = 8;

/// A time in whole seconds since 1970, formatted as `yyyy-MM-dd HH:mm:ss` in UTC.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Second(pub(crate) i64);

impl Second {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let second = Self(format!("{text}Z").parse::<Timestamp>().ok()?.as_second());
        (second.to_string() == text).then_some(second)
    }

    pub(crate) const fn minus(self, seconds: i64) -> Self {
        Self(self.0 - seconds)
    }

    pub(crate) const fn plus(self, seconds: i64) -> Self {
        Self(self.0 + seconds)
    }

    pub(crate) const fn millis(self) -> i64 {
        self.0 * 1000
    }
}

impl fmt::Display for Second {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nearest = if self.0 < 0 { Timestamp::MIN } else { Timestamp::MAX };
        Timestamp::from_second(self.0).unwrap_or(nearest).strftime("%F %T").fmt(f)
    }
}

/// An estimate of the instance's clock. The local clock is used only to measure elapsed time.
#[derive(Debug, Default)]
pub(crate) struct Clock(VecDeque<(Duration, Instant)>);

impl Clock {
    /// Records the `Date` header of a response that has just arrived.
    pub(crate) fn observe_date(&mut self, date: SystemTime) {
        self.0.truncate(READINGS - 1);
        self.0.push_front((date.duration_since(UNIX_EPOCH).unwrap_or_default(), Instant::now()));
    }

    /// Estimates the ServiceNow instance's current time from recent `Date` headers. If the
    /// instance's nodes disagree, the earliest time is used. Returns `None` before the first
    /// response.
    pub(crate) fn now(&self) -> Option<Second> {
        let slowest =
            self.0.iter().map(|(date, received_at)| *date + received_at.elapsed()).min()?;
        slowest.as_secs().try_into().ok().map(Second)
    }
}

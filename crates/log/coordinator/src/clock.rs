//! The clock that gives the group and transaction coordinators the current time.

use highwater_storage::now_ms;
use tokio::time::Instant;

/// A point in time on two clocks: a monotonic one for timeouts, and the wall clock for stored
/// timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds since the coordinator started.
    pub tick_ms: i64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// A coordinator's source of monotonic and wall-clock time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    began: Instant,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { began: Instant::now() }
    }

    pub(crate) fn now(self) -> Now {
        let ticks = self.began.elapsed().as_millis();
        Now { tick_ms: i64::try_from(ticks).unwrap_or(i64::MAX), wall_ms: now_ms() }
    }

    /// Converts a tick (monotonic milliseconds since the coordinator started) to an `Instant`.
    pub(crate) fn instant(self, tick_ms: i64) -> Instant {
        self.began + std::time::Duration::from_millis(u64::try_from(tick_ms).unwrap_or(0))
    }
}

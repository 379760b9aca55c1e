//! Limits the concurrent requests to an instance, and pauses all requests for `Retry-After`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The number of successful requests after which the concurrency limit grows by one, if a 429
/// response has lowered it.
const SUCCESSES_PER_INCREASE: u32 = 50;

/// The limiter for concurrent requests to one ServiceNow instance. All tasks on this server share
/// it, and it is kept when they stop.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    state: Mutex<GateState>,
    /// A lock that the first waiting request holds, so that requests are admitted in order of
    /// arrival.
    queue: tokio::sync::Mutex<()>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct GateState {
    in_flight: usize,
    /// The reduced concurrency limit after a 429 response. `None` if the limit has never been
    /// reduced.
    throttled: Option<usize>,
    successes: u32,
    parked_until: Option<Instant>,
}

/// The right to have one request in flight.
pub(crate) struct Permit(Arc<Gate>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.state.lock().in_flight -= 1;
        self.0.freed.notify_one();
    }
}

impl Gate {
    /// Waits until fewer requests than the concurrency limit are in flight, and returns a permit. The limit is
    /// `permits`, or lower if the instance has recently answered 429.
    ///
    /// It does not wait for `Retry-After`. The caller checks [`Self::parked_for`] for that.
    pub(crate) async fn enter(self: &Arc<Self>, permits: usize) -> Permit {
        let _next = self.queue.lock().await;
        while !self.try_enter(permits) {
            self.freed.notified().await;
        }
        Permit(Arc::clone(self))
    }

    fn try_enter(&self, permits: usize) -> bool {
        let mut state = self.state.lock();
        let has_room = state.in_flight < permits.min(state.throttled.unwrap_or(permits));
        state.in_flight += usize::from(has_room);
        has_room
    }

    /// Halves the concurrency limit, to a minimum of one.
    pub(crate) fn throttle(&self, permits: usize) {
        let mut state = self.state.lock();
        let limit = permits.min(state.throttled.unwrap_or(permits));
        (state.throttled, state.successes) = (Some((limit / 2).max(1)), 0);
    }

    /// Counts a successful request, and raises a reduced limit by one after every [`SUCCESSES_PER_INCREASE`] of them.
    pub(crate) fn succeeded(&self) {
        let mut state = self.state.lock();
        state.successes = (state.successes + 1) % SUCCESSES_PER_INCREASE;
        if state.successes == 0 {
            state.throttled = state.throttled.map(|permits| permits + 1);
        }
    }

    /// Pauses all requests for `time`, unless they are already paused for longer.
    pub(crate) fn park(&self, time: Duration) {
        let mut state = self.state.lock();
        state.parked_until = state.parked_until.max(Some(Instant::now() + time));
    }

    /// Returns the remaining `Retry-After` time, or `None` if requests may be sent.
    pub(crate) fn parked_for(&self) -> Option<Duration> {
        let left = self.state.lock().parked_until?.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }
}

//! Waits for a condition, and fails the test if it never holds.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;

/// Ends a wait that would never end. It is long, so that a busy machine does not fail a test.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const INTERVAL: Duration = Duration::from_millis(10);

/// The time limit of a loop that does its own polling. It follows Tokio's clock, also when that is paused.
pub struct Deadline(Instant);

impl Deadline {
    /// Starts a limit of [`WAIT_TIMEOUT`].
    pub fn start() -> Self {
        Self(Instant::now() + WAIT_TIMEOUT)
    }

    /// Panics if the time is over. `what` names the awaited condition or the last observed state.
    #[track_caller]
    pub fn check(&self, what: impl Display) {
        assert!(Instant::now() < self.0, "timed out after {WAIT_TIMEOUT:?}: {what}");
    }

    /// Checks the time, then blocks the thread until the next attempt is due.
    #[track_caller]
    pub fn pause(&self, what: impl Display) {
        self.check(what);
        std::thread::sleep(INTERVAL);
    }

    /// Checks the time, then sleeps until the next attempt is due.
    #[track_caller]
    pub fn sleep(&self, what: impl Display) -> tokio::time::Sleep {
        self.check(what);
        tokio::time::sleep(INTERVAL)
    }
}

/// Calls `look` until it returns a value.
#[track_caller]
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Deadline::start();
    loop {
        if let Some(found) = look() {
            return found;
        }
        deadline.pause(what);
    }
}

/// Awaits `look` until it returns a value.
pub async fn until_async<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Deadline::start();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        deadline.sleep(what).await;
    }
}

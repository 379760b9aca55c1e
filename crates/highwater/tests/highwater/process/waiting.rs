//! Polling helpers for tests of a separate process.

use std::time::{Duration, Instant};

/// Timeout for any wait.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Polls `look` until it returns a value. Panics after the timeout.
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what} takes too long");
        std::thread::sleep(Duration::from_millis(20));
    }
}

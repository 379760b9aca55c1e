//! A test clock that is independent of the machine's speed. It does not advance while the test's
//! runtime is busy.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{advance, sleep, timeout};

const TICK: Duration = Duration::from_millis(1);

/// The test time that passes in each tick at the lowest speed.
const STEP: Duration = Duration::from_micros(50);

/// The steps per tick during [`Clock::before`].
const SLOW: u32 = 1;

/// The steps per tick at which the clock keeps up with real time.
const NORMAL: u32 = 20;

/// The steps per tick during [`Clock::pass`].
const FAST: u32 = 10 * NORMAL;

/// Advances the time of a single-threaded runtime that was started paused.
pub(crate) struct Clock(Arc<AtomicU32>);

impl Clock {
    pub(crate) fn start() -> Self {
        let speed = Arc::new(AtomicU32::new(NORMAL));
        let (ticks, mut ticked) = mpsc::channel(1);
        // A running blocking task stops Tokio from auto-advancing to the next timer.
        tokio::task::spawn_blocking(move || {
            while ticks.blocking_send(()).is_ok() {
                std::thread::sleep(TICK);
            }
        });
        let read = Arc::clone(&speed);
        tokio::spawn(async move {
            while ticked.recv().await.is_some() {
                advance(STEP * read.load(Ordering::Relaxed)).await;
            }
        });
        Self(speed)
    }

    /// Sleeps for `time` on the test clock, which runs ten times faster during the sleep.
    pub(crate) async fn pass(&self, time: Duration) {
        self.0.store(FAST, Ordering::Relaxed);
        sleep(time).await;
        self.0.store(NORMAL, Ordering::Relaxed);
    }

    /// Waits for `condition`, which must complete within `limit` on the test clock. The clock runs
    /// twenty times slower meanwhile, so that a busy machine does not reach the limit.
    pub(crate) async fn before<T>(&self, limit: Duration, condition: impl Future<Output = T>) -> T {
        self.0.store(SLOW, Ordering::Relaxed);
        let found = timeout(limit, condition).await;
        self.0.store(NORMAL, Ordering::Relaxed);
        found.unwrap_or_else(|_| panic!("the condition waited for a timer longer than {limit:?}"))
    }
}

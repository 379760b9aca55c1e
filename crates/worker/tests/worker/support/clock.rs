//! A test clock that is independent of the machine's speed. It does not advance while the test's
//! runtime is busy.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{advance, sleep};

const TICK: Duration = Duration::from_millis(1);

/// The speed-up factor during [`Clock::pass`].
const FAST: u32 = 10;

/// Advances the time of a single-threaded runtime that was started paused.
pub(crate) struct Clock(Arc<AtomicU32>);

impl Clock {
    pub(crate) fn start() -> Self {
        let speed = Arc::new(AtomicU32::new(1));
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
                advance(TICK * read.load(Ordering::Relaxed)).await;
            }
        });
        Self(speed)
    }

    /// Sleeps for `time` on the test clock, which runs `FAST` times faster during the sleep.
    pub(crate) async fn pass(&self, time: Duration) {
        self.0.store(FAST, Ordering::Relaxed);
        sleep(time).await;
        self.0.store(1, Ordering::Relaxed);
    }
}

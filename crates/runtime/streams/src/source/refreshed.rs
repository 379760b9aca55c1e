//! The latest result of a query that may be too slow to wait for.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex as SyncMutex;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The time for which a caller waits for a new result, before it takes the previous one.
const WAIT: Duration = Duration::from_secs(1);

/// A query can read a whole topic, so the next one waits this many times its duration.
const PAUSE_FACTOR: u32 = 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// A cached query result that is refreshed in the background.
#[derive(Clone, Default)]
pub(crate) struct Refreshed<T> {
    /// The earliest time of the next query. It is locked during a query.
    due: Arc<Mutex<Option<Instant>>>,
    latest: Arc<SyncMutex<Option<T>>>,
}

impl<T: Clone + Send + 'static> Refreshed<T> {
    /// Starts `query` if one is due. Returns `None` until a query has succeeded.
    pub(crate) async fn get(
        &self,
        query: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Option<T> {
        if let Ok(mut due) = Arc::clone(&self.due).try_lock_owned()
            && *due <= Some(Instant::now())
        {
            let latest = Arc::clone(&self.latest);
            // A slow query outlives the call, so that a later one has its result.
            tokio::spawn(async move {
                let began = Instant::now();
                if let Some(result) = query.await {
                    *latest.lock() = Some(result);
                }
                *due = Some(Instant::now() + LONGEST_PAUSE.min(began.elapsed() * PAUSE_FACTOR));
            });
        }

        // A running query holds the lock, so this waits for its result, but not longer than `WAIT`.
        drop(timeout(WAIT, self.due.lock()).await);
        self.latest.lock().clone()
    }
}

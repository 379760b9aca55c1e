//! Threads that run connectors' validation code, which may hang.
//!
//! The caller stops waiting after a timeout, but the thread runs until the code returns and counts
//! as busy until then. Otherwise hanging validations would exhaust the blocking threads that the
//! process also needs for files and passwords.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

/// Default number of validation threads: an eighth of a runtime's blocking threads.
const DEFAULT_THREADS: usize = 64;

/// A limited set of threads that validate configurations. Clones share the threads.
#[derive(Clone, Debug)]
pub struct ValidationPool {
    free: Arc<Semaphore>,
    number: usize,
}

/// The reason why a validation returned no result.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// All threads were busy with other validations. Holds the size of the pool.
    NoneFree(usize),
    /// The validation did not finish within the timeout.
    Silent,
    /// The validation panicked or was cancelled.
    Broken(JoinError),
}

impl ValidationPool {
    /// Creates a pool of `number` threads.
    pub fn new(number: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(number)), number }
    }

    /// Runs `work` on a pool thread. Waits up to `limit` for a free thread, and up to `limit` again
    /// for the result.
    ///
    /// # Errors
    /// No thread became free, or `work` timed out or panicked.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Unanswered> {
        let free = timeout(limit, Arc::clone(&self.free).acquire_owned()).await;
        let Ok(Ok(permit)) = free else { return Err(Unanswered::NoneFree(self.number)) };
        let thread = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        match timeout(limit, thread).await {
            Ok(answer) => answer.map_err(Unanswered::Broken),
            Err(_) => Err(Unanswered::Silent),
        }
    }
}

impl Default for ValidationPool {
    fn default() -> Self {
        Self::new(DEFAULT_THREADS)
    }
}

/// Returns the error message for a pool in which all threads are busy.
pub(crate) fn none_free(number: usize) -> String {
    format!(
        "cannot be validated: all {number} validation threads are busy; restart the server if they do not \
         finish"
    )
}

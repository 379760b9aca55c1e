//! Runs blocking disk work away from the threads that serve connections.

use tokio::task::spawn_blocking;

/// Runs `work` on the blocking thread pool. A panic in `work` is propagated to the caller.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // Only a runtime shutdown cancels blocking work, and it drops this future too.
            Err(_) => std::future::pending().await,
        },
    }
}

//! Shutdown with a timeout. All components share one deadline, and any that miss it are reported.

use std::time::Duration;

use highwater_pipeline_traits::error::{CommandError, Exit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};

/// Handlers for the signals that stop a server: SIGTERM and SIGINT.
pub(crate) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Installs the handlers. From then on, these signals no longer terminate the process.
    pub(crate) fn catch() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next SIGTERM or SIGINT.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Minimum time that each component gets, even if earlier ones used up the timeout.
const MIN_COMPONENT_TIMEOUT: Duration = Duration::from_secs(1);

/// A shutdown in progress.
pub(crate) struct Stopping {
    bound: Duration,
    deadline: Instant,
    /// The components that have missed the deadline.
    late: Vec<&'static str>,
}

impl Stopping {
    /// Begins a shutdown whose deadline is `bound` from now.
    pub(crate) fn within(bound: Duration) -> Self {
        Self { bound, deadline: Instant::now() + bound, late: Vec::new() }
    }

    /// Waits for a component to stop, and records its name if it misses the deadline.
    pub(crate) async fn part(&mut self, name: &'static str, ended: impl Future<Output = ()>) {
        // A component that hangs must not cause later ones to be reported as late.
        let deadline = self.deadline.max(Instant::now() + MIN_COMPONENT_TIMEOUT);
        if timeout_at(deadline, ended).await.is_err() {
            tracing::warn!(part = name, bound = ?self.bound, "a component did not stop before the timeout; \
                 shutdown continues without it");
            self.late.push(name);
        }
    }

    /// Moves the deadline to at least `grace` from now.
    pub(crate) fn extend(&mut self, grace: Duration) {
        self.deadline = self.deadline.max(Instant::now() + grace);
    }

    /// Returns the result of the shutdown.
    ///
    /// # Errors
    /// Fails if any component did not stop in time, and names those components.
    pub(crate) fn done(self) -> Result<(), CommandError> {
        if self.late.is_empty() {
            return Ok(());
        }
        let what = format!(
            "these components did not stop within {:?}: {}",
            self.bound,
            self.late.join(", ")
        );
        Err(CommandError::new(Exit::Failed, "SHUTDOWN_INCOMPLETE", what)
            .kept("all acknowledged records are on disk; sources deliver the changes after their stored \
                 offsets again")
            .remedy("start the server again: highwater server; if shutdown hangs again, raise \
                 shutdown_timeout_ms"))
    }
}

/// Returns the error for a shutdown that a second signal interrupted.
pub(crate) fn interrupted_error() -> CommandError {
    CommandError::new(Exit::Failed, "SHUTDOWN_AT_ONCE", "a second signal interrupted the shutdown")
        .kept("all acknowledged records are on disk")
        .remedy("start the server again: highwater server; it recovers the log at startup")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hung_component_is_reported_and_the_rest_still_stop() {
        let mut stopping = Stopping::within(Duration::from_secs(3));
        let began = Instant::now();
        stopping.part("the worker", std::future::pending()).await;
        assert_eq!(began.elapsed(), Duration::from_secs(3));
        let mut closed = false;
        stopping.extend(Duration::from_secs(1));
        stopping
            .part("the log", async {
                tokio::time::sleep(Duration::from_millis(900)).await;
                closed = true;
            })
            .await;
        assert!(closed);
        let failure = stopping.done().unwrap_err();
        assert_eq!(failure.what, "these components did not stop within 3s: the worker");
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_within_the_timeout_succeeds() {
        let mut stopping = Stopping::within(Duration::from_secs(3));
        stopping.part("streams", tokio::time::sleep(Duration::from_secs(2))).await;
        assert!(stopping.done().is_ok());
    }
}

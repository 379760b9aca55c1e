//! Protection against slow peers: a stall timeout and a minimum average transfer rate.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

/// The stall timeout and minimum transfer rate that a client must meet, and the deadline for its
/// current request or response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MinRate {
    /// Maximum time without any progress.
    pub(crate) stall: Duration,
    bytes_per_second: usize,
    deadline: Option<Instant>,
}

/// The error for a peer that stalled or fell below the minimum rate.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum TooSlow {
    #[error("no data was transferred for {0:?}")]
    Stalled(Duration),
    #[error("the transfer rate was below {bytes_per_second} bytes per second")]
    Dripping { bytes_per_second: usize },
}

impl MinRate {
    pub(crate) const fn new(stall: Duration, bytes_per_second: usize) -> Self {
        Self { stall, bytes_per_second, deadline: None }
    }

    /// Returns a copy of the limits for a new transfer, with a deadline of one stall timeout from
    /// now. [`allow`](Self::allow) extends that deadline according to the transfer's size.
    pub(crate) fn begin(self) -> Self {
        Self { deadline: Instant::now().checked_add(self.stall), ..self }
    }

    /// Extends the deadline by the time needed to transfer `bytes` at the minimum rate.
    pub(crate) fn allow(&mut self, bytes: usize) {
        let seconds = bytes / self.bytes_per_second.max(1);
        let time = Duration::from_secs(u64::try_from(seconds).unwrap_or(u64::MAX));
        self.deadline = self.deadline.and_then(|deadline| deadline.checked_add(time));
    }

    /// Awaits one read or write. Fails with `TooSlow` if the stall timeout or the transfer's
    /// deadline expires first.
    pub(crate) async fn enforce<T>(self, step: impl Future<Output = T>) -> Result<T, TooSlow> {
        let step = timeout(self.stall, step);
        let done = match self.deadline {
            None => step.await,
            Some(deadline) => match timeout_at(deadline, step).await {
                Ok(done) => done,
                Err(_) => {
                    return Err(TooSlow::Dripping { bytes_per_second: self.bytes_per_second });
                }
            },
        };
        done.map_err(|_| TooSlow::Stalled(self.stall))
    }
}

//! Tracks an outage of the database.

use std::time::{Duration, Instant};

use crate::mining::reconnect::Backoff;
use crate::{OracleError, SessionError};

/// Paces the attempts to reach the database, and limits their total time.
pub(in crate::engine) struct Reachability {
    backoff: Backoff,
    lost_at: Option<Instant>,
}

impl Reachability {
    pub(in crate::engine) const fn new(retry_max_time: Duration) -> Self {
        Self { backoff: Backoff::new(retry_max_time), lost_at: None }
    }

    pub(in crate::engine) const fn is_lost(&self) -> bool {
        self.lost_at.is_some()
    }

    /// Returns the time for which the database has been unreachable.
    pub(in crate::engine) fn outage(&self) -> Duration {
        self.lost_at.map(|at| at.elapsed()).unwrap_or_default()
    }

    /// Returns the pause before the next attempt, or an error once the time for retries is used up.
    pub(in crate::engine) fn note_failure(
        &mut self,
        error: &SessionError,
    ) -> Result<Duration, OracleError> {
        let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
        self.backoff.next(lost_at.elapsed(), jitter(lost_at), error)
    }

    /// Ends the outage. Only a mining step proves that, because a reconnect can succeed while every
    /// step fails.
    pub(in crate::engine) fn note_success(&mut self) {
        self.lost_at = None;
        self.backoff.reset();
    }
}

/// Returns a pseudo-random number, so that tasks that lost the same database do not all reconnect
/// at once.
fn jitter(since: Instant) -> u32 {
    since.elapsed().subsec_nanos().wrapping_mul(2_654_435_761)
}

//! Backoff for reconnecting to an unreachable database.

use std::time::Duration;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;
use highwater_net::Jitter;

use crate::session::SessionError;
use crate::{Code, OracleError};

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The delays between reconnect attempts: 1 s, doubling up to 30 s, within a total time budget. It
/// is reset after a step is read successfully.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backoff {
    budget: Duration,
    delays: highwater_net::Backoff,
    waited: Duration,
}

impl Backoff {
    /// Creates a backoff with a total time budget (`cdc.retry.max.time.ms`).
    pub const fn new(budget: Duration) -> Self {
        let delays = highwater_net::Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        Self { budget, delays: delays.with_jitter(Jitter::Half), waited: Duration::ZERO }
    }

    /// Returns the delay before the next attempt. `spent` is the time since the database became
    /// unreachable. `jitter` is a random number that shortens the delay by up to half, so that
    /// tasks do not all reconnect at once.
    ///
    /// # Errors
    /// Fails with CDC-1001 when the budget is exhausted.
    pub fn next(
        &mut self,
        spent: Duration,
        jitter: u32,
        error: &SessionError,
    ) -> Result<Duration, OracleError> {
        if spent.max(self.waited) >= self.budget {
            return Err(self.budget_exhausted(spent, error));
        }
        let pause = self.delays.next_delay_with(1.0 - f64::from(jitter) / f64::from(u32::MAX));
        self.waited += pause;
        Ok(pause)
    }

    fn budget_exhausted(&self, spent: Duration, error: &SessionError) -> OracleError {
        OracleError::new(
            Code::TransientDatabase,
            format!(
                "the database has been unreachable for {} s, after {} attempts: {}",
                spent.as_secs(),
                self.delays.attempts(),
                error.message
            ),
            advice!(
                "check that the database and its listener are running and reachable, then {RESTART_TASK}"
            ),
        )
    }

    /// Resets the backoff after a successful step.
    pub fn reset(&mut self) {
        *self = Self::new(self.budget);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::ErrorClass;

    fn lost() -> SessionError {
        SessionError {
            ora: Some(3113),
            class: ErrorClass::Transient,
            message: "ORA-03113: end-of-file".to_owned(),
        }
    }

    #[test]
    fn pauses_double_up_to_thirty_seconds() {
        let mut backoff = Backoff::new(Duration::from_secs(1_000));
        let seconds =
            [1, 2, 4, 8, 16, 30, 30].map(|_| backoff.next(Duration::ZERO, 0, &lost()).unwrap());
        assert_eq!(seconds.map(|pause| pause.as_secs()), [1, 2, 4, 8, 16, 30, 30]);
        backoff.reset();
        assert_eq!(backoff.next(Duration::ZERO, 0, &lost()).unwrap(), FIRST_PAUSE);
    }

    #[test]
    fn jitter_takes_off_up_to_a_half() {
        for (jitter, millis) in [(0, 1000), (u32::MAX / 2, 750), (u32::MAX, 500)] {
            let pause = Backoff::new(Duration::from_secs(9)).next(Duration::ZERO, jitter, &lost());
            assert_eq!(pause.unwrap().as_millis(), millis);
        }
    }

    #[test]
    fn exhausted_budget_is_an_error() {
        let mut backoff = Backoff::new(Duration::from_secs(3));
        assert!(backoff.next(Duration::from_millis(2_999), 0, &lost()).is_ok());
        let error = backoff.next(Duration::from_secs(3), 0, &lost()).unwrap_err();
        assert_eq!(error.code, Code::TransientDatabase);
        assert!(error.what.contains("after 1 attempts") && error.what.contains("ORA-03113"));
    }
}

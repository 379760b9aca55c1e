//! Errors that prevent mining.

use highwater_connector::advice;
use highwater_connector::remedy::TASK_RETRIES;
use thiserror::Error;

use crate::session::{ErrorClass, RedoLog, SessionError};
use crate::{Code, OracleError};

use super::ora;

/// An error that prevents mining.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum MiningError {
    /// A fatal error that stops the task.
    #[error(transparent)]
    Stop(#[from] OracleError),
    /// A database error. Callers outside the mining module only see the class
    /// [`ErrorClass::Transient`]. They should reconnect with [`Backoff`](super::reconnect::Backoff)
    /// and continue.
    #[error(transparent)]
    Session(#[from] SessionError),
}

impl MiningError {
    /// Converts any session error that is not transient into a fatal error.
    pub(super) fn settle(self) -> Self {
        match self {
            Self::Session(error) if error.class != ErrorClass::Transient => {
                Self::Stop(ora::stop(&error))
            }
            other => other,
        }
    }
}

/// Converts a mining error during startup. An unreachable database stops the task, which then
/// retries automatically.
impl From<MiningError> for OracleError {
    fn from(error: MiningError) -> Self {
        match error {
            MiningError::Stop(error) => error,
            MiningError::Session(error) if error.class != ErrorClass::Transient => {
                ora::stop(&error)
            }
            MiningError::Session(error) => Self::new(
                Code::TransientDatabase,
                format!("cannot query the database: {error}"),
                advice!(
                    "check that the database and its listener are running and reachable; {TASK_RETRIES}"
                ),
            ),
        }
    }
}

/// Converts a session error. If it reports an unreadable log, the result is a fatal error that
/// names the log.
pub(super) fn unreadable(error: SessionError, logs: &[RedoLog]) -> MiningError {
    let named = |log: &&RedoLog| !log.name.is_empty() && error.message.contains(&log.name);
    let named = logs.iter().find(named).filter(|_| error.class == ErrorClass::LogPurged);
    let Some(log) = named else { return error.into() };
    let mut stop = ora::stop(&error);
    let scns = format!("SCNs {} to {}", log.first, log.next.previous());
    stop.what = format!("log {} of thread {} ({scns}): {}", log.sequence, log.thread, stop.what);
    stop.into()
}

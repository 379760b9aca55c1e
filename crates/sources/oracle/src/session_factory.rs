//! The session factory, through which the connector reaches a driver.

use std::time::Duration;

use highwater_connector::Finding;
use highwater_connector::definitions::{Definitions, Detail};

use crate::mining::MiningError;
use crate::mining::first_start::FirstStart;
use crate::mining::logs::topology::Topology;
use crate::position::Position;
use crate::session::{Session, SessionError};
use crate::settings::{DatabaseSettings, QuerySettings, Settings};
use crate::{ErrorClass, OracleError, RedoProfile};

/// Opens sessions with databases.
pub trait Sessions: Send + Sync {
    /// Opens a session whose statements use the given query settings. Blocks for as long as the
    /// login takes.
    ///
    /// # Errors
    /// Fails like any call of a [`Session`].
    fn open(
        &self,
        database: &DatabaseSettings,
        queries: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError>;

    /// Checks a database for this connector, and returns the problems found within the time limit.
    /// Writes nothing.
    ///
    /// # Errors
    /// Fails if the login fails.
    fn examine(
        &self,
        _settings: &Settings,
        _stored: Option<&Position>,
        _patience: Duration,
    ) -> Result<Vec<Finding>, SessionError> {
        Ok(Vec::new())
    }

    /// Reads the definitions of the selected tables from the data dictionary. The default reads none.
    ///
    /// # Errors
    /// Fails like any call of a [`Session`].
    fn definitions(
        &self,
        _settings: &Settings,
        _detail: Detail,
    ) -> Result<Option<Definitions>, SessionError> {
        Ok(None)
    }

    /// Measures the database's redo: the volume of archived logs, and row counts from the newest
    /// logs. Counting rows stops when the time limit expires.
    ///
    /// # Errors
    /// Fails like any call of a [`Session`].
    fn redo_profile(
        &self,
        _settings: &Settings,
        _topology: &Topology,
        _patience: Duration,
    ) -> Result<RedoProfile, SessionError> {
        Err(SessionError::new(ErrorClass::Unfit, "these sessions do not support redo profiling"))
    }
}

/// Opens a session, runs `question` on it, and returns the session and the result.
///
/// # Errors
/// Fails with CDC-1001 if the database is unreachable, or with the error of `question`.
pub(crate) fn with_new_session<T, E: Into<MiningError>>(
    sessions: &dyn Sessions,
    settings: &Settings,
    question: impl FnOnce(&mut dyn Session) -> Result<T, E>,
) -> Result<(Box<dyn Session>, T), OracleError> {
    let opened = sessions.open(&settings.database, &settings.queries);
    let mut session = opened.map_err(MiningError::from)?;
    let answer = question(&mut *session).map_err(Into::into)?;
    Ok((session, answer))
}

/// Checks that a first start could begin at `cdc.start.scn`. Writes nothing.
///
/// # Errors
/// Returns the error with which that start would fail.
pub fn try_first_start(sessions: &dyn Sessions, settings: &Settings) -> Result<(), OracleError> {
    let start = |session: &mut dyn Session| {
        let topology = Topology::probe(session, &settings.mining, None)?;
        FirstStart::take(session, &settings.mining, &topology)
    };
    with_new_session(sessions, settings, start).map(drop)
}

/// Runs blocking database work on Tokio's blocking thread pool.
///
/// # Errors
/// Returns the work's error, or CDC-1001 if it panics.
pub(crate) async fn offload<T: Send + 'static, E: From<OracleError> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.map_err(|error| OracleError::again(format!("could not query the database: {error}")))?
}

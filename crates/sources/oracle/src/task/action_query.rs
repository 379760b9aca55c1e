//! Runs `heartbeat.action.query` on its own thread and session.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use tokio::sync::watch;

use crate::settings::Settings;
use crate::{ErrorClass, OracleError, Session, Sessions};

/// Minimum pause after the heartbeat action query fails.
const ERROR_PAUSE: Duration = Duration::from_secs(30);

/// Handle of the thread that runs the heartbeat action query periodically. Dropping the handle
/// stops the thread.
pub(super) struct ActionQuery {
    failure: watch::Receiver<Option<String>>,
    /// Never used for sending. Dropping it closes the channel, which ends the thread's loop.
    _running: Sender<()>,
}

impl ActionQuery {
    /// Starts the thread. Returns `None` if there is no query or heartbeats are off.
    pub(super) fn spawn(
        settings: &Arc<Settings>,
        sessions: &Arc<dyn Sessions>,
    ) -> Result<Option<Self>, OracleError> {
        let debezium = &settings.debezium;
        let Some((query, (_, interval))) =
            debezium.action_query.clone().zip(debezium.options.heartbeat.clone())
        else {
            return Ok(None);
        };

        let (report, failure) = watch::channel(None);
        let (running, dropped) = mpsc::channel();
        let settings = Arc::clone(settings);
        let sessions = Arc::clone(sessions);
        let span = tracing::Span::current();
        let run = move || {
            let mut pause = Duration::ZERO;
            let mut session = None::<Box<dyn Session>>;
            while dropped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let opened = session
                    .take()
                    .map_or_else(|| sessions.open(&settings.database, &settings.queries), Ok);
                let is_refused = opened.as_ref().is_err_and(|it| it.class == ErrorClass::Privilege);
                // The session was taken above and is put back only if the query succeeds. After a
                // failure, the next iteration therefore opens a new session.
                let ran = opened.and_then(|mut it| it.execute(&query).map(|()| session = Some(it)));
                let warning =
                    ran.err().map(|error| format!("heartbeat.action.query failed: {error}"));
                pause = if warning.is_some() { interval.max(ERROR_PAUSE) } else { interval };
                // Publish the outcome. `send_replace` returns the previous warning, so only the first
                // of consecutive failures is logged.
                if let (None, Some(warning)) = (report.send_replace(warning.clone()), warning) {
                    span.in_scope(|| tracing::warn!("{warning}"));
                }
                // More logins with a wrong password would lock the account (rule R8).
                if is_refused {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("oracle-heartbeat".to_owned());
        thread.spawn(run).map_err(|error| {
            OracleError::again(format!("cannot start the heartbeat thread: {error}"))
        })?;
        Ok(Some(Self { failure, _running: running }))
    }

    /// Returns the error of the heartbeat action query for as long as the query keeps failing.
    pub(super) fn warning(&self) -> Option<String> {
        self.failure.borrow().clone()
    }
}

//! A handle to a connection's thread. Each call has a deadline, after which the thread is
//! abandoned.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use highwater_oracle::delivery::{DATE_MASK, TIMESTAMP_MASK, TIMESTAMP_TZ_MASK};
use highwater_oracle::mining::ora::OraClasses;
use highwater_oracle::settings::{DatabaseSettings, QuerySettings};
use highwater_oracle::{ErrorClass, SessionError};

use crate::cells::Cells;
use crate::connection::{self, Answer, Request};
use crate::failure::Failure;
use crate::statement::Statement;

/// Logon timeout, covering all addresses in a list.
const LOGON_TIMEOUT: Duration = Duration::from_secs(45);

/// Timeout for queries on dynamic performance views.
const VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// Rows per fetch for queries on views.
const VIEW_FETCH_ROWS: u32 = 200;

/// Maximum number of connection threads per database, including hung ones.
const MAX_THREADS: usize = 64;

/// The settings and thread counter for opening links to one database.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) database: DatabaseSettings,
    pub(crate) queries: QuerySettings,
    /// A counter of connection threads. Each thread holds one clone.
    pub(crate) threads: Arc<()>,
}

/// A handle to a connection. Dropping it closes the connection without waiting.
pub(crate) struct Link {
    /// The channel to the connection's thread. `None` once the connection is abandoned.
    requests: Option<Sender<Request>>,
    /// The database's major version, such as 19.
    pub(crate) release: usize,
    /// The default statement timeout.
    timeout: Duration,
    /// The deadline for all statements, if [`Self::set_deadline`] has set one.
    end: Option<Instant>,
    /// The view of the last query that failed, until a caller takes it.
    pub(crate) failed_view: Option<String>,
}

impl Link {
    pub(crate) fn open(login: &Login) -> Result<Self, SessionError> {
        let mut link = Self::log_on(login).map_err(|error| SessionError {
            message: format!("cannot log in as {:?}: {error}", login.database),
            ..error
        })?;
        link.set_formats()?;
        Ok(link)
    }

    fn log_on(login: &Login) -> Result<Self, SessionError> {
        if Arc::strong_count(&login.threads) > MAX_THREADS {
            return Err(lost(format!(
                "{MAX_THREADS} connections are open or hung; restart the server to close them"
            )));
        }

        let (requests, request_receiver) = mpsc::channel();
        let (logon_sender, logon) = mpsc::channel();
        let thread_login = login.clone();
        let timeout = login.queries.timeout;
        let serve = move || {
            let classes =
                OraClasses::with_transient(thread_login.queries.transient_errors.iter().copied());
            match connection::log_on(&thread_login.database, &classes) {
                Ok((connection, release)) => {
                    let _ = logon_sender.send(Ok(release));
                    connection::serve(connection, request_receiver, &classes);
                }
                Err(error) => drop(logon_sender.send(Err(error))),
            }
            // The clone of `Login::threads` counts this thread until here.
            drop(thread_login);
        };

        let thread = std::thread::Builder::new().name("oracle-link".to_owned());
        thread.spawn(serve).map_err(|error| lost(format!("cannot start a thread: {error}")))?;
        let time_limit = LOGON_TIMEOUT.min(timeout);
        let release =
            logon.recv_timeout(time_limit).map_err(|_| lost(no_response_message(time_limit)))??;
        Ok(Self { requests: Some(requests), release, timeout, end: None, failed_view: None })
    }

    /// Sets the session's NLS formats. LogMiner renders values in them, and the default drops the
    /// time of a DATE. Binary sorting makes keys compare in index order.
    pub(crate) fn set_formats(&mut self) -> Result<(), SessionError> {
        self.execute(Statement::new(format!(
            "ALTER SESSION SET NLS_DATE_FORMAT = '{DATE_MASK}' NLS_TIMESTAMP_FORMAT = '{TIMESTAMP_MASK}' \
             NLS_TIMESTAMP_TZ_FORMAT = '{TIMESTAMP_TZ_MASK}' NLS_NUMERIC_CHARACTERS = '.,' \
             NLS_CALENDAR = 'GREGORIAN' NLS_SORT = 'BINARY' NLS_COMP = 'BINARY' TIME_ZONE = '+00:00'"
        )))
    }

    /// Sets a deadline for all later statements.
    pub(crate) const fn set_deadline(&mut self, end: Instant) {
        self.end = Some(end);
    }

    /// Returns true if the connection was abandoned.
    pub(crate) const fn is_lost(&self) -> bool {
        self.requests.is_none()
    }

    /// Abandons the connection, which makes its thread log off.
    pub(crate) fn abandon(&mut self) {
        self.requests = None;
    }

    /// Runs a statement that returns no rows.
    pub(crate) fn execute(&mut self, statement: Statement) -> Result<(), SessionError> {
        self.execute_within(statement, self.timeout)
    }

    pub(crate) fn execute_within(
        &mut self,
        statement: Statement,
        timeout: Duration,
    ) -> Result<(), SessionError> {
        self.run((statement, None), timeout, &mut |_| Ok(ControlFlow::Continue(())))
            .map_err(timeout_as_transient)
    }

    /// Returns all rows of a dynamic performance view. The timeout is short, because such a view
    /// responds quickly or never.
    pub(crate) fn list_dynamic_view<T>(
        &mut self,
        query: Statement,
        read: impl FnMut(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<Vec<T>, SessionError> {
        self.all(query, VIEW_TIMEOUT.min(self.timeout), read)
    }

    /// Returns the single row of a query on a dynamic performance view.
    pub(crate) fn one<T>(
        &mut self,
        query: Statement,
        read: impl FnMut(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<T, SessionError> {
        let none =
            SessionError::new(ErrorClass::Unknown, format!("no row was returned by {}", query.sql));
        self.list_dynamic_view(query, read)?.pop().ok_or(none)
    }

    /// Returns all rows of a dictionary query, which may be slow.
    pub(crate) fn list<T>(
        &mut self,
        query: Statement,
        read: impl FnMut(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<Vec<T>, SessionError> {
        self.all(query, self.timeout, read)
    }

    fn all<T>(
        &mut self,
        query: Statement,
        timeout: Duration,
        mut read: impl FnMut(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<Vec<T>, SessionError> {
        let mut all = Vec::new();
        let mut take =
            |cells: &mut Cells| read(cells).map(|row| all.push(row)).map(ControlFlow::Continue);
        // ORA-00942 does not name the missing view.
        let view = query
            .sql
            .split(" FROM ")
            .nth(1)
            .and_then(|from| from.split(' ').next())
            .unwrap_or("")
            .to_owned();
        let name_the_view =
            |error: SessionError| SessionError { message: format!("{view}: {error}"), ..error };
        self.run((query, Some(VIEW_FETCH_ROWS)), timeout, &mut take)
            .map_err(timeout_as_transient)
            .map_err(name_the_view)
            .inspect_err(|_| self.failed_view = Some(view.clone()))?;
        Ok(all)
    }

    /// Runs a query and passes each row to `take`, until `take` returns `Break` or the rows end.
    ///
    /// Unlike the other query methods, this one reports a timeout differently from a lost
    /// connection, because its caller can retry with a smaller query.
    pub(crate) fn stream(
        &mut self,
        query: Statement,
        fetch: u32,
        take: Take<'_>,
    ) -> Result<(), SessionError> {
        self.run((query, Some(fetch)), self.timeout, take)
    }

    fn run(
        &mut self,
        (statement, fetch): (Statement, Option<u32>),
        timeout: Duration,
        take: Take<'_>,
    ) -> Result<(), SessionError> {
        let left = self.end.map(|end| end.saturating_duration_since(Instant::now()));
        // The driver treats a zero timeout as unlimited.
        let timeout = left.map_or(timeout, |left| left.max(Duration::from_millis(1)).min(timeout));
        let deadline = Instant::now() + timeout;
        let (answers, answer_receiver) = mpsc::sync_channel(0);
        if let Some(requests) = &self.requests {
            // If the thread has ended, the loop below reports the closed channel.
            let _ = requests.send(Request { statement, fetch, timeout, answers });
        } else {
            drop(answers);
        }

        let broken = loop {
            if self.end.is_some_and(|end| end <= Instant::now()) {
                break SessionError::new(ErrorClass::Timeout, "the timeout expired");
            }

            match answer_receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(Answer::Rows(rows)) => {
                    for row in rows {
                        if take(&mut Cells::new(row))?.is_break() {
                            return Ok(());
                        }
                    }
                }
                Ok(Answer::Done) => return Ok(()),
                Ok(Answer::Failed(Failure::Refused(error))) => return Err(error),
                Ok(Answer::Failed(Failure::Broken(error))) => break error,
                Err(RecvTimeoutError::Timeout) => {
                    break SessionError::new(ErrorClass::Timeout, no_response_message(timeout));
                }
                Err(RecvTimeoutError::Disconnected) => break lost("the connection was abandoned"),
            }
        };
        self.abandon();
        Err(broken)
    }
}

/// A callback that consumes a row and returns whether to continue.
pub(crate) type Take<'a> = &'a mut dyn FnMut(&mut Cells) -> Result<ControlFlow<()>, SessionError>;

/// Returns the error for a lost connection, which is transient.
fn lost(message: impl Into<String>) -> SessionError {
    SessionError::new(ErrorClass::Transient, message)
}

/// Reclassifies a timeout as a lost connection, which is transient.
fn timeout_as_transient(error: SessionError) -> SessionError {
    if error.class == ErrorClass::Timeout { lost(error.message) } else { error }
}

fn no_response_message(time_limit: Duration) -> String {
    format!("the database did not respond within {time_limit:?}")
}

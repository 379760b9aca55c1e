//! A replication connection: startup, simple queries and `START_REPLICATION`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_connector::ConnectorError;
use highwater_connector::text::row_data;
pub(crate) use highwater_database::is_shutting_down;
use highwater_database::postgres::{Login, Transport, tls_cause, tls_error};
use highwater_database::{LoginFailure, SERVER_DEPENDENT_SETTINGS, log_in, startup_settings};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::auth::{AuthStep, Authentication};
use super::byte_reader::{Cursor, DecodeError};
use super::frame::{Frame, FrameBuffer};
use super::session_mark::{Owner, SessionMark};
use crate::error::{ServerError, connection, from_login, unreadable, with_iam_remedy};

/// Returns the session settings of every connection. They make the snapshot and the stream format
/// values identically, regardless of server, database or role settings.
pub(crate) fn session_settings() -> impl Iterator<Item = (&'static str, &'static str)> {
    startup_settings().chain([
        ("search_path", "pg_catalog"),
        ("default_transaction_isolation", "read committed"),
        ("default_transaction_read_only", "off"),
    ])
}

/// Returns the SQL that applies the settings which depend on the server.
///
/// Nothing is set in a session that lacks the startup settings, because a pooler may share it.
pub(crate) fn preparation() -> String {
    format!(
        "SELECT set_config(name, value, false) FROM ({SERVER_DEPENDENT_SETTINGS}) wanted
         WHERE EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'bytea_output' AND source = 'client')"
    )
}

/// The pause between two checks whether the server is shutting down.
pub(crate) const SHUTDOWN_CHECK: Duration = Duration::from_secs(2);

/// The size limit of a message before streaming starts, in bytes.
const HANDSHAKE_LIMIT: usize = 1024 * 1024;

/// The buffer space reserved for reads, in bytes.
const READ_BYTES: usize = 128 * 1024;

/// The timeout of one write. A longer write means that the server has stopped reading.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A row of text values.
pub(crate) type TextRow = Vec<Option<String>>;

/// A connection in replication mode.
pub(crate) struct Session {
    stream: Transport,
    frames: FrameBuffer,
    login: Login,
    mark: Option<SessionMark>,
}

/// The failure of a statement.
#[derive(Debug)]
pub(crate) enum QueryError {
    /// The server rejected the statement; the connection is still usable.
    Refused(ServerError),
    /// The connection is no longer usable.
    Broken(ConnectorError),
}

impl From<ConnectorError> for QueryError {
    fn from(error: ConnectorError) -> Self {
        Self::Broken(error)
    }
}

impl From<DecodeError> for QueryError {
    fn from(error: DecodeError) -> Self {
        Self::Broken(error.into())
    }
}

impl From<QueryError> for ConnectorError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Refused(error) => error.into(),
            QueryError::Broken(error) => error,
        }
    }
}

impl LoginFailure for QueryError {
    fn of_transport(error: ConnectorError) -> Self {
        Self::Broken(error)
    }

    fn sqlstate(&self) -> Option<&str> {
        match self {
            Self::Refused(error) => Some(&error.sqlstate),
            Self::Broken(_) => None,
        }
    }
}

impl Session {
    /// Connects, authenticates and waits until the server is ready.
    ///
    /// # Errors
    /// When the connection times out or the server rejects it.
    pub(crate) async fn connect(login: &Login) -> Result<Self, ConnectorError> {
        let attempt = async {
            let login = &login.pin_host().await.map_err(from_login)?;
            let mut session = log_in(login, |stream| Self::start(login, stream)).await?;
            session.query(&preparation()).await?;
            Ok(session)
        };
        match timeout(login.connect_timeout, attempt).await {
            Ok(result) => result.map_err(|error| with_iam_remedy(login, error)),
            Err(_) => Err(silent(login, login.connect_timeout)),
        }
    }

    /// Sends the startup message and authenticates.
    async fn start(login: &Login, stream: Transport) -> Result<Self, QueryError> {
        let frames = FrameBuffer::new(HANDSHAKE_LIMIT);
        let mut session = Self { stream, frames, login: login.clone(), mark: None };
        let parameters = [
            ("user", login.user.as_str()),
            ("database", login.database.as_str()),
            ("replication", "database"),
            ("application_name", "highwater"),
            ("client_encoding", "UTF8"),
        ];
        // The server applies `options` first, so the session settings override it.
        let options = (!login.options.is_empty()).then_some(("options", login.options.as_str()));
        let settings: Vec<_> = session_settings().collect();
        let parameters = parameters.into_iter().chain(options).chain(settings.iter().copied());
        let mut out = BytesMut::new();
        frontend::startup_message(parameters, &mut out)
            .map_err(|error| connection(format!("cannot encode the startup message: {error}")))?;
        session.send(&out).await?;
        session.authenticate(login).await?;
        Ok(session)
    }

    async fn authenticate(&mut self, login: &Login) -> Result<(), QueryError> {
        let login = Login { password: self.stream.password(login).to_owned(), ..login.clone() };
        let mut authentication = Authentication::new(&login, self.stream.channel_binding());
        loop {
            let (tag, body) = self.message().await?;
            match tag {
                // `R` is an authentication request, `Z` ReadyForQuery, and `E` an error.
                b'R' => match authentication.step(body)? {
                    AuthStep::Answer(answer) => self.send(&answer).await?,
                    AuthStep::Wait | AuthStep::Authenticated => {}
                },
                b'Z' => return Ok(()),
                b'E' => return Err(QueryError::Refused(server_error("connecting", body))),
                // Parameters, the cancel key, notices.
                b'S' | b'K' | b'N' | b'v' => {}
                other => return Err(unexpected(other).into()),
            }
        }
    }

    /// Runs one statement and returns its rows.
    ///
    /// # Errors
    /// When the server rejects the statement, the connection fails, or the response times out.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<TextRow>, QueryError> {
        let time_limit = self.login.answer_timeout;
        match timeout(time_limit, self.query_unbounded(sql)).await {
            Ok(answer) => answer,
            Err(_) => Err(silent(&self.login, time_limit).into()),
        }
    }

    /// Runs one statement without a timeout. The caller must apply its own.
    ///
    /// # Errors
    /// When the server rejects the statement or the connection fails.
    pub(crate) async fn query_unbounded(&mut self, sql: &str) -> Result<Vec<TextRow>, QueryError> {
        self.send_query(sql).await?;
        let mut rows = Vec::new();
        let mut error = None;
        loop {
            let (tag, body) = self.message().await?;
            match tag {
                b'D' => rows.push(text_row(body)?),
                b'E' => error = Some(server_error(sql, body)),
                b'Z' => return error.map_or(Ok(rows), |error| Err(QueryError::Refused(error))),
                // The row description, the command's end, an empty query, notices and parameters.
                b'T' | b'C' | b'I' | b'N' | b'S' => {}
                other => return Err(unexpected(other).into()),
            }
        }
    }

    /// Marks the session as one of `owner`. A server that refuses the mark is used without it.
    ///
    /// # Errors
    /// When the connection fails.
    pub(crate) async fn mark(&mut self, owner: Owner) -> Result<(), ConnectorError> {
        let sql = self.mark.insert(SessionMark::new()).statement(owner);
        match self.query(&sql).await {
            Ok(_) | Err(QueryError::Refused(_)) => Ok(()),
            Err(QueryError::Broken(error)) => Err(error),
        }
    }

    /// Starts streaming. Afterwards, frames larger than `limit` bytes are truncated.
    ///
    /// # Errors
    /// When the server rejects the statement, the connection fails, or the response times out.
    pub(crate) async fn start_replication(
        &mut self,
        sql: &str,
        limit: usize,
    ) -> Result<(), ConnectorError> {
        let time_limit = self.login.answer_timeout;
        match timeout(time_limit, self.begin_to_stream(sql)).await {
            Ok(answer) => answer?,
            Err(_) => return Err(silent(&self.login, time_limit)),
        }
        self.frames.set_limit(limit);
        Ok(())
    }

    async fn begin_to_stream(&mut self, sql: &str) -> Result<(), ConnectorError> {
        self.send_query(sql).await?;
        loop {
            let (tag, body) = self.message().await?;
            match tag {
                // CopyBothResponse: the stream has begun.
                b'W' => return Ok(()),
                b'E' => return Err(server_error(sql, body).into()),
                b'N' | b'S' => {}
                other => return Err(unexpected(other)),
            }
        }
    }

    async fn send_query(&mut self, sql: &str) -> Result<(), ConnectorError> {
        let mut out = BytesMut::new();
        frontend::query(sql, &mut out)
            .map_err(|error| connection(format!("cannot encode query {sql:?}: {error}")))?;
        self.send(&out).await
    }

    /// Writes and flushes bytes.
    ///
    /// # Errors
    /// When the connection fails or the write times out.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<(), ConnectorError> {
        let write = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        };
        match timeout(WRITE_TIMEOUT, write).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(connection(format!("cannot write to the server: {error}"))),
            Err(_) => Err(connection("writing to the server timed out")),
        }
    }

    /// Returns the next buffered frame, without waiting.
    ///
    /// # Errors
    /// When the frame length is invalid.
    pub(crate) fn next_buffered_frame(&mut self) -> Result<Option<Frame>, ConnectorError> {
        self.frames.next().map_err(|error| unreadable(error.to_string()))
    }

    /// Waits for more bytes and returns their number. Cancel-safe.
    ///
    /// # Errors
    /// When the connection is closed or fails.
    pub(crate) async fn read(&mut self) -> Result<usize, ConnectorError> {
        match self.stream.read_buf(self.frames.space(READ_BYTES)).await {
            Ok(0) => Err(connection("the server closed the connection")),
            Ok(read) => Ok(read),
            // Under TLS 1.3 a server refuses the client's certificate only after the handshake.
            Err(error) => Err(tls_cause(&error).map_or_else(
                || connection(format!("the connection was lost: {error}")),
                |cause| tls_error(&self.login.host, cause),
            )),
        }
    }

    async fn message(&mut self) -> Result<(u8, Bytes), ConnectorError> {
        loop {
            match self.next_buffered_frame()? {
                Some(Frame::Whole { tag, body }) => return Ok((tag, body)),
                Some(Frame::Cut { size, .. }) => {
                    return Err(unreadable(format!("a response of {size} bytes is too large")));
                }
                None => {
                    self.read().await?;
                }
            }
        }
    }
}

/// Completes when the server begins to shut down.
pub(crate) async fn until_shutdown(login: &Login) {
    loop {
        tokio::time::sleep(SHUTDOWN_CHECK).await;
        if is_shutting_down(login).await {
            return;
        }
    }
}

/// Returns the error for a response timeout.
pub(crate) fn silent(login: &Login, within: Duration) -> ConnectorError {
    connection(format!("{login:?} did not respond within {} ms", within.as_millis()))
}

pub(crate) fn text_row(body: Bytes) -> Result<TextRow, ConnectorError> {
    let mut cursor = Cursor::new(body);
    let mut row = Vec::new();
    for _ in 0..cursor.u16("column count")? {
        let len = cursor.i32("value length")?;
        row.push(match usize::try_from(len) {
            // A length of -1 stands for NULL.
            Err(_) => None,
            Ok(len) => {
                let value = cursor.take(len, "value")?;
                Some(String::from_utf8_lossy(&value).into_owned())
            }
        });
    }
    Ok(row)
}

/// Parses an `ErrorResponse`.
pub(crate) fn server_error(doing: &str, body: Bytes) -> ServerError {
    let mut cursor = Cursor::new(body);
    let mut sqlstate = String::new();
    let mut message = String::new();
    while let Ok(field @ 1..) = cursor.u8("error field") {
        let Ok(text) = cursor.text("error text") else { break };
        match field {
            b'C' => sqlstate = text,
            b'M' => message = text,
            // The detail, the hint and the context.
            b'D' | b'H' | b'W' => message = format!("{message}; {text}"),
            _ => {}
        }
    }
    // Data exceptions quote the value.
    let message = if sqlstate.starts_with("22") { row_data(message) } else { message };
    ServerError { doing: doing.to_owned(), sqlstate, message }
}

fn unexpected(tag: u8) -> ConnectorError {
    unreadable(format!("the server sent unexpected message {:?}", char::from(tag)))
}

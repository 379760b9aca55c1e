//! Sessions on PostgreSQL or MySQL, with results as text.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind};

use crate::mysql::{ClientError, Flavor};
use crate::postgres::LoginError;
use crate::postgres::session_settings::{IDLE_SESSION_TIMEOUT, SessionSettings};
use crate::reuse::{self, PreparedSession};
use crate::{Address, Engine, Fields, TextRows, mysql, postgres, texts};

/// Timeout for table locks. It is short because a waiting statement also blocks those queued after
/// it.
const LOCK_TIMEOUT_SECONDS: u64 = 5;

/// The extra time that the client waits after the statement timeout, so that the server can report
/// the timeout first.
const GRACE: Duration = Duration::from_secs(30);

/// The PostgreSQL settings that these sessions add to the common ones. With `row_security` off, a
/// policy causes an error instead of hiding rows.
const POSTGRES_SETTINGS: &str = "SET LOCAL row_security = off; SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0";

/// The transaction mode of a read-only session.
const READ_ONLY: &str = "TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY";
const READ_WRITE: &str = "TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE";

/// The reason for an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The server is unreachable, or the connection broke.
    Connection,
    /// The server rejected the login.
    Login,
    /// The user lacks a privilege.
    Denied,
    /// A database or table does not exist.
    NotFound,
    /// Any other failure of a statement, such as a timeout.
    Statement,
}

/// The error for a failed login or statement.
#[derive(Clone, Debug)]
pub struct Error {
    /// The category of the failure.
    pub cause: Cause,
    /// The stable error code, such as `PG_CONNECTION`. The source connector for the same engine
    /// uses the same codes.
    pub code: &'static str,
    /// The message, which begins with the database's role, such as `source`.
    pub what: String,
}

impl Error {
    fn of_connector(error: ConnectorError) -> Self {
        let cause = match error.code {
            // No other password helps against a mistake in the settings.
            mysql::code::LOGIN if error.kind != ErrorKind::Configuration => Cause::Login,
            _ => Cause::Connection,
        };
        Self { cause, code: error.code, what: error.what }
    }

    fn of_postgres(error: &tokio_postgres::Error) -> Self {
        let Some(server) = error.as_db_error() else {
            let cause = std::error::Error::source(error);
            let what = cause.map_or_else(|| error.to_string(), ToString::to_string);
            return match what.contains("password missing") {
                true => Self { cause: Cause::Login, code: postgres::code::LOGIN, what },
                false => Self::of_connector(postgres::connection(what)),
            };
        };

        let (cause, code) = match server.code().code() {
            // invalid_authorization_specification and invalid_password
            "28000" | "28P01" => (Cause::Login, postgres::code::LOGIN),
            // invalid_catalog_name: the database does not exist
            "3D000" => (Cause::NotFound, postgres::code::LOGIN),
            // insufficient_privilege
            "42501" => (Cause::Denied, "PG_PRIVILEGE"),
            _ if server.severity() == "FATAL" => (Cause::Connection, postgres::code::CONNECTION),
            _ => (Cause::Statement, "PG_STATEMENT_FAILED"),
        };
        Self { cause, code, what: server.message().to_owned() }
    }

    fn of_mysql(error: ClientError) -> Self {
        let (cause, code) = match (error.is_denied(), error.is_missing()) {
            (true, _) => (Cause::Denied, mysql::code::PRIVILEGE),
            (_, true) => (Cause::NotFound, mysql::code::STATEMENT),
            _ => (Cause::Statement, mysql::code::STATEMENT),
        };
        match error {
            ClientError::Server(_, what) => Self { cause, code, what },
            ClientError::Broken(error) => Self::of_connector(error),
        }
    }

    fn in_role(self, role: &str) -> Self {
        Self { what: format!("{role}: {}", self.what), ..self }
    }
}

enum EngineSession {
    /// A session, and the statements that precede each query. Their settings last for one
    /// transaction, so they never reach other clients of a connection pooler.
    Postgres(Arc<PreparedSession>, String),
    MySql(Box<mysql::Connection>),
}

/// An open session that cannot change anything.
pub struct ReadOnlySession {
    link: EngineSession,
    role: &'static str,
    timeout: Duration,
}

/// An open session that can write. Each call commits its statements.
pub struct WritableSession(ReadOnlySession);

impl WritableSession {
    /// Logs in. `role` names the database in errors, and `timeout` limits each statement.
    ///
    /// # Errors
    /// If the server is unreachable, the login is rejected, or the database does not exist.
    pub async fn connect(
        address: &Address,
        role: &'static str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        ReadOnlySession::open(address, role, timeout, READ_WRITE).await.map(Self)
    }

    /// Runs a statement, or in PostgreSQL several as one transaction, and returns the rows.
    ///
    /// # Errors
    /// If a statement fails or the connection breaks.
    pub async fn rows(&mut self, sql: &str) -> Result<TextRows, Error> {
        self.0.rows(sql).await
    }
}

impl ReadOnlySession {
    /// Logs in. `role` names the database in errors, and `timeout` limits each statement.
    ///
    /// # Errors
    /// If the server is unreachable, the login is rejected, or the database does not exist.
    pub async fn connect(
        address: &Address,
        role: &'static str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        Self::open(address, role, timeout, READ_ONLY).await
    }

    async fn open(
        address: &Address,
        role: &'static str,
        timeout: Duration,
        mode: &'static str,
    ) -> Result<Self, Error> {
        let link = match address {
            Address::Postgres(login) => {
                let prepared = match mode {
                    READ_ONLY => reuse_or_connect(address, login).await,
                    _ => connect_postgres(login).await,
                };
                prepared.map(|prepared| postgres_session(prepared, timeout, mode))
            }
            Address::MySql(login, name) => connect_mysql(login, name, timeout, mode).await,
        };
        Ok(Self { link: link.map_err(|error| error.in_role(role))?, role, timeout })
    }

    /// Returns the kind of database.
    pub const fn engine(&self) -> Engine {
        match self.link {
            EngineSession::Postgres(..) => Engine::Postgres,
            EngineSession::MySql(_) => Engine::MySql,
        }
    }

    /// Runs a statement, and calls `take` with each row as it arrives.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn each(&mut self, sql: &str, take: &mut impl FnMut(Fields)) -> Result<(), Error> {
        let done = match &mut self.link {
            EngineSession::Postgres(prepared, settings) => {
                postgres_rows(prepared, &format!("{settings}{sql}"), self.timeout, take).await
            }
            EngineSession::MySql(link) => link.each(sql, take).await.map_err(Error::of_mysql),
        };
        done.map_err(|error| error.in_role(self.role))
    }

    /// Runs a statement and returns its rows. NULL becomes an empty string.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn rows(&mut self, sql: &str) -> Result<TextRows, Error> {
        let mut rows = Vec::new();
        self.each(sql, &mut |row| rows.push(texts(row))).await?;
        Ok(rows)
    }

    /// Returns the rows of leading queries that share a few round trips. The caller must run each of
    /// the others alone. They begin with the first query that fails, and in PostgreSQL they are all.
    ///
    /// # Errors
    /// If the connection breaks.
    pub async fn leading_results(&mut self, queries: &[String]) -> Result<Vec<TextRows>, Error> {
        let EngineSession::MySql(link) = &mut self.link else { return Ok(Vec::new()) };
        let results = link.query_all(queries).await;
        let results = results.map_err(|error| Error::of_mysql(error).in_role(self.role))?;
        Ok(results
            .into_iter()
            .map(|rows| rows.into_iter().map(|row| texts(row.0)).collect())
            .collect())
    }

    /// Returns the first field of a query's first row, or an empty string.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn value(&mut self, sql: &str) -> Result<String, Error> {
        Ok(self.rows(sql).await?.into_iter().flatten().next().unwrap_or_default())
    }

    /// Returns the error for a query result that the caller cannot interpret. `what` describes the
    /// problem.
    pub fn unusable(&self, what: &str) -> Error {
        let code = match self.engine() {
            Engine::Postgres => "PG_STATEMENT_FAILED",
            Engine::MySql => mysql::code::STATEMENT,
        };
        Error { cause: Cause::Statement, code, what: what.to_owned() }.in_role(self.role)
    }
}

fn timeout_error(timeout: Duration) -> Error {
    let what = format!("the server did not answer within {} s", timeout.as_secs());
    Error::of_connector(postgres::connection(what))
}

fn postgres_session(
    prepared: Arc<PreparedSession>,
    timeout: Duration,
    mode: &str,
) -> EngineSession {
    // The statements of one message share a transaction, which ends with the message.
    let settings = format!(
        "SET {mode}; {}{POSTGRES_SETTINGS}; \
         SET LOCAL lock_timeout = '{LOCK_TIMEOUT_SECONDS}s'; SET LOCAL statement_timeout = {}; ",
        prepared.settings,
        timeout.as_millis()
    );
    EngineSession::Postgres(prepared, settings)
}

async fn reuse_or_connect(
    address: &Address,
    login: &postgres::Login,
) -> Result<Arc<PreparedSession>, Error> {
    if let Some(prepared) = reuse::take_free(address) {
        return Ok(prepared);
    }
    let prepared = connect_postgres(login).await?;
    reuse::share(address, &prepared);
    Ok(prepared)
}

async fn connect_postgres(login: &postgres::Login) -> Result<Arc<PreparedSession>, Error> {
    let open = async {
        let session = postgres::Session::open(login).await?;
        let prepared = prepare_postgres(&session, &login.search_path).await;
        let settings = prepared.map_err(LoginError::Server)?;
        Ok(Arc::new(PreparedSession { session, settings, is_ready: AtomicBool::new(true) }))
    };

    let connected = tokio::time::timeout(login.connect_timeout, open).await;
    match connected.map_err(|_| timeout_error(login.connect_timeout))? {
        Ok(link) => Ok(link),
        Err(LoginError::Transport(error)) => Err(Error::of_connector(error)),
        Err(LoginError::Server(error)) => Err(Error::of_postgres(&error)),
    }
}

/// Returns the statements that give a transaction the common settings and its search path.
async fn prepare_postgres(
    session: &postgres::Session,
    search_path: &str,
) -> Result<String, tokio_postgres::Error> {
    let (settings, pooler) = SessionSettings::read(session).await?;

    // Two settings come too late inside a message: the server parses the whole message before it
    // runs any of it, and a session is idle only between messages.
    if pooler.is_none() {
        let mut sql = "SET standard_conforming_strings = on".to_owned();
        if settings.has(IDLE_SESSION_TIMEOUT) {
            sql.extend(["; SET ", IDLE_SESSION_TIMEOUT, " = 0"]);
        }
        session.rows(&sql).await?;
    }

    let mut set_path = postgres::set_search_path(search_path);
    if set_path.is_empty()
        && let Some(pooler) = pooler
    {
        set_path = pooler.set_search_path;
    }
    Ok(settings.statements("SET LOCAL") + &set_path)
}

async fn postgres_rows(
    prepared: &PreparedSession,
    sql: &str,
    timeout: Duration,
    take: &mut impl FnMut(Fields),
) -> Result<(), Error> {
    prepared.is_ready.store(false, Ordering::Relaxed);
    let read = tokio::time::timeout(timeout + GRACE, prepared.session.each(sql, take)).await;
    read.map_err(|_| timeout_error(timeout + GRACE))?
        .map_err(|error| Error::of_postgres(&error))?;

    prepared.is_ready.store(true, Ordering::Relaxed);
    Ok(())
}

async fn connect_mysql(
    login: &mysql::Login,
    name: &str,
    timeout: Duration,
    mode: &str,
) -> Result<EngineSession, Error> {
    let mut link = login.connect().await.map_err(Error::of_connector)?;
    link.timeout = timeout + GRACE;
    let limit = match link.flavor {
        Flavor::MySql => format!("max_execution_time = {}", timeout.as_millis()),
        Flavor::MariaDb => format!("max_statement_time = {}", timeout.as_secs_f64()),
    };
    for sql in [
        &format!(
            "SET character_set_results = utf8mb4, lock_wait_timeout = {LOCK_TIMEOUT_SECONDS}, {limit}"
        ),
        &format!("SET SESSION {mode}"),
        &format!("USE {}", Engine::MySql.quoted(name)),
    ] {
        link.query(sql).await.map_err(Error::of_mysql)?;
    }
    Ok(EngineSession::MySql(Box::new(link)))
}

//! A connection to one database. It never opens a transaction.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use highwater_connector::remedy::{Action, RESTART};
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use tiberius::error::Error;
use tiberius::{Client, ColumnData, EncryptionLevel, ToSql};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::compat::{Compat, TokioAsyncWriteCompatExt as _};

use super::address::Address;
use super::sql::{self, Query, remedy};
use super::{Platform, prelogin};
use crate::error::{Result, code, transient};
use crate::offset::Lsn;
use crate::schema::{Values, clock_micros, size};
use crate::settings::Login;

/// The TDS packet size in bytes. This is the default of Microsoft's JDBC driver.
const PACKET_BYTES: u32 = 8_000;

/// The maximum number of redirects that one login follows.
const MAX_REDIRECTS: usize = 5;

/// The warning shown when, with `encrypt=false`, the login was sent unencrypted because the server
/// does not support TLS.
pub(crate) const NO_TLS: &str =
    "the server does not offer TLS, so the password is sent unencrypted";

/// A failed query.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The SQL Server error number. `None` means that the connection itself failed and cannot be
    /// reused.
    pub(crate) number: Option<u32>,
    pub(crate) message: String,
}

impl Failure {
    /// Returns true if the user lacks a permission.
    pub(crate) const fn is_denied(&self) -> bool {
        matches!(self.number, Some(229 | 230 | 262 | 297 | 300 | 371 | 916))
    }

    /// Returns true if a table or a column does not exist.
    pub(crate) const fn is_missing(&self) -> bool {
        matches!(self.number, Some(207 | 208))
    }

    pub(crate) const fn is_missing_column(&self) -> bool {
        matches!(self.number, Some(207))
    }

    /// Returns true if the statement was a deadlock victim, or waited too long for a lock.
    pub(crate) const fn is_blocked(&self) -> bool {
        matches!(self.number, Some(1205 | 1222))
    }

    fn timed_out(limit: Duration) -> Self {
        Self { number: None, message: format!("no answer for {} ms", limit.as_millis()) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let Error::Server(error) = error else {
            return Self { number: None, message: error.to_string() };
        };
        let mut failure = Self { number: Some(error.code()), message: error.message().to_owned() };
        // The messages of other errors may quote a row value.
        if !(failure.is_denied() || failure.is_missing() || failure.is_blocked()) {
            failure.message = row_data(&failure.message);
        }
        failure.message =
            format!("error {}: {}", error.code(), failure.message.trim_end_matches('.'));
        failure
    }
}

/// Makes a failed query a transient error. The task restarts, and its startup checks then report
/// any missing permission or table with a remedy.
impl From<Failure> for ConnectorError {
    fn from(failure: Failure) -> Self {
        transient(format!("a query to SQL Server failed: {}", failure.message))
    }
}

/// A row of a catalog query.
pub(crate) struct Fields(pub(crate) Values);

impl Fields {
    pub(crate) fn number(&self, index: usize) -> Option<i64> {
        match self.0.get(index)? {
            ColumnData::Bit(bit) => bit.map(i64::from),
            ColumnData::U8(number) => number.map(i64::from),
            ColumnData::I16(number) => number.map(i64::from),
            ColumnData::I32(number) => number.map(i64::from),
            ColumnData::I64(number) => *number,
            _ => None,
        }
    }

    pub(crate) fn int(&self, index: usize) -> Option<i32> {
        self.number(index)?.try_into().ok()
    }

    pub(crate) fn flag(&self, index: usize) -> bool {
        self.number(index) == Some(1)
    }

    pub(crate) fn text(&self, index: usize) -> Option<String> {
        let ColumnData::String(text) = self.0.get(index)? else { return None };
        text.as_deref().map(str::to_owned)
    }

    pub(crate) fn lsn(&self, index: usize) -> Option<Lsn> {
        let ColumnData::Binary(bytes) = self.0.get(index)? else { return None };
        Lsn::from_bytes(bytes.as_deref()?)
    }

    pub(crate) fn time(&self, index: usize) -> Option<i64> {
        clock_micros(self.0.get(index)?)
    }
}

/// The rows of a query, as they arrive.
pub(crate) struct Rows<'a> {
    stream: BoxStream<'a, Result<tiberius::Row, Error>>,
    timeout: Duration,
}

impl Rows<'_> {
    /// Returns the next row of the result. If the query fails, the driver reports the error only
    /// after all rows received.
    pub(crate) async fn next(&mut self) -> Result<Option<Values>, Failure> {
        let row = timeout(self.timeout, self.stream.try_next()).await;
        Ok(row.map_err(|_| Failure::timed_out(self.timeout))??.map(values))
    }
}

/// Returns a result row's values. A `sql_variant` is selected as two columns, its value and an
/// optional text form. The text form replaces the value unless it is NULL.
fn values(row: tiberius::Row) -> Values {
    let is_text = |column: &tiberius::Column| column.name() == sql::VARIANT_TEXT;
    if !row.columns().iter().any(is_text) {
        return row.into_iter().collect();
    }
    let texts = Vec::from_iter(row.columns().iter().map(is_text));
    let mut values = Values::new();
    for (value, is_text) in row.into_iter().zip(texts) {
        match (values.last_mut().filter(|_| is_text), value) {
            (Some(_), ColumnData::String(None)) => {}
            (Some(variant), text) => *variant = text,
            (None, value) => values.push(value),
        }
    }
    values
}

/// One page of a query's result, limited by a row count (`TOP`) and by a memory budget.
pub(crate) struct Page {
    pub(crate) rows: Vec<Values>,
    pub(crate) bytes: usize,
    /// Whether this is the last page.
    pub(crate) is_last: bool,
}

pub(crate) struct Connection {
    client: Client<Compat<TcpStream>>,
    timeout: Duration,
    /// Whether the login was meant to be encrypted, but the server has no TLS.
    pub(crate) is_downgraded: bool,
}

struct Parameter<'a>(&'a ColumnData<'static>);

impl ToSql for Parameter<'_> {
    fn to_sql(&self) -> ColumnData<'_> {
        self.0.clone()
    }
}

/// A failure to open a connection. Rejected credentials and TLS errors have the same error code.
pub(crate) struct LoginError {
    pub(crate) error: ConnectorError,
    pub(crate) has_wrong_credentials: bool,
}

impl From<ConnectorError> for LoginError {
    fn from(error: ConnectorError) -> Self {
        Self { error, has_wrong_credentials: false }
    }
}

impl Connection {
    pub(crate) async fn open(login: &Login) -> Result<Self> {
        Self::try_open(login).await.map_err(|failure| failure.error)
    }

    pub(crate) async fn try_open(login: &Login) -> Result<Self, LoginError> {
        let host = &login.host;
        let port = login.port;
        let opened = timeout(login.connect_timeout, log_in(login)).await.map_err(|_| {
            let seconds = login.connect_timeout.as_secs();
            transient(format!("SQL Server at {host}:{port} did not answer within {seconds} s"))
        })?;
        let mut connection = opened.map_err(|error| LoginError {
            has_wrong_credentials: rejects_credentials(&error),
            error: login_error(login, error),
        })?;
        connection.all(sql::SESSION).await.map_err(ConnectorError::from)?;
        Ok(connection)
    }

    pub(crate) async fn query(&mut self, query: Query) -> Result<Rows<'_>, Failure> {
        let Query { text, parameters } = query;
        let limit = self.timeout;
        let parameters: Vec<_> = parameters.iter().map(Parameter).collect();
        let parameters: Vec<&dyn ToSql> =
            parameters.iter().map(|value| value as &dyn ToSql).collect();
        // A SET inside sp_executesql would end with the call.
        let stream = match parameters.is_empty() {
            true => timeout(limit, self.client.simple_query(text)).await,
            false => timeout(limit, self.client.query(text, &parameters)).await,
        };
        let stream = stream.map_err(|_| Failure::timed_out(limit))??.into_row_stream();
        Ok(Rows { stream, timeout: limit })
    }

    pub(crate) async fn all(&mut self, query: impl Into<Query>) -> Result<Vec<Fields>, Failure> {
        let page = self.page(query.into(), usize::MAX, usize::MAX).await?;
        Ok(page.rows.into_iter().map(Fields).collect())
    }

    /// Runs a query and returns its first row, or a row without fields if the result is empty.
    pub(crate) async fn one(&mut self, query: impl Into<Query>) -> Result<Fields, Failure> {
        Ok(self.all(query).await?.into_iter().next().unwrap_or(Fields(Vec::new())))
    }

    /// Returns a query's first row as [`Self::one`] does, or `None` if the server rejects the
    /// query.
    pub(crate) async fn if_allowed(&mut self, query: &str) -> Result<Option<Fields>, Failure> {
        match self.one(query).await {
            Err(failure) if failure.number.is_some() => Ok(None),
            row => row.map(Some),
        }
    }

    /// Runs a query for `top` rows, and keeps the rows that fit into `budget` bytes. The whole
    /// result is read, so that the server holds no lock afterwards.
    pub(crate) async fn page(
        &mut self,
        query: Query,
        top: usize,
        budget: usize,
    ) -> Result<Page, Failure> {
        let mut stream = self.query(query).await?;
        let mut rows = vec![];
        let mut bytes = 0;
        let mut count = 0;
        while let Some(row) = stream.next().await? {
            count += 1;
            if bytes < budget {
                bytes += size(&row);
                rows.push(row);
            }
        }
        Ok(Page { is_last: count < top && count == rows.len(), rows, bytes })
    }
}

async fn log_in(login: &Login) -> Result<Connection, Error> {
    let mut address = Address { server: login.host.clone(), port: login.port };
    for redirects in 0..=MAX_REDIRECTS {
        let name = address.certificate_name(login.certificate_name.as_deref());
        let mut result = log_in_at(login, &address, &name).await;
        // A verified server has named this host, so a certificate for the host itself is enough.
        if redirects > 0
            && name != address.host()
            && result.as_ref().is_err_and(is_certificate_failure)
        {
            result = log_in_at(login, &address, address.host()).await;
        }
        match result {
            // Azure SQL Database and the listeners of availability groups redirect the login.
            Err(Error::Routing { host, port }) => address = Address { server: host, port },
            result => return result,
        }
    }
    Err(Error::Protocol(format!("the login was redirected more than {MAX_REDIRECTS} times").into()))
}

async fn log_in_at(
    login: &Login,
    address: &Address,
    certificate_name: &str,
) -> Result<Connection, Error> {
    let attempt = async |socket: TcpStream, encryption| {
        let mut config = login.driver.clone();
        config.host(&address.server);
        config.port(address.port);
        config.hostname_in_certificate(certificate_name);
        config.encryption(encryption);
        config.packet_size(PACKET_BYTES);
        let client = Client::connect(config, socket.compat_write()).await?;
        let is_downgraded = encryption != login.encryption;
        Ok(Connection { client, timeout: login.query_timeout, is_downgraded })
    };
    let result = attempt(address.connect().await?, login.encryption).await;
    let may_lack_tls = login.encryption == EncryptionLevel::Off
        && matches!(result, Err(Error::Tls(_) | Error::Io { .. }));
    // A failed handshake alone is no reason to send the password in clear.
    if may_lack_tls && prelogin::lacks_tls(address.connect().await?).await.unwrap_or(false) {
        tracing::warn!("{NO_TLS}");
        return attempt(address.connect().await?, EncryptionLevel::NotSupported).await;
    }
    result
}

/// Returns true if the server rejected the login, or the account is disabled, locked or has a
/// password that must be changed.
fn rejects_credentials(error: &Error) -> bool {
    matches!(error.code(), Some(18_452 | 18_456 | 18_470 | 18_486..=18_488))
}

/// Converts a failed login to an error. A rejected password is not retried, so that the account is
/// not locked (rule R8).
fn login_error(login: &Login, error: Error) -> ConnectorError {
    let Login { host, port, database, user, .. } = login;
    let lacks_tls = matches!(&error, Error::Protocol(text) if text.contains("encryption level"));
    let text = match &error {
        Error::Server(error) => error.message().trim_end_matches('.').to_owned(),
        _ if lacks_tls => "the server does not offer TLS".to_owned(),
        other => other.to_string(),
    };
    let what = format!("cannot log in to database {database} at {host}:{port}: {text}");
    let stop = |remedy| ConnectorError::stop(code::LOGIN, ErrorKind::Source, &what, remedy);
    match error {
        _ if rejects_credentials(&error) => {
            stop(advice!("check database.user and database.password, then: {RESTART}"))
        }
        // The database is also unavailable during a failover or a restore.
        Error::Server(error) if error.code() == 4_060 => ConnectorError {
            remedy: advice!(
                "check the database's name; or, if the login has no user in it, run this as a \
                 database administrator: <sql>{}</sql>",
                Platform::of_host(host).script(database, [remedy::create_user(user)]).join("; ")
            ),
            ..transient(&what)
        },
        _ if lacks_tls => stop(advice!(
            "enable TLS on the server (in a URL, encrypt=disable connects without TLS); or, to \
             connect without it: {}",
            Action::set("driver.encrypt", "disable")
        )),
        Error::Tls(_) if text.contains("invalid dns name") => stop(
            "set driver.hostNameInCertificate to a DNS name of the server's certificate".into(),
        ),
        error if is_certificate_failure(&error) => stop(advice!(
            "set driver.trustStore to the PEM file of the server's CA (in a URL, add trustStore=FILE, or \
                 trustServerCertificate=true to skip the check); or, to skip the check: {}",
            Action::set("driver.trustServerCertificate", "true")
        )),
        // Windows closes the connection instead of sending an alert, as a server that restarts does.
        Error::Tls(_) | Error::Io { .. } if is_handshake_failure(&text) => ConnectorError {
            remedy: advice!(
                "enable TLS 1.2 or 1.3 on the server, with an ECDHE cipher suite that uses AES-GCM or \
                 ChaCha20; or, to send the password and all data unencrypted: {}",
                Action::set("driver.encrypt", "disable")
            ),
            ..transient(format!(
                "{what}; if this persists, the server probably has none of the TLS versions and \
                 cipher suites that Highwater supports"
            ))
        },
        _ => transient(what),
    }
}

fn is_certificate_failure(error: &Error) -> bool {
    matches!(error, Error::Tls(_) | Error::Io { .. })
        && error.to_string().to_lowercase().contains("certificate")
}

fn is_handshake_failure(text: &str) -> bool {
    let text = text.to_lowercase();
    ["handshake", "fatal alert", "peer is incompatible", "connection reset"]
        .iter()
        .any(|part| text.contains(part))
}

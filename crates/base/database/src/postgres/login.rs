//! The address of a server and the credentials for it.

use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind};
use tokio_postgres::Client;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;

use super::code;
use super::fallback::{LoginFailure, log_in};
use super::hosts::HostList;
use super::options::Options;
use super::required_auth::{MethodNotAllowed, allowed_methods};
use super::tls::{ChannelBindingMode, Tls, binding_unavailable};
use super::transport::{Established, Transport};

/// The settings of a connection.
#[derive(Clone)]
pub struct Login {
    /// Host name, or the folder of a Unix socket.
    pub host: String,
    /// The IP address to connect to. If it is empty, the host name is resolved.
    pub address: String,
    /// The server's port number.
    pub port: u16,
    /// The name of the database user.
    pub user: String,
    /// Password; may be empty.
    pub password: String,
    /// The name of the database to connect to.
    pub database: String,
    /// The timeout for establishing a connection.
    pub connect_timeout: Duration,
    /// The maximum time that the server may be silent while a response is pending.
    pub answer_timeout: Duration,
    /// The TLS mode and files.
    pub tls: Tls,
    /// The authentication methods that the server may use, under libpq's names. Empty: any method.
    pub allowed_methods: Vec<&'static str>,
    /// All servers that may be used. `host`, `address` and `port` describe one of them.
    pub hosts: HostList,
    /// The user's startup options, without those that would change Highwater's session settings.
    pub options: String,
    /// The `search_path` to set in a [`ReadOnlySession`](crate::ReadOnlySession). If it is empty,
    /// the server's default is used.
    pub search_path: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { host, port, user, database, .. } = self;
        write!(f, "{user}@{host}:{port}/{database}")
    }
}

/// The socket of a [`Client`]. It must be polled, usually in a task of its own.
pub type Socket = tokio_postgres::Connection<Transport, Transport>;

/// The error from a failed attempt to connect and log in to PostgreSQL.
#[derive(Debug)]
pub enum LoginError {
    /// The server is unreachable, or TLS failed.
    Transport(ConnectorError),
    /// The server rejected the login, or closed the connection during it.
    Server(tokio_postgres::Error),
}

impl LoginFailure for LoginError {
    fn of_transport(error: ConnectorError) -> Self {
        Self::Transport(error)
    }

    fn sqlstate(&self) -> Option<&str> {
        match self {
            Self::Transport(_) => None,
            Self::Server(error) => error.code().map(SqlState::code),
        }
    }
}

impl Login {
    /// Builds a login from the keys of the source connector. `text` returns the value of a key such
    /// as `database.hostname`, or an empty string.
    ///
    /// # Errors
    /// Returns a message that names the inconsistent keys.
    pub fn new(
        text: &dyn Fn(&str) -> String,
        connect_timeout: Duration,
        answer_timeout: Duration,
    ) -> Result<Self, String> {
        Self::with_key_prefix(text, "database.", connect_timeout, answer_timeout)
    }

    /// Builds a login whose errors put `prefix` before each key. The parameters of a URL have none.
    pub(crate) fn with_key_prefix(
        text: &dyn Fn(&str) -> String,
        prefix: &str,
        connect_timeout: Duration,
        answer_timeout: Duration,
    ) -> Result<Self, String> {
        let hosts = HostList::new(text, prefix)?;
        let first = hosts.all().first().cloned().unwrap_or_default();
        let login = Self {
            host: first.name,
            address: first.address,
            port: first.port,
            user: text("database.user"),
            password: text("database.password"),
            database: text("database.dbname"),
            connect_timeout,
            answer_timeout,
            tls: Tls::new(text, prefix)?,
            allowed_methods: allowed_methods(&text("database.require.auth"))?,
            hosts,
            options: Options::parse(&text("database.options")).forwarded,
            search_path: String::new(),
        };
        login.check_iam_tls(prefix)?;
        Ok(login)
    }

    /// Opens an ordinary connection to `host` with these session settings. The caller applies the
    /// timeouts.
    ///
    /// # Errors
    /// If the server is unreachable or rejects the login.
    pub async fn connect(&self, settings: &[(&str, &str)]) -> Result<(Client, Socket), LoginError> {
        log_in(self, |transport| self.authenticate(transport, settings)).await
    }

    async fn authenticate(
        &self,
        transport: Transport,
        settings: &[(&str, &str)],
    ) -> Result<(Client, Socket), LoginError> {
        let option =
            |(name, value): &(&str, &str)| format!("-c {name}={}", value.replace(' ', "\\ "));
        let mut config = tokio_postgres::Config::new();
        // The transport has already negotiated TLS.
        let mode = if transport.is_encrypted() { SslMode::Require } else { SslMode::Disable };
        config
            .user(&self.user)
            .dbname(&self.database)
            .application_name("highwater")
            .ssl_mode(mode)
            .ssl_negotiation(SslNegotiation::Direct);
        // A connection pooler may reject any startup options.
        let given = Some(self.options.clone()).filter(|options| !options.is_empty());
        // The last setting of a name counts.
        let options: Vec<_> = given.into_iter().chain(settings.iter().map(option)).collect();
        if !options.is_empty() {
            config.options(options.join(" "));
        }
        if self.tls.channel_binding == ChannelBindingMode::Require {
            config.channel_binding(ChannelBinding::Require);
        }
        let password = transport.password(self);
        if !password.is_empty() {
            config.password(password);
        }

        config.connect_raw(transport, Established).await.map_err(|error| {
            let cause = std::error::Error::source(&error);
            let is_method_rejected = cause.and_then(MethodNotAllowed::within).is_some();
            match cause.map(ToString::to_string).as_deref() {
                // The client library has no kind for this error.
                Some("server did not use channel binding") => {
                    LoginError::Transport(binding_unavailable(&self.host))
                }
                Some(what) if is_method_rejected => LoginError::Transport(
                    ConnectorError::stop(
                        code::LOGIN,
                        ErrorKind::Source,
                        what.to_owned(),
                        "change the user's method in pg_hba.conf, or add the method to \
                         database.require.auth (require_auth in a URL)",
                    )
                    .keeping("everything: no password was sent"),
                ),
                _ => LoginError::Server(error),
            }
        })
    }
}

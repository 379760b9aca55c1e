//! The address of a server and the credentials for it.

use std::time::Duration;

use highwater_connector::ConnectorError;
use tokio_postgres::Client;
use tokio_postgres::config::{SslMode, SslNegotiation};

use super::tls::Tls;
use super::transport::{Established, Transport};

/// The settings of a connection.
#[derive(Clone)]
pub struct Login {
    /// Host name, or the folder of a Unix socket.
    pub host: String,
    /// Port.
    pub port: u16,
    /// User.
    pub user: String,
    /// Password; may be empty.
    pub password: String,
    /// Database.
    pub database: String,
    /// The timeout for establishing a connection.
    pub connect_timeout: Duration,
    /// The maximum time that the server may be silent while a response is pending.
    pub answer_timeout: Duration,
    /// The TLS mode and files.
    pub tls: Tls,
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

impl Login {
    /// Opens an ordinary connection with these session settings. The caller applies the timeouts.
    ///
    /// # Errors
    /// If the server is unreachable or rejects the login.
    pub async fn connect(&self, settings: &[(&str, &str)]) -> Result<(Client, Socket), LoginError> {
        let transport = Transport::open(self).await.map_err(LoginError::Transport)?;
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
        if !settings.is_empty() {
            config.options(settings.iter().map(option).collect::<Vec<_>>().join(" "));
        }
        if !self.password.is_empty() {
            config.password(&self.password);
        }
        config.connect_raw(transport, Established).await.map_err(LoginError::Server)
    }
}

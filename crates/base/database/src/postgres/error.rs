//! The errors of connecting to PostgreSQL.

use highwater_connector::remedy::TASK_RETRIES;
use highwater_connector::{ConnectorError, ErrorKind, advice};

/// The stable codes of PostgreSQL connection errors.
pub mod code {
    /// The server cannot be reached, or the connection broke.
    pub const CONNECTION: &str = "PG_CONNECTION";
    /// The login failed.
    pub const LOGIN: &str = "PG_LOGIN_REFUSED";
    /// The server does not support TLS.
    pub const TLS_UNAVAILABLE: &str = "PG_TLS_UNAVAILABLE";
    /// The server's certificate is not accepted.
    pub const TLS_CERTIFICATE: &str = "PG_TLS_CERTIFICATE";
    /// The server rejects the client certificate.
    pub const TLS_CLIENT: &str = "PG_TLS_CLIENT_CERTIFICATE";
    /// The TLS handshake failed.
    pub const TLS_HANDSHAKE: &str = "PG_TLS_HANDSHAKE";
    /// A certificate or key file cannot be used.
    pub const TLS_FILES: &str = "PG_TLS_FILES";
}

/// Returns the error for a server that is unreachable or a connection that broke.
pub fn connection(what: impl Into<String>) -> ConnectorError {
    ConnectorError {
        remedy: advice!(
            "check that PostgreSQL accepts connections at database.hostname and database.port (pg_isready \
             -h HOST -p PORT); {TASK_RETRIES}"
        ),
        ..ConnectorError::again(code::CONNECTION, ErrorKind::Source, what)
    }
}

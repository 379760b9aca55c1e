//! The errors of a connection to MySQL.

use highwater_connector::{ConnectorError, ErrorKind};

/// The stable codes of MySQL connection errors. `highwater explain CODE` describes each one.
#[expect(missing_docs, reason = "each code has a page in the manual")]
pub mod code {
    pub const CONNECTION: &str = "MYSQL_CONNECTION";
    pub const CONNECTION_LIMIT: &str = "MYSQL_CONNECTION_LIMIT";
    pub const LOGIN: &str = "MYSQL_LOGIN_REFUSED";
    pub const TLS: &str = "MYSQL_TLS";
    pub const STATEMENT: &str = "MYSQL_STATEMENT_FAILED";
    pub const PRIVILEGE: &str = "MYSQL_PRIVILEGE";
}

pub(super) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

/// Returns the error for a server that is unreachable or a connection that broke.
pub fn connection(what: impl Into<String>) -> ConnectorError {
    ConnectorError::again(code::CONNECTION, ErrorKind::Source, what)
}

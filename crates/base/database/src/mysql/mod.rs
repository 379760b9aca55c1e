//! Connections to MySQL and MariaDB, for queries and for the binary log.
//!
//! `mysql_common` provides the handshake and the authentication methods. The packets are read here,
//! because the published drivers inflate a compressed transaction whole in memory.

mod connection;
mod error;
mod iam;
mod login;
pub(crate) mod option_file;
pub mod reader;
mod rows;
mod session_settings;
pub(crate) mod several;
mod url;

pub use connection::{ClientError, Connection, Row, fields};
pub use error::{code, connection};
pub use login::{Login, SslMode, client_tls};
pub(crate) use url::resolve;
pub use url::with_key_file;

/// The kind of server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flavor {
    /// MySQL.
    MySql,
    /// MariaDB.
    MariaDb,
}

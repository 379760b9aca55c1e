//! A connection to the server, for queries and for the binary log. Uses no other folder.
//!
//! `mysql_common` provides the handshake and the authentication methods. The packets are read here,
//! because the published drivers inflate a compressed transaction whole in memory.

mod connection;
mod login;

pub(crate) use connection::{ClientError, Connection, Row, fields};
pub(crate) use login::{Login, SslMode};

/// The kind of server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Flavor {
    MySql,
    MariaDb,
}

//! The replication connection, with its authentication and message framing.

pub(crate) mod auth;
pub(crate) mod byte_reader;
pub(crate) mod frame;
pub(crate) mod replication_connection;
pub(crate) mod session_mark;

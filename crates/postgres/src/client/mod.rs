//! The replication connection: authentication and framing. Uses only the settings.

pub(crate) mod auth;
pub(crate) mod byte_reader;
pub(crate) mod frame;
pub(crate) mod replication_connection;

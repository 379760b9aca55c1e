//! The connection to SQL Server, and all T-SQL.

mod address;
mod connection;
pub(crate) mod definitions_sql;
mod platform;
mod prelogin;
pub(crate) mod sql;

pub(crate) use connection::{Connection, Failure, Fields, LoginError, NO_TLS, Page};
pub(crate) use platform::Platform;

//! Everything that talks to SQL Server. Uses `settings`, `position` and `schema`.

pub(crate) mod capture_job;
mod catalog;
mod connection;
pub(crate) mod history;
mod prelogin;
pub(crate) mod sql;

pub(crate) use catalog::{Catalog, Database, user_tables};
pub(crate) use connection::{Connection, Failure, Fields, NO_TLS, Page};

//! Captures the changes of a PostgreSQL database, in the order in which it commits them.
//!
//! A first start creates a publication and a replication slot, reads the captured tables in the
//! slot's exported snapshot, and then streams what was committed since. Every record carries the
//! position from which a restart continues. A position is confirmed to the server only after it is
//! stored. If the stored position and the slot disagree, the start fails and reports both.
//!
//! The crate has the following modules. A module may depend only on modules listed before it.
//!
//! - `offset`: WAL positions, transaction ids and the stored offset.
//! - `client`: the replication connection.
//! - `settings`: the configuration, under Debezium's names, and the table filter.
//! - `schema`: types, keys, partition bounds and ids.
//! - `inventory`: the tables and the publication, as read from the catalog at one moment.
//! - `preflight`: decides whether a start, a publication or an offset edit is safe.
//! - `tracking`: the stored state of each table, and changes that have no row events.
//! - `catalog`: queries on an ordinary connection.
//! - `output`: stores table schemas and passes rows to `highwater_cdc`, which builds the records.
//! - `snapshot`: reads the existing rows of tables, before or during streaming.
//! - `monitor`: periodic checks while streaming, and the checks of `highwater doctor`.
//! - `changes`: receives the WAL stream, decodes [`pgoutput`] and counts events.
//! - `startup`: opens the slot and starts the snapshot or the stream.
//! - [`PostgresConnector`]: the interface to the worker.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use highwater_connector::SourceConnector as _;
//! use highwater_postgres::PostgresConnector;
//!
//! let connector = PostgresConnector::new();
//! let values: BTreeMap<String, String> = [
//!     ("database.hostname", "localhost"),
//!     ("database.user", "capture"),
//!     ("database.dbname", "shop"),
//!     ("topic.prefix", "shop"),
//!     ("table.include.list", "public.orders,public.items"),
//! ]
//! .map(|(name, value)| (name.to_owned(), value.to_owned()))
//! .into();
//! let config = connector.config().parse(&values, &[]).unwrap();
//! assert_eq!(connector.topics(&config).schema.as_deref(), Some("shop.schema"));
//! ```

mod catalog;
mod changes;
mod client;
mod connector;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod inventory;
mod monitor;
mod name;
mod offset;
mod output;
pub mod pgoutput;
mod preflight;
mod schema;
mod settings;
mod snapshot;
mod startup;
mod task;
mod tracking;
mod upgrade;

pub use client::byte_reader::DecodeError;
pub use connector::PostgresConnector;
pub use error::code;
pub use name::{NameError, TableName};
pub use offset::lsn::{Lsn, LsnError};
pub use settings::UNIMPLEMENTED_KEYS;

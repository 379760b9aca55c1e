//! Captures the changes of a PostgreSQL database, in the order in which it commits them.
//!
//! A first start makes a publication and a replication slot, reads the captured tables in the
//! slot's exported snapshot, and then streams what was committed since. Every record carries the
//! position that holds once it is safe; the server is told of a position only after it is stored,
//! so what is stored and what the server keeps always fit each other, and where they do not the
//! start is refused with both numbers.
//!
//! The modules, along the flow of data:
//!
//! - `settings`, `filter`: the configuration, under Debezium's names.
//! - `lineage`: the parent tables whose rules reach a table.
//! - `client`, `catalog`: the replication connection, and queries on an ordinary one.
//! - `inventory`: the tables and the publication as of one moment.
//! - `checks`: decides without I/O whether a start is safe. `startup` acts on the decision.
//! - `tracking`: the stored state of each table, and changes that have no row events.
//! - `snapshot`: reads tables, before their changes or while changes flow.
//! - `replication`: receives the WAL stream, decodes [`pgoutput`] and counts events.
//! - `schema`, `output`: tables and rows in the terms of `highwater_cdc`, which makes the records.
//! - `offset`: the stored position.
//! - `monitor`: periodic checks while streaming, the doctor, and dropping a slot.
//! - [`PostgresConnector`]: what the worker sees of all this.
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
mod checks;
mod client;
mod condition;
mod connector;
mod error;
mod filter;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod inventory;
mod lineage;
mod lsn;
mod monitor;
mod move_plan;
mod offset;
mod output;
pub mod pgoutput;
mod replication;
mod schema;
mod settings;
mod snapshot;
mod startup;
mod table_name;
mod task;
mod tracking;
mod xid;

pub use client::byte_reader::DecodeError;
pub use connector::PostgresConnector;
pub use error::code;
pub use lsn::{Lsn, LsnError};
pub use settings::UNIMPLEMENTED_KEYS;
pub use table_name::{NameError, TableName};

//! Captures the changes of a MySQL or MariaDB server from its binary log, in commit order.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, under Debezium's names.
//! - `catalog`: the dump of the log, and the dictionary.
//! - `position`: GTIDs, the stored offset, and whether a server can continue from it.
//! - `preflight`: the checks before a start, for the doctor, and of a moved offset.
//! - `binlog`: events, transactions, statements and values.
//! - `schema`: table definitions, and rows in the terms of `highwater_cdc`.
//! - `snapshot`: the query of a chunk, and its merging with concurrent changes.
//! - `delivery`: the records, and the stored state of the tables.
//! - `engine`: the loop that joins all this.
//!
//! ```
//! use highwater_connector::SourceConnector as _;
//!
//! let connector = highwater_mysql::MySqlConnector::default();
//! let values = [("database.hostname", "db"), ("database.user", "capture"), ("topic.prefix", "shop")];
//! let values = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! let config = connector.config().parse(&values, &[]).unwrap();
//! assert_eq!(connector.topics(&config).schema.as_deref(), Some("shop.schema"));
//! ```

mod binlog;
mod catalog;
mod connector;
mod delivery;
mod engine;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod name;
mod position;
mod preflight;
mod schema;
mod settings;
mod snapshot;
mod task;

pub use connector::MySqlConnector;
pub use error::code;
pub use settings::UNIMPLEMENTED_KEYS;

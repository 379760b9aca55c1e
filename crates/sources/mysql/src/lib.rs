//! Captures the changes of a MySQL or MariaDB server from its binary log, in commit order.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, under Debezium's names.
//! - `preflight`: the checks before a start, for the doctor, and of a moved offset.
//! - `client`: connections, and the dump of the binary log.
//! - `catalog`: the dictionary and the server's state.
//! - `schema`: table definitions, and rows in the terms of `highwater_cdc`.
//! - `offset`: GTIDs, the stored offset, and whether a server can continue from it.
//! - `startup`: the opening of the source, and the recovery of an interrupted snapshot.
//! - `binlog`: the decoder of events, transactions, statements and values.
//! - `changes`: the delivery of committed transactions.
//! - `snapshot`: the reading of tables between transactions.
//! - `tracking`: the definitions and identities of tables, and the response to DDL.
//! - `output`: table descriptions, and the positions of records.
//! - `monitor`: the checks that run in the background.
//!
//! `connector` and `source` join them to the shared life cycle in `highwater_cdc::source`.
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
mod changes;
mod client;
mod connector;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod monitor;
mod name;
mod offset;
mod output;
mod preflight;
mod schema;
mod settings;
mod snapshot;
mod source;
mod startup;
mod tracking;
mod upgrade;

pub use connector::MySqlConnector;
pub use error::code;
pub use settings::UNIMPLEMENTED_KEYS;

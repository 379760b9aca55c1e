//! Captures the changes of SQL Server databases from their change tables, in commit order.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, under Debezium's names.
//! - `preflight`: the checks before a start, for the doctor, and of a moved offset.
//! - `client`: the connection, and all T-SQL.
//! - `catalog`: capture instances, commits, and the capture job.
//! - `schema`: column types, and rows in the terms of `highwater_cdc`.
//! - `offset`: LSNs and the stored offset.
//! - `startup`: resuming at an offset, or beginning.
//! - `changes`: windows of transactions, merged from the change tables.
//! - `snapshot`: the chunks of a table.
//! - `tracking`: the comparison of the catalog with what consumers have, and the stored state.
//! - `output`: table versions, and SQL Server's part of the records.
//! - `row_reader`: reads tables for `highwater verify` and the audit.
//! - `monitor`: the status.
//! - `definitions`: defaults, indexes and other objects, for a copy of the schema.
//!
//! `connector` and `source` connect these to `highwater_cdc::source`, which runs the loop.
//!
//! ```
//! use highwater_connector::SourceConnector as _;
//!
//! let connector = highwater_sqlserver::SqlServerConnector::default();
//! let values = [
//!     ("database.hostname", "db"),
//!     ("database.user", "capture"),
//!     ("database.names", "Shop"),
//!     ("topic.prefix", "shop"),
//! ];
//! let values = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! let config = connector.config().parse(&values, &[]).unwrap();
//! assert_eq!(connector.partition(&config).0["database"], "Shop");
//! ```

mod catalog;
mod changes;
mod client;
mod connector;
mod definitions;
mod error;
mod monitor;
mod offset;
mod output;
mod preflight;
mod row_reader;
mod schema;
mod settings;
mod snapshot;
mod source;
mod startup;
mod tracking;

pub use connector::SqlServerConnector;
pub use error::code;
pub use settings::UNIMPLEMENTED_KEYS;

//! Captures the changes of SQL Server databases from their change tables, in commit order.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, under Debezium's names.
//! - `position`: LSNs and the stored offset.
//! - `schema`: capture instances, column types, and rows in the terms of `highwater_cdc`.
//! - `server`: the connection, all T-SQL, and the catalog.
//! - `delivery`: the merge of the change tables, the records, and the stored state of the tables.
//! - `preflight`: the checks before a start, for the doctor, and of operators' requests.
//! - `engine`: the loop that joins all this.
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

mod connector;
mod delivery;
mod engine;
mod error;
mod position;
mod preflight;
mod schema;
mod server;
mod settings;
mod task;

pub use connector::SqlServerConnector;
pub use error::code;
pub use settings::UNIMPLEMENTED_KEYS;

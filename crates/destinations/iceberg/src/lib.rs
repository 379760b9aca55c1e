//! A sink that mirrors captured tables as Apache Iceberg tables, so that each change takes effect
//! once.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, and the names of the tables.
//! - `sink`: the destination, which applies a trail in rounds and follows schema changes.
//! - `table`: the writer of one table, with its deletes and commits.
//! - `data`, `index`: Parquet files, and the index from a key to its row.
//! - `maintenance`: the choice of files to compact, and of snapshots and files to remove.
//! - `format`: table metadata and manifests.
//! - `catalog`, `storage`: folders, S3 and REST catalogs.
//! - `inspect`, `kind`: read-only access, and the tables as `highwater replicate` and `verify` see them.
//!
//! The sink writes only where the server's operator allows:
//!
//! ```
//! use highwater_connector::{AllowedPaths, SinkConnector as _};
//! use highwater_iceberg::{Allowed, IcebergSink};
//!
//! let paths = AllowedPaths::new("worker.allowed_paths", []);
//! let sink = IcebergSink::new(Allowed::new(paths, |_| Err("is not allowed".to_owned())));
//! let values = [("iceberg.warehouse".to_owned(), "/srv/lake".to_owned())].into();
//! let config = sink.config().parse(&values, &[]).unwrap();
//! assert_eq!(sink.problems(&config)[0].key, "iceberg.warehouse");
//! ```

mod catalog;
mod connector;
mod data;
mod error;
mod format;
mod index;
mod inspect;
mod kind;
mod maintenance;
mod settings;
mod sink;
mod storage;
mod table;

pub use catalog::Allowed;
pub(crate) use catalog::TargetUrl;
pub use connector::IcebergSink;
#[cfg(any(test, feature = "fuzz"))]
pub use format::fuzz;
pub(crate) use inspect::{CommittedState, InspectedColumn, InspectedTable, Inspector};
pub use kind::IcebergKind;

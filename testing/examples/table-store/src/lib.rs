//! An example of a [`TableStore`](highwater_sink_task::TableStore): tables with typed columns in one
//! JSON file. Every commit rewrites that file, so it suits only small tables.
//!
//! - `file` claims the file, and commits the tables with their checkpoint.
//! - `store` gives each kind of record its effect.
//! - `table` has the columns, their types, and the rows.

mod file;
mod store;
mod table;

pub use file::TableFile;

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;

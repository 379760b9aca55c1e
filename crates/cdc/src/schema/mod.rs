//! Table schemas, their versions, and the schema topic that stores them (rule R4). Uses no other
//! module.

mod history;
mod table;
pub mod topic;

pub use history::{ObservedColumns, Resolved, SchemaHistory};
pub use table::{ColumnSchema, Key, LogicalType, TableSchema};
pub(crate) use table::{ConnectSchemas, JsonLayout};

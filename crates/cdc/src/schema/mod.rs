//! Table schemas, their versions and the differences between them, and the schema topic that stores
//! them (rules R4 and R9).

mod difference;
mod history;
mod mask;
mod statement;
mod table;
#[cfg(test)]
pub(crate) mod tests;
pub mod topic;

pub use difference::{RemovalReason, SchemaAction, SchemaChange};
pub use history::{At, ObservedColumns, Resolved, SchemaHistory, new_id};
pub use mask::{Hash, Mask};
pub use statement::Dialect;
pub use table::{ColumnSchema, Key, LogicalType, TableSchema};
pub(crate) use table::{ConnectSchemas, JsonLayout};

/// The setting which declares that a trail's consumers apply schema changes by id. The source then
/// does not read a table again after a rename, or after the removal of a partition with bounds.
pub const FOLLOW_IDS_KEY: &str = "consumers.follow.ids";

/// The code of a gap record which says that a snapshot of the table replaces some of its changes.
pub const CHANGES_REPLACED: &str = "CHANGES_REPLACED";

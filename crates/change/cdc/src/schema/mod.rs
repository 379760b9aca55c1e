//! Table schemas, their versions and the differences between them, and the schema topic that stores
//! them (rules R4 and R9).

mod declared;
mod delivered;
pub mod described_types;
mod difference;
mod handover;
mod history;
mod mask;
mod statement;
mod table;
#[cfg(test)]
pub(crate) mod tests;
pub mod topic;

pub use declared::{Conversion, DeclaredType};
pub use difference::{RemovalReason, SchemaAction, SchemaChange};
pub use highwater_connector::Dialect;
pub use history::{At, ObservedColumns, Resolved, SchemaHistory, new_id};
pub use mask::{Hash, Mask};
pub use table::{ColumnSchema, Key, LogicalType, TableSchema};
pub(crate) use table::{ConnectSchemas, JsonLayout};

/// The name of the setting that declares that all consumers identify tables by id instead of by
/// name.
///
/// If it is set, the source takes no new snapshot after a table is renamed, or after a partition
/// with known bounds is removed.
pub const FOLLOW_IDS_KEY: &str = "consumers.follow.ids";

/// The name of a source's report for [`highwater_connector::SinkContext::table_stamps`].
pub const STAMPS_REPORT: &str = "table-stamps";

/// The error code that tells consumers that some of a table's changes were skipped, and that a new
/// snapshot replaces them. It appears in a gap record.
pub const CHANGES_REPLACED: &str = "CHANGES_REPLACED";

/// The name of the setting that declares that some consumer needs every change, including those of
/// rows that the first snapshot has yet to read.
pub const NEED_EVENTS_KEY: &str = "consumers.need.events";

/// The name of the header on the end mark of a first snapshot whose rows may contain changes that
/// were not delivered as such.
pub const MERGED_HEADER: &str = "hw.merged";

pub use delivered::{is_excluded, may_be_left_out, may_be_masked};
pub(crate) use difference::exposed_columns;
pub use handover::{HANDOVER_KEY, PublishedIds};

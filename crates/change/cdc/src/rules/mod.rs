//! The rules, masks and value encoding that data streams and webhooks share. Nothing here does I/O.
//!
//! [`Rules`] select records, [`Masks`] hide values, and [`typed_value`] converts them. Each takes
//! the [`Aliases`] of the record's table version, which a [`Lineage`] derives from the schema topic,
//! so that renames and partitions are followed. A [`Review`] checks a configuration.
//!
//! `shape` has the `where`, `columns`, `mask` and `rename` of every kind of destination, and `events` the
//! meaning of `mode: events`.

mod agreement;
mod catalog;
mod comparison;
mod condition;
pub mod events;
pub mod fields;
pub(crate) mod filter;
mod followed;
mod journal;
mod late_columns;
mod lineage;
mod masks;
mod pattern;
mod review;
mod reviewed;
mod row_format;
mod row_versions;
pub mod shape;
mod tested_columns;
#[cfg(test)]
mod tests;
mod times;
mod typed;
mod warning;
mod whole_rows;

pub use catalog::{CATALOG_REPORT, SourceCatalog, SourceColumn};
pub use filter::Rules;
pub use late_columns::{LateColumn, LateColumns};
pub use lineage::{Aliases, DescribedTable, Lineage, TOMBSTONES, version_of};
pub use masks::{Mask, Masks};
pub use review::Review;
pub use reviewed::{EVERY_TABLE, NewNames, ReviewedNames, ReviewedTable, ShapeReview};
pub use row_format::RowFormat;
pub use row_versions::RowVersions;
pub use tested_columns::TestedColumns;
pub use typed::{ANY_JSON, typed_column_json_type, typed_column_value, typed_value};
pub use warning::{OLD_VALUES_REPORT, OldValues, Warning, warnings};
pub use whole_rows::{
    LOB_MODE, PartialTables, ReplacingWebhook, catalog_with_omitted_lobs, omits_unchanged_lobs,
};

//! Selects the records that a reader receives, and hides their values. Nothing here does I/O.
//!
//! `shape` has the `where`, `columns`, `mask` and `rename` of every kind of destination, and `events` the
//! meaning of `mode: events`. `json` has the [`Rules`] and [`Masks`] of streams and webhooks, and the
//! [`Review`] that checks them. They share `comparison` for values, and `names` for names.
//!
//! A [`Lineage`] derives the [`Aliases`] of each table version from the schema topic, so that renames
//! and partitions are followed. `typed` converts values to JSON's own types.

mod agreement;
mod catalog;
mod comparison;
pub mod events;
pub mod fields;
mod journal;
pub(crate) mod json;
mod lineage;
mod names;
mod reviewed;
mod row_values;
mod row_versions;
pub mod shape;
mod times;
mod typed;
mod warning;

pub use catalog::{CATALOG_REPORT, SourceCatalog, SourceColumn};
pub use json::{
    LOB_MODE, LateColumn, LateColumns, Mask, Masks, PartialTables, ReplacingWebhook, Review,
    RowFormat, Rules, TestedColumns, catalog_with_omitted_lobs, omits_unchanged_lobs, warnings,
};
pub use lineage::{Aliases, DescribedTable, Lineage, TOMBSTONES, sort_by_history, version_of};
pub use reviewed::{EVERY_TABLE, NewNames, ReviewedNames, ReviewedTable, ShapeReview};
pub use row_versions::RowVersions;
pub use typed::{ANY_JSON, typed_column_json_type, typed_column_value, typed_value};
pub use warning::{OLD_VALUES_REPORT, OldValues, Warning};

//! The JSON syntax of `rules` and `masks`, which streams and webhooks accept.
//!
//! `filter` selects records, with the column tests of `condition`. `masks` hides values, and
//! `row_format` applies it to a row. The other modules check a configuration, or a trail against it.
//!
//! Resume tokens contain a hash of the serialized rules and masks, so that form must not change.

mod condition;
mod filter;
mod late_columns;
mod masks;
mod review;
mod row_format;
mod tested_columns;
#[cfg(test)]
mod tests;
mod undecidable;
mod whole_rows;

pub use filter::{Rules, add_later_names};
pub use late_columns::{LateColumn, LateColumns};
pub use masks::{Mask, Masks};
pub use review::{Review, warnings};
pub use row_format::RowFormat;
pub use tested_columns::TestedColumns;
pub use whole_rows::{
    LOB_MODE, PartialTables, ReplacingWebhook, catalog_with_omitted_lobs, omits_unchanged_lobs,
};

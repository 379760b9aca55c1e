//! Chooses target types, and checks whether a value fits a column.

mod collation;
mod convert;
mod declare;
mod fit;
mod limit;
mod read_back;
#[cfg(test)]
mod tests;
mod widening;

pub(crate) use collation::nearest_collation;
pub(crate) use convert::{Conversions, Destination, Unconverted, convert, is_zero_date};
pub(crate) use declare::{TEXTUAL_TIME, declare, is_finer_than_microseconds};
pub(crate) use fit::{Unfit, fit, fit_items, is_number, passes_unchanged};
pub(crate) use highwater_cdc::types::{ColumnType, SqlType, dialect_of};
// In this crate, `Dialect` is the trait that writes a target's statements.
pub(crate) use highwater_connector::Dialect as Origin;
pub(crate) use highwater_database::Engine;
pub(crate) use limit::Limit;
pub(crate) use read_back::reads_back;
pub(crate) use widening::{can_postpone, fits_until_widened};

/// The text of a column value. Most values are short enough to need no allocation.
pub(crate) type Text = compact_str::CompactString;

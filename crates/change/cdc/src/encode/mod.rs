//! Turns a [`Change`] into a key and Debezium's envelope (rules R1 and R6). Uses `change` and
//! `schema`.
//!
//! There are two paths. [`JsonEncoder`] writes JSON straight into a buffer. [`ValuesEncoder`]
//! builds Connect values for transforms and converters. Both take every cell through `datum`, and
//! a property test keeps them equal.

pub(crate) mod cells;
pub(crate) mod composite;
mod connect_schema;
mod datum;
mod gap;
mod interval;
mod json;
mod modes;
pub(crate) mod temporal;
mod values;

use highwater_connect_data::Type;
use highwater_connector::{ColumnStates, ValueFormat};

use crate::change::{Change, Row, SourceFields, ValueError};
use crate::schema::TableSchema;
pub use connect_schema::json_type;
pub use gap::EncodedChange;
pub use json::JsonEncoder;
pub use modes::{
    BinaryMode, DecimalMode, IntervalMode, JSON_CONVERTER, NameMode, TimeMode, ValueModes,
};
pub use values::ValuesEncoder;

/// The settings that decide what one connector's records look like.
#[derive(Clone, Debug)]
pub struct Format {
    /// The envelope's `source.connector`, such as `postgresql`.
    pub connector: &'static str,
    /// The envelope's `source.name`: the connector's topic prefix.
    pub server: String,
    /// The names and types of the database-specific fields in a change event's `source` block.
    /// [`SourceFields`] writes their values.
    pub source_fields: &'static [(&'static str, Type)],
    /// The text that replaces an unchanged or unavailable value. `None` leaves the column out.
    pub placeholder: Option<String>,
    /// The configured Debezium formats for decimals, times and other values. `None` keeps each
    /// value as the database's text.
    pub modes: Option<ValueModes>,
}

/// Returns the format in which the encoders write column values under [`Format::modes`].
pub const fn value_format(modes: Option<&ValueModes>) -> ValueFormat {
    if modes.is_some() { ValueFormat::Debezium } else { ValueFormat::Source }
}

/// An encoder of record keys and values. [`JsonEncoder`] produces JSON bytes, and [`ValuesEncoder`]
/// produces Connect values.
pub trait Encoder {
    /// An encoded key or value.
    type Output: Clone;

    /// Encodes the key of a row. Returns `None` if the table has no key or the row lacks part of it.
    ///
    /// # Errors
    /// When a cell cannot be read or represented.
    fn key<R: Row>(
        &mut self,
        table: &TableSchema,
        row: R,
        row_id: Option<&str>,
    ) -> Result<Option<Self::Output>, R::Error>;

    /// Encodes a change as a record value in Debezium's format. Columns whose values are unchanged
    /// or unavailable are added to `states`.
    ///
    /// # Errors
    /// When a column value cannot be read or represented.
    fn value<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        states: &mut ColumnStates,
    ) -> Result<Self::Output, R::Error>;
}

//! Encodes rows as a batch of cells for a direct copy; see [`crate::direct::cells`] for the format.

use bytes::Bytes;
use highwater_connector::{ColumnStates, Json};

use super::Format;
use super::datum::source_text;
use super::json::write;
use crate::change::{Cell, Row, Scratch};
use crate::direct::Column;
use crate::schema::TableSchema;

/// The size from which a batch is sent.
const BATCH_BYTES: usize = 1 << 20;

/// A row that only the trail can deliver, or report with its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a row has a missing or unreadable value")]
pub struct UnsuitableRow;

/// Encodes each value as the trail's default format does, with the source's exclusions and masks.
#[derive(Debug)]
pub struct CellEncoder {
    format: Format,
    json: Json,
    scratch: Scratch,
}

impl Default for CellEncoder {
    fn default() -> Self {
        let format = Format {
            connector: "",
            server: String::new(),
            source_fields: &[],
            placeholder: None,
            modes: None,
        };
        Self { format, json: Json::default(), scratch: Scratch::default() }
    }
}

impl CellEncoder {
    /// Returns the columns for which each row has a cell.
    pub fn columns(table: &TableSchema) -> Vec<Column> {
        let delivered = table.columns.iter().filter(|column| !column.is_excluded);
        delivered.map(|column| Column::of_cells(&column.name)).collect()
    }

    /// Appends a row to the batch.
    ///
    /// # Errors
    /// If a value is missing or unreadable. The batch must not be sent then.
    #[inline]
    pub fn push(&mut self, table: &TableSchema, row: impl Row) -> Result<(), UnsuitableRow> {
        let Self { format, json, scratch } = self;

        for (index, column) in table.columns.iter().enumerate() {
            if column.is_excluded {
                continue;
            }

            match row.cell(index, scratch).map_err(|_| UnsuitableRow)? {
                Cell::Text(text) if column.mask.is_none() => {
                    write(json, &source_text(&column.logical_type, text));
                }
                cell => {
                    let datum = format.datum(column, cell, false, &mut ColumnStates::default());
                    write(json, &datum.ok().flatten().ok_or(UnsuitableRow)?);
                }
            }
            json.raw("\t");
        }

        json.raw("\n");
        Ok(())
    }

    /// Returns true if the batch should be sent.
    pub const fn is_full(&self) -> bool {
        self.json.len() >= BATCH_BYTES
    }

    /// Returns true if the batch has no row.
    pub const fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    /// Returns the batch, and begins the next.
    pub fn finish(&mut self) -> Bytes {
        self.json.finish()
    }
}

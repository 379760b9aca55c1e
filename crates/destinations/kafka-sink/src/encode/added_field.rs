//! The fields that Debezium's transforms add: the table in a shared topic's keys, and the mark of a deleted
//! row. No I/O.

use std::sync::Arc;

use highwater_cdc::Cell;
use highwater_cdc::schema::{ColumnSchema, Key, LogicalType, TableSchema};

/// The field in which `ExtractNewRecordState` marks a deleted row.
pub(super) const DELETED_FIELD: &str = "__deleted";

/// The key of a table that shares its topic. Without the table's name, equal ids would look like one row.
pub(super) struct SharedKey {
    /// The table's schema, with one more key column.
    pub(super) schema: TableSchema,
    /// The value of that column.
    pub(super) origin: String,
}

impl SharedKey {
    /// Adds the key column `field`, with the value `origin`. Returns `None` for a table without a key.
    pub(super) fn new(table: &TableSchema, field: &str, origin: &str) -> Option<Self> {
        let mut key: Vec<_> = table.key_columns().map(|(at, _)| at).collect();
        if key.is_empty() {
            return None;
        }

        key.push(table.columns().len());
        let column = ColumnSchema::new(field, LogicalType::Text, false);
        Some(Self {
            schema: with_last_column(table, column, Key::Columns(key)),
            origin: origin.to_owned(),
        })
    }
}

/// Returns the schema of a plain row that ends with [`DELETED_FIELD`].
pub(super) fn with_deleted_field(table: &TableSchema) -> TableSchema {
    with_last_column(table, ColumnSchema::new(DELETED_FIELD, LogicalType::Text, true), Key::None)
}

/// Returns a row with the value of an added field.
pub(super) fn with_text<'a>(row: &[Cell<'a>], text: &'a str) -> Vec<Cell<'a>> {
    let mut cells = row.to_vec();
    cells.push(Cell::Text(text));
    cells
}

fn with_last_column(table: &TableSchema, column: ColumnSchema, key: Key) -> TableSchema {
    let mut columns = table.columns().to_vec();
    columns.push(column);
    // This schema encodes only keys and plain rows, which do not name their database, schema or table.
    TableSchema::new([""; 3], Arc::clone(table.topic()), table.version(), columns, key)
}

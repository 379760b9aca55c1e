//! One version of a table, prepared for the encoders. No I/O.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_cdc::Cell;
use highwater_cdc::apply::{self, Rows, key_text};
use highwater_cdc::batch::TableChange;
use highwater_cdc::debezium::side::Transaction;
use highwater_cdc::encode::Format;
use highwater_cdc::rules::events::SimpleTable;
use highwater_cdc::schema::{ColumnSchema, LogicalType, TableSchema};
use highwater_connector::Hw;
use highwater_connector::text::row_data;

use super::added_field::SharedKey;
use super::message_key::RecordKey;
use crate::state::TopicContent;
use crate::value_text::trim_fraction;

pub(super) type TrailRow<'a> = Vec<apply::Cell<Cow<'a, str>>>;

/// The `transaction` block of a change's first event.
pub(super) struct TransactionBlock {
    pub(super) id: String,
    pub(super) total_order: u64,
    pub(super) table_order: u64,
}

/// The rows of one change, with a cell for each column.
pub(crate) struct ChangedRows<'a> {
    pub(super) before: Option<TrailRow<'a>>,
    pub(super) after: Option<TrailRow<'a>>,
    pub(crate) is_key_changed: bool,
    pub(super) block: Option<TransactionBlock>,
    is_partial: bool,
}

impl ChangedRows<'_> {
    /// Adds the change's `events` to the counts of its transaction, and notes their place.
    pub(crate) fn join_transaction(&mut self, counts: &mut Transaction, table: &str, events: u64) {
        let (total_order, table_order) = counts.add(table, events);
        self.block = Some(TransactionBlock { id: counts.id.clone(), total_order, table_order });
    }

    /// Returns true if the new row lacks a value.
    pub(crate) const fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Drops the old row, which a read would not have. Returns `None` for a delete.
    pub(crate) fn into_new_row(mut self) -> Option<Self> {
        self.before = None;
        self.is_key_changed = false;
        self.after.is_some().then_some(self)
    }
}

pub(crate) struct TopicLayout {
    /// The key of the table's state: its topic, as `TOPIC/ORIGIN` if that is shared.
    pub(crate) topic: Arc<str>,
    /// The topic's name in the cluster.
    pub(crate) target: Arc<str>,
    pub(crate) content: TopicContent,
    pub(super) names: Vec<String>,
    pub(super) key: Vec<usize>,
    /// The indexes of the columns that a row lacks only if the source hides them.
    pub(super) omittable: Vec<usize>,
    /// The indexes of the columns whose type cannot hold the source's mask. Such a value is left out.
    pub(super) masked: Vec<usize>,
    pub(super) format: Format,
    pub(super) schema: TableSchema,
    /// The schema for a row that has NULL in a required column, because it predates `SET NOT NULL`.
    pub(super) relaxed: TableSchema,
    pub(super) is_binlog: bool,
    /// `None` in other formats than `simple`.
    pub(super) simple: Option<SimpleTable>,
    pub(super) record_key: RecordKey,
    pub(super) shared_key: Option<SharedKey>,
    /// The schema of plain rows that state whether they are deleted.
    pub(super) marked: Option<TableSchema>,
}

impl TopicLayout {
    /// Returns the id of a change's transaction, as the source would write it on per-table topics.
    pub(crate) fn transaction_id(&self, hw: &Hw) -> String {
        let Some(xid) = &hw.xid else { return hw.position.clone() };
        // PostgreSQL reuses its ids, so the commit's LSN follows. A position is the LSN's hexadecimal halves.
        match u64::from_str_radix(&hw.position.replace('/', ""), 16) {
            Ok(lsn) if self.format.connector == "postgresql" => format!("{xid}:{lsn}"),
            _ => xid.clone(),
        }
    }

    /// Returns the rows of a change, or the reason why they are invalid.
    pub(crate) fn rows<'a>(&self, change: &'a TableChange) -> Result<ChangedRows<'a>, String> {
        let mut rows = change.rows(|value| Cow::Borrowed(value.text))?;
        // Oracle's ROWID is no field of a record.
        rows.truncate(self.names.len());
        for row in rows.before.iter_mut().chain(&mut rows.after) {
            self.convert_times(row);
        }

        let is_key_changed = rows.join_keys(&self.key);
        let Rows { before, after } = rows;
        if !before.iter().chain(&after).all(|row| self.has_valid_key(row)) {
            return Err("its key is missing or invalid".to_owned());
        }

        let mut cells = after.iter().flatten().enumerate();
        let is_partial = cells.any(|(at, cell)| cell.is_missing() && !self.omittable.contains(&at));
        Ok(ChangedRows { before, after, is_key_changed, block: None, is_partial })
    }

    /// Gives the times that are delivered as text the form of ISO 8601.
    fn convert_times(&self, row: &mut TrailRow<'_>) {
        for (cell, column) in row.iter_mut().zip(self.schema.columns()) {
            if let (apply::Cell::Text(text), LogicalType::TimeText(_)) =
                (cell, &column.logical_type)
            {
                *text = iso_text(text).into();
            }
        }
    }

    fn has_valid_key(&self, row: &TrailRow<'_>) -> bool {
        use LogicalType::{Int16, Int32, Int64};

        self.schema.key_columns().all(|(at, column)| match (&row[at], &column.logical_type) {
            (apply::Cell::Text(text), Int16 | Int32 | Int64) => text.parse::<i128>().is_ok(),
            (cell, _) => !cell.is_missing(),
        })
    }

    /// Converts a row for the encoders. `missing` supplies the cells that the row lacks.
    pub(super) fn cells<'r>(
        &self,
        row: &'r TrailRow<'_>,
        missing: fn(&ColumnSchema) -> Cell<'static>,
    ) -> Vec<Cell<'r>> {
        let cells = row.iter().zip(self.schema.columns()).enumerate();
        let cells = cells.map(|(at, (cell, column))| match cell {
            apply::Cell::Missing if self.omittable.contains(&at) => Cell::Absent,
            apply::Cell::Missing => missing(column),
            apply::Cell::Null => Cell::Null,
            apply::Cell::Text(text) if self.is_unfit_mask(at, text) => Cell::Absent,
            apply::Cell::Text(text) => self.text_cell(text, column),
        });
        cells.collect()
    }

    /// Returns true if a converted row has no value for a required column.
    pub(super) fn lacks_required(&self, row: &[Cell<'_>]) -> bool {
        let mut cells = row.iter().zip(self.schema.columns());
        cells.any(|(cell, column)| matches!(cell, Cell::Absent) && !column.is_optional)
    }

    /// Returns true if the source has masked a value with a text that its type cannot hold.
    fn is_unfit_mask(&self, at: usize, text: &str) -> bool {
        self.masked.contains(&at) && !self.format.can_represent(&self.schema.columns()[at], text)
    }

    fn text_cell<'r>(&self, text: &'r str, column: &ColumnSchema) -> Cell<'r> {
        use LogicalType as T;

        let epoch = match (&column.logical_type, text) {
            (T::Boolean, "true") => return Cell::Text("t"),
            (T::Boolean, "false") => return Cell::Text("f"),
            (T::Date, _) if self.is_binlog => "1970-01-01",
            (T::Timestamp { .. } | T::ZonedTimestamp { .. }, _) if self.is_binlog => {
                "1970-01-01 00:00:00"
            }
            _ => return Cell::Text(text),
        };

        // Debezium replaces MySQL's invalid dates, such as 0000-00-00.
        match text.get(..10).map(str::parse::<jiff::civil::Date>) {
            Some(Ok(_)) => Cell::Text(text),
            _ if column.is_optional => Cell::Unavailable,
            _ => Cell::Text(epoch),
        }
    }

    pub(super) fn schema_for(&self, rows: &ChangedRows<'_>) -> &TableSchema {
        let lacks_required = |row: &TrailRow<'_>| {
            let mut cells = row.iter().zip(self.schema.columns()).enumerate();
            cells.any(|(at, (cell, column))| match cell {
                apply::Cell::Missing => false,
                apply::Cell::Null => !column.is_optional,
                apply::Cell::Text(text) => !column.is_optional && self.is_unfit_mask(at, text),
            })
        };
        if rows.before.iter().chain(&rows.after).any(lacks_required) {
            &self.relaxed
        } else {
            &self.schema
        }
    }

    /// Names a changed row for an error message.
    pub(crate) fn subject(&self, rows: &ChangedRows<'_>) -> String {
        let table = &self.content.table;
        match rows.after.as_ref().or(rows.before.as_ref()) {
            Some(row) if !self.key.is_empty() => {
                let key = key_text(&self.names, &self.key, row);
                format!("the row of {table} with key {}", row_data(format_args!("{key:.200}")))
            }
            _ => format!("a row of {table}"),
        }
    }
}

/// Converts a time such as `2024-02-29 13:14:15.1200000+05:30` to ISO 8601, as Java prints it.
fn iso_text(text: &str) -> String {
    let zone = text.rfind(['+', '-']).filter(|at| text.len() - at == "+05:30".len());
    let (local, offset) = text.split_at(zone.unwrap_or(text.len()));
    let offset = if matches!(offset, "" | "+00:00") { "Z" } else { offset };
    trim_fraction(local).replace(' ', "T") + offset
}

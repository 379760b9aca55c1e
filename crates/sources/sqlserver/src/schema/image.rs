//! Row images. A NULL in a change table does not always mean that the column was NULL.

use std::sync::atomic::{AtomicBool, Ordering};

use highwater_cdc::encode::TimeMode;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_cdc::source::{RowFault, SourceRow, SourceSettings};
use highwater_cdc::{Cell, Row, Scratch, ValueError};
use highwater_connector::advice;
use highwater_connector::remedy::Action;
use tiberius::ColumnData;

use super::value::{Style, is_null, size, text, wrapped_limit};
use super::{ChangeRow, Column, Layout};
use crate::offset::operation::{AFTER, BEFORE, DELETE};

/// The values of one row, in the order of the columns in its `Layout`.
pub(crate) type Values = Vec<ColumnData<'static>>;

/// The reason that a row cannot be delivered.
#[derive(Debug)]
pub(crate) struct RowError(String);

impl From<ValueError> for RowError {
    fn from(error: ValueError) -> Self {
        Self(error.to_string())
    }
}

/// The column values of a snapshot row, or the before or after image of a change.
#[derive(Clone, Copy)]
pub(crate) struct Image<'a> {
    pub(crate) layout: &'a Layout,
    pub(crate) columns: &'a [ColumnSchema],
    /// The ids of the `NOT NULL` columns that allowed NULL in an earlier version of the table.
    pub(crate) once_nullable: &'a [i32],
    /// The `time.precision.mode` setting. `None` unless the connector writes Debezium's record
    /// formats.
    pub(crate) time_mode: Option<TimeMode>,
    /// A flag to set if a timestamp overflows when encoded as 64-bit nanoseconds.
    pub(crate) has_wrapped: &'a AtomicBool,
    pub(crate) values: &'a [ColumnData<'static>],
    /// The change row that has the values. `None` in a snapshot.
    pub(crate) row: Option<&'a ChangeRow>,
    /// The values of the opposite image of an update: the before image if this is the after image,
    /// and vice versa.
    pub(crate) other: &'a [ColumnData<'static>],
}

impl<'a> Image<'a> {
    /// Returns true if this image has NULL in a column that is currently declared NOT NULL.
    pub(crate) fn has_stray_null(&self) -> bool {
        let mut required = self
            .columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !column.is_optional && !column.is_excluded);
        required.any(|(index, _)| {
            let sql_type = self.layout.columns.get(index).map(|own| &own.sql_type);
            match self.value(index) {
                Err(Cell::Null) => true,
                Err(Cell::Absent) => sql_type.is_some_and(|it| !it.is_legacy_large()),
                Err(Cell::Unchanged) => sql_type.is_some_and(|it| !it.is_large()),
                _ => false,
            }
        })
    }

    /// Returns true if the change table lacks the value of a small column that cannot be NULL.
    pub(crate) fn has_lost(&self, index: usize) -> bool {
        self.layout.columns.get(index).is_some_and(|column| {
            self.value(index).is_err() && !self.may_be_null(column) && !column.sql_type.is_large()
        })
    }

    fn may_be_null(&self, column: &Column) -> bool {
        column.is_nullable || self.once_nullable.contains(&column.id)
    }

    /// Returns true if a timestamp with this many fractional digits is delivered as nanoseconds.
    const fn is_in_nanos(&self, precision: usize) -> bool {
        matches!(
            (self.time_mode, precision),
            (Some(TimeMode::Nanos), _) | (Some(TimeMode::Adaptive | TimeMode::AdaptiveMicros), 7..)
        )
    }

    /// Returns the value of column `index`, or `Err` with the cell to deliver if the value is NULL.
    ///
    /// In a change table, NULL can also mean that the value was not recorded, so that cell is not
    /// always a NULL. See Microsoft's page on `cdc.<capture_instance>_CT`.
    fn value(&self, index: usize) -> Result<&'a ColumnData<'static>, Cell<'static>> {
        let present =
            |values: &'a [ColumnData<'static>]| values.get(index).filter(|value| !is_null(value));
        if let Some(value) = present(self.values) {
            return Ok(value);
        }

        let column = self.layout.columns.get(index).ok_or(Cell::Absent)?;
        let is_dropped = column.source.is_none();
        let Some(row) = self.row else {
            return Err(if is_dropped { Cell::Absent } else { Cell::Null });
        };
        if is_dropped && self.layout.last_ddl.is_none_or(|ddl| row.key.lsn >= ddl) {
            return Err(Cell::Absent);
        }

        // A small column that cannot be NULL is NULL in a row that is older than the column, whose
        // default is stored only in the catalog (Microsoft's page on known issues with CDC). Servers
        // also lose some `bit` values of deleted rows (estuary/connectors#2796).
        let is_large = column.sql_type.is_large();
        let may_be_null = if is_large { column.is_nullable } else { self.may_be_null(column) };
        let may_be_omitted = is_large || !may_be_null;
        match row.key.operation {
            // An update may omit a value that it did not change. The other image may have it.
            BEFORE | AFTER if may_be_omitted && !is_changed(&row.mask, column) => {
                present(self.other).ok_or(if may_be_null { Cell::Null } else { Cell::Unchanged })
            }
            BEFORE | DELETE if column.sql_type.is_legacy_large() => Err(Cell::Absent),
            BEFORE | DELETE if !may_be_null && !self.layout.key.contains(&index) => {
                Err(Cell::Absent)
            }
            _ => Err(Cell::Null),
        }
    }
}

/// Returns true if the update mask includes the column. The mask's last byte holds the first eight
/// columns.
fn is_changed(mask: &[u8], column: &Column) -> bool {
    let bit = column.ordinal.saturating_sub(1);
    mask.iter().rev().nth(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1)
}

impl Row for Image<'_> {
    type Error = RowError;

    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        let (value, column) = match (self.value(index), self.columns.get(index)) {
            (Ok(value), Some(column)) => (value, column),
            (value, _) => return Ok(value.err().unwrap_or(Cell::Absent)),
        };
        let style = match (&column.logical_type, value) {
            (LogicalType::Binary, ColumnData::Binary(Some(bytes))) if self.time_mode.is_some() => {
                return Ok(Cell::Bytes(bytes));
            }
            // Debezium's consumers have received the overflowed number for every row of a temporal table.
            (LogicalType::Timestamp { precision }, _) if self.is_in_nanos(*precision) => {
                let Some(at) = wrapped_limit(value) else {
                    return text_cell(value, Style::Sql, column, scratch);
                };
                self.has_wrapped.store(true, Ordering::Relaxed);
                scratch.text = format!("{} {:.9}", at.date(), at.time());
                return Ok(Cell::Text(&scratch.text));
            }
            (LogicalType::TimeText(_), _) => Style::Iso,
            _ => Style::Sql,
        };
        text_cell(value, style, column, scratch)
    }
}

fn text_cell<'s>(
    value: &'s ColumnData<'static>,
    style: Style,
    column: &ColumnSchema,
    scratch: &'s mut Scratch,
) -> Result<Cell<'s>, RowError> {
    let invalid = || RowError(format!("column {:?} has an invalid value", column.name));
    text(value, style, &mut scratch.text).map(Cell::Text).ok_or_else(invalid)
}

impl SourceRow for Image<'_> {
    fn size(self) -> usize {
        size(self.values)
    }

    fn values(self) -> impl std::fmt::Debug {
        self.values
    }

    /// Converts a row error to a `RowFault` with a suggested fix.
    ///
    /// The message includes the column value only if Debezium's formats are configured. With those
    /// formats, no gap record can copy the message into a topic.
    fn fault(RowError(cause): RowError, settings: &SourceSettings) -> RowFault {
        let fix = match settings.modes {
            None => "stop capturing the column or the table".into(),
            Some(_) => advice!(
                "for a time outside the years 1678 to 2261, which nanoseconds cannot hold, use text \
                 for all times: {}",
                Action::set("time.precision.mode", "isostring")
            ),
        };
        RowFault { cause, fix }
    }
}

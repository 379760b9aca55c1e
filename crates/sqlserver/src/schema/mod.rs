//! Capture instances, their columns, and their rows as `highwater_cdc` reads them. No I/O.

mod image;
mod sql_type;
mod value;

use highwater_connector::qualified_name;

use crate::position::{Lsn, RowKey};
pub(crate) use image::{Image, RowError, Values};
pub(crate) use sql_type::SqlType;
pub(crate) use value::{Style, clock_micros, clock_text, offset_clock, size, text};

/// The name of a table in its database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TableName {
    pub(crate) schema: String,
    pub(crate) table: String,
}

impl TableName {
    /// Returns the name that patterns are matched against.
    pub(crate) fn plain(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    /// Returns the name that is used in table descriptions, streams and the stored state.
    pub(crate) fn qualified(&self) -> String {
        qualified_name(&self.schema, &self.table)
    }
}

/// Tables, each with whether it has a capture instance.
pub(crate) type UserTables = [(TableName, bool)];

/// A capture instance: a row of `cdc.change_tables`. A table has at most two.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Instance {
    /// The object id of the change table.
    pub(crate) id: i32,
    /// The object id of the source table.
    pub(crate) source: i32,
    pub(crate) name: String,
    /// The lowest LSN from which the instance has changes (its low bound). CDC cleanup raises it
    /// before deleting rows.
    pub(crate) start: Lsn,
    /// The instance's creation time on the server's clock, in microseconds.
    pub(crate) created: i64,
    pub(crate) role: Option<String>,
    /// The name of the source table. `None` if the user has no permission on the table.
    pub(crate) table: Option<TableName>,
    /// The times at which the source table and the change table were last altered.
    pub(crate) modified: [Option<i64>; 2],
    pub(crate) last_ddl: Option<Lsn>,
    /// Whether the user has `UNMASK` on the database.
    pub(crate) may_unmask: bool,
}

/// A captured column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Column {
    /// The name in the change table.
    pub(crate) name: String,
    /// The type in the change table.
    pub(crate) sql_type: SqlType,
    /// The name and the type in the source table. `None` after the column was dropped.
    pub(crate) source: Option<(String, SqlType)>,
    pub(crate) is_nullable: bool,
    /// The column's bit number in the update mask, starting at 1.
    pub(crate) ordinal: usize,
    /// Whether the column has dynamic data masking, which applies unless the user has `UNMASK` on
    /// the database.
    pub(crate) is_masked: bool,
}

/// A column by which a snapshot pages, with its name and type in the source table.
pub(crate) struct SortColumn<'a> {
    pub(crate) index: usize,
    pub(crate) name: &'a str,
    pub(crate) sql_type: &'a SqlType,
    pub(crate) is_descending: bool,
}

impl SortColumn<'_> {
    pub(crate) const fn direction(&self) -> &'static str {
        if self.is_descending { " DESC" } else { "" }
    }
}

/// The columns of a capture instance, without computed columns, which are always NULL in a change
/// table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Layout {
    pub(crate) columns: Vec<Column>,
    /// The indexes of the primary key's columns, or of a unique index without NULLs.
    pub(crate) key: Vec<usize>,
    /// The key columns that the key's index sorts in the opposite direction to its first column.
    pub(crate) reversed: Vec<usize>,
    /// The source table's columns that the instance lacks.
    pub(crate) missing: Vec<String>,
    pub(crate) last_ddl: Option<Lsn>,
}

impl Layout {
    /// Returns true if a column's numeric scale was altered in the source table, but the capture
    /// job has not yet altered the change table. Until it does, the source table's values do not
    /// fit the columns.
    pub(crate) fn is_being_altered(&self) -> bool {
        let differs =
            |it: &Column| it.source.as_ref().is_some_and(|own| own.1.scale != it.sql_type.scale);
        self.columns.iter().any(differs)
    }

    /// Returns the columns by which a snapshot can page, in an order that the key's index provides.
    pub(crate) fn order(&self) -> Vec<SortColumn<'_>> {
        let column = |&index: &usize| {
            let (name, sql_type) = self.columns.get(index)?.source.as_ref()?;
            let is_descending = self.reversed.contains(&index);
            sql_type.can_page().then_some(SortColumn { index, name, sql_type, is_descending })
        };
        self.key.iter().map(column).collect::<Option<_>>().unwrap_or_default()
    }
}

/// A row of a change table.
#[derive(Debug)]
pub(crate) struct ChangeRow {
    pub(crate) key: RowKey,
    pub(crate) mask: Vec<u8>,
    pub(crate) values: Values,
}

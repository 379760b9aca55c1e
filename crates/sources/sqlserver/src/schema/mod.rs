//! Types for capture instances, their columns, and the rows of their change tables. Does no I/O.

mod image;
mod sql_type;
mod value;

pub(crate) use highwater_cdc::source::QualifiedName as TableName;

use crate::offset::{Lsn, RowKey};
pub(crate) use image::{Image, Values};
pub(crate) use sql_type::SqlType;
pub(crate) use value::{Style, clock_micros, clock_text, is_null, offset_clock, size, text};

/// The identity of a table. It does not change when the table is renamed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Object {
    /// The table's `object_id` in `sys.tables`.
    pub(crate) id: i32,
    /// The creation time on the server's clock, in microseconds. It is 0 if the table is not visible.
    pub(crate) created: i64,
}

/// A table that the user can see.
#[derive(Clone, Debug)]
pub(crate) struct UserTable {
    pub(crate) name: TableName,
    pub(crate) object: Object,
    /// Whether the table has a capture instance.
    pub(crate) is_tracked: bool,
}

/// A capture instance: a row of `cdc.change_tables`. A table has at most two.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Instance {
    /// The object id of the change table.
    pub(crate) id: i32,
    pub(crate) source: Object,
    pub(crate) name: String,
    /// The lowest LSN from which the instance has changes (its low bound). CDC cleanup raises it
    /// before deleting rows.
    pub(crate) start: Lsn,
    /// The instance's creation time on the server's clock, in microseconds.
    pub(crate) created: i64,
    pub(crate) role: Option<String>,
    /// The name of the source table. `None` if the user has no permission on the table.
    pub(crate) table: Option<TableName>,
    /// The time at which the source table was last altered.
    pub(crate) modified: Option<i64>,
    /// The time at which the change table was last altered. The connector reloads its catalog when
    /// this value changes.
    pub(crate) change_table_modified: Option<i64>,
    /// The commit LSN of the last DDL statement on the table that the capture job has processed.
    pub(crate) last_ddl: Option<Lsn>,
    pub(crate) last_ddl_time: Option<i64>,
    /// The number of DDL statements that have changed the type of a captured column.
    pub(crate) type_changes: u32,
    /// Whether the user has `UNMASK` on the database.
    pub(crate) may_unmask: bool,
}

/// A captured column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Column {
    /// The column's `column_id` in the source table. SQL Server does not reuse the id of a dropped
    /// column.
    pub(crate) id: i32,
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

/// A column of the source table that a capture instance lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct UncapturedColumn {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) sql_type: SqlType,
}

/// A key column by which a snapshot sorts and paginates, with its name and type in the source
/// table.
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
    /// The positions of the key columns in `columns`. The key is the primary key, or else a unique
    /// index on `NOT NULL` columns.
    pub(crate) key: Vec<usize>,
    /// The key columns whose sort direction in the index is opposite to that of the first key
    /// column.
    pub(crate) reversed: Vec<usize>,
    /// The source table's columns that the instance lacks.
    pub(crate) missing: Vec<UncapturedColumn>,
    /// The name of the source table's column set, which presents its sparse columns as XML.
    pub(crate) column_set: Option<String>,
    pub(crate) last_ddl: Option<Lsn>,
}

impl Layout {
    /// Returns true if `ALTER TABLE` has changed a column's scale, but the capture job has not yet
    /// applied that to the change table. Snapshots must wait, because values would not fit the old
    /// scale.
    pub(crate) fn is_being_altered(&self) -> bool {
        let differs = |column: &Column| {
            column.source.as_ref().is_some_and(|(_, source)| source.scale != column.sql_type.scale)
        };
        self.columns.iter().any(differs)
    }

    /// Returns the key columns by which a snapshot sorts and pages, with the sort directions of the
    /// key's index. The result is empty if any key column is unsuitable for paging.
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

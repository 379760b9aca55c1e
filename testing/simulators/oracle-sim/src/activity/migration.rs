//! DDL that a script runs in any order, without waiting for a miner.

use std::sync::Arc;

use highwater_oracle::SupplementalLogging;

use crate::database::Database;
use crate::storage::column::{Column, ColumnType, quoted};
use crate::storage::table::{Layout, row_id};

/// A DDL statement on an existing table of a [`Script`](crate::Script).
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Ddl {
    /// Adds a text column. A default gives existing rows a value without row redo.
    AddColumn { column: String, default: Option<String> },
    /// Adds a virtual column, which has no place in rows or in redo.
    AddVirtualColumn(String),
    /// Renames a column.
    RenameColumn { from: String, to: String },
    /// Drops a column.
    DropColumn(String),
    /// Renames the table. It keeps its object number, so the online catalog shows its older rows
    /// under the new name.
    Rename(String),
    /// Drops the table.
    Drop,
    /// Removes all rows, and gives the table a new data object number.
    Truncate,
    /// Gives the table a new data object number, and all rows new ROWIDs.
    Move,
    /// Adds or drops the primary key `ID`.
    Key(bool),
    /// Adds a primary key of these columns, which become NOT NULL. The table must have no key.
    KeyOf(Vec<String>),
    /// Makes a column a `VARCHAR2(size)`, or with a scale a `NUMBER(size, scale)`. Its values stay.
    Retype { column: String, size: u32, scale: Option<i32> },
    /// Adds or drops the supplemental logging of all columns.
    Logging(bool),
}

impl Database {
    pub(crate) fn define(&mut self, number: usize, ddl: &Ddl) {
        let table = &mut self.tables[number];
        let mut layout = Layout::clone(&table.layout);
        let alter = |clause: &str| format!("ALTER TABLE {} {clause}", layout.name);
        let place = |name: &str| {
            let place = layout.columns.iter().position(|column| column.name == name);
            place.unwrap_or_else(|| panic!("{} has no column {name}", layout.name))
        };
        match ddl {
            Ddl::AddColumn { column, default } => {
                let clause = default.as_deref().map(|it| format!(" DEFAULT {}", quoted(it)));
                let text =
                    alter(&format!("ADD ({column} VARCHAR2(30){})", clause.unwrap_or_default()));
                let value = default.as_deref().map(Into::into);
                layout.columns.push(Column::new(column, ColumnType::Varchar2(30)));
                self.redefine(number, layout.columns, &text, |row| {
                    row.iter().chain([&value]).cloned().collect()
                });
            }
            Ddl::AddVirtualColumn(column) => {
                table.virtual_columns.push((layout.columns.len(), column.clone()));
                let text = alter(&format!("ADD ({column} AS (ID + 1))"));
                self.redefine(number, layout.columns, &text, |row| row.into());
            }
            Ddl::RenameColumn { from, to } => {
                let (place, text) = (place(from), alter(&format!("RENAME COLUMN {from} TO {to}")));
                layout.columns[place].name.clone_from(to);
                let key = table.declared_key.iter_mut().filter(|name| *name == from);
                key.for_each(|name| name.clone_from(to));
                self.redefine(number, layout.columns, &text, |row| row.into());
            }
            Ddl::DropColumn(column) => self.remove_column(number, place(column)),
            Ddl::Rename(to) => {
                self.alter(number, &alter(&format!("RENAME TO {to}")), Vec::new());
                layout.name.table.clone_from(to);
                self.tables[number].layout = Arc::new(layout);
            }
            Ddl::Drop => self.drop_table(number),
            Ddl::Truncate => {
                self.truncate(number);
                self.renew_segment(number);
            }
            Ddl::Move => {
                self.alter(number, &alter("MOVE"), Vec::new());
                self.renew_segment(number);
            }
            Ddl::Key(has_key) => {
                (table.has_key, table.declared_key) = (*has_key, Vec::new());
                let clause = if *has_key { "ADD PRIMARY KEY (ID)" } else { "DROP PRIMARY KEY" };
                self.alter(number, &alter(clause), Vec::new());
            }
            Ddl::KeyOf(columns) => {
                (table.has_key, table.declared_key) = (true, columns.clone());
                let text = alter(&format!("ADD PRIMARY KEY ({})", columns.join(", ")));
                self.alter(number, &text, Vec::new());
            }
            Ddl::Retype { column, size, scale } => {
                let kind =
                    scale.map_or(ColumnType::Varchar2(*size), |it| ColumnType::NumberOf(*size, it));
                let declared = Column::new(column, kind).layout().declared_type();
                let (place, text) =
                    (place(column), alter(&format!("MODIFY ({column} {declared})")));
                layout.columns[place].kind = kind;
                self.redefine(number, layout.columns, &text, |row| row.into());
            }
            Ddl::Logging(is_logged) => {
                let (verb, logging) = match is_logged {
                    true => ("ADD", SupplementalLogging::All),
                    false => ("DROP", SupplementalLogging::None),
                };
                let text = alter(&format!("{verb} SUPPLEMENTAL LOG DATA (ALL) COLUMNS"));
                table.layout = Arc::new(Layout { logging, ..layout });
                self.alter(number, &text, Vec::new());
            }
        }
    }

    /// Gives a table a new `DATA_OBJECT_ID`, which comes from the same sequence as object numbers.
    fn renew_segment(&mut self, number: usize) {
        let segment = self.new_object(self.tables[number].container);
        let table = &mut self.tables[number];
        (table.segment, table.highest_object) = (Some(segment), segment);
        table.rows.iter_mut().for_each(|(place, row)| row.row_id = row_id(segment, *place));
    }
}

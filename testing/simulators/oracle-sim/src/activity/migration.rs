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
    /// Adds a text column. Existing rows show a default, but their redo has NULL in its place.
    AddColumn { column: String, default: Option<String> },
    /// Adds a text column that is NOT NULL, with the same effect of its default.
    AddRequiredColumn { column: String, default: String },
    /// Replaces a column's default. Existing rows keep their values.
    SetDefault { column: String, default: Option<String> },
    /// Allows or forbids NULL in a column.
    SetNullable { column: String, is_nullable: bool },
    /// Makes a column a `CHAR(size)`, which pads its values without row redo.
    Pad { column: String, size: u32 },
    /// Runs a statement that affects no row and no column, such as a comment or a check constraint.
    /// LogMiner can no longer name the columns of the table's earlier redo.
    Other(String),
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
    /// Also truncates the tables that refer to this one. The redo has only the parent's statement.
    TruncateCascade,
    /// Adds a foreign key with `ON DELETE CASCADE` to this table. No statement checks it.
    References(String),
    /// Drops the first partition, also from the tables that are partitioned by reference to this
    /// one. The redo has only the parent's statement.
    DropPartition,
    /// Truncates the first partition with `CASCADE`, which has the same reach.
    TruncatePartition,
    /// Swaps names with this interim table, as `DBMS_REDEFINITION` does without a statement in the redo.
    FinishRedefinition(String),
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
                let column = Column::new(column, ColumnType::Varchar2(30));
                self.append(number, column, default.as_deref());
            }
            Ddl::AddRequiredColumn { column, default } => {
                let column = Column::required(column, ColumnType::Varchar2(30));
                self.append(number, column, Some(default));
            }
            Ddl::SetDefault { column, default } => {
                let default = default.as_deref().map_or("NULL".to_owned(), quoted);
                let clause = format!("{column} DEFAULT {default}");
                self.modify(number, place(column), &clause, |it| it.has_default = true);
            }
            Ddl::SetNullable { column, is_nullable } => {
                let clause = format!("{column} {}", if *is_nullable { "NULL" } else { "NOT NULL" });
                self.modify(number, place(column), &clause, |it| it.is_nullable = *is_nullable);
            }
            Ddl::Pad { column, size } => self.pad(number, place(column), *size),
            Ddl::Other(text) => self.redefine(number, layout.columns, text, |row| row.into()),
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
            Ddl::TruncateCascade => {
                self.empty_with_children(number);
                self.alter(number, &format!("TRUNCATE TABLE {} CASCADE", layout.name), Vec::new());
            }
            Ddl::References(parent) => {
                let clause = format!("ADD FOREIGN KEY (ID) REFERENCES {parent} ON DELETE CASCADE");
                self.tables[number].parent = Some(self.table_number(parent));
                self.alter(number, &alter(&clause), Vec::new());
            }
            Ddl::DropPartition => self.drop_first_partition(number),
            Ddl::TruncatePartition => self.truncate_first_partition(number),
            Ddl::FinishRedefinition(interim) => self.swap_names(number, self.table_number(interim)),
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
                let clause = format!("{column} {declared}");
                self.modify(number, place(column), &clause, |it| it.kind = kind);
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

    fn append(&mut self, number: usize, mut column: Column, default: Option<&str>) {
        let layout = &self.tables[number].layout;
        let mut declared = format!("{} {}", column.name, column.layout().declared_type());
        if let Some(default) = default {
            declared += &format!(" DEFAULT {}", quoted(default));
            column = column.added_with(default);
        }
        if !column.is_nullable {
            declared += " NOT NULL";
        }

        let text = format!("ALTER TABLE {} ADD ({declared})", layout.name);
        let value = column.dictionary_default.clone();
        let columns = [layout.columns.clone(), vec![column]].concat();
        self.redefine(number, columns, &text, |row| row.iter().chain([&value]).cloned().collect());
    }

    /// Changes the column at index `place`, but none of its values.
    fn modify(
        &mut self,
        number: usize,
        place: usize,
        clause: &str,
        change: impl FnOnce(&mut Column),
    ) {
        let layout = &self.tables[number].layout;
        let text = format!("ALTER TABLE {} MODIFY ({clause})", layout.name);
        let mut columns = layout.columns.clone();
        change(&mut columns[place]);
        self.redefine(number, columns, &text, |row| row.into());
    }

    fn pad(&mut self, number: usize, place: usize, size: u32) {
        let clause = format!("{} CHAR({size})", self.tables[number].layout.columns[place].name);
        self.modify(number, place, &clause, |it| it.kind = ColumnType::Char(size));

        let width = size as usize;
        for row in self.tables[number].rows.values_mut() {
            let mut image = row.image.to_vec();
            image[place] = image[place].as_ref().map(|text| format!("{text:width$}").into());
            row.image = image.into();
        }
    }

    fn empty_with_children(&mut self, number: usize) {
        self.tables[number].remove_rows(|_| true);
        self.renew_segment(number);
        for child in 0..self.tables.len() {
            if self.tables[child].parent == Some(number) {
                self.empty_with_children(child);
            }
        }
    }

    fn swap_names(&mut self, one: usize, other: usize) {
        let names = [other, one].map(|number| self.tables[number].layout.name.clone());
        for (number, name) in [one, other].into_iter().zip(names) {
            let table = &mut self.tables[number];
            table.layout = Arc::new(Layout { name, ..Layout::clone(&table.layout) });
            table.last_ddl_us = self.clock.time_us();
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

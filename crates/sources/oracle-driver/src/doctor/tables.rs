//! Reads the captured tables' metadata with one query per view, regardless of the number of tables.

use std::collections::{BTreeMap, BTreeSet};

use highwater_oracle::settings::Settings;
use highwater_oracle::{
    ColumnLayout, SessionError, SupplementalLogging, TableLayout, TableName, UniqueIndex,
};

use super::inquiry::Inquiry;
use crate::cells::Cells;
use crate::containers::Containers;
use crate::dictionary;
use crate::statement::{Statement, is_in, literal};

type ReadResult = Result<(), SessionError>;

/// The definition of a query on one dictionary view.
///
/// The fields are the view's name, its owner column, the other columns to select, a SQL condition,
/// and a function that stores a result row in its `Table`.
type View = (
    &'static str,
    &'static str,
    &'static str,
    &'static str,
    fn(&mut Table, &mut Cells) -> ReadResult,
);

const VIEWS: [View; 7] = [
    (
        "CDB_TAB_COLS",
        "OWNER",
        "COLUMN_NAME, DATA_TYPE, DATA_LENGTH, NULLABLE, HIDDEN_COLUMN",
        dictionary::STORED,
        Table::column,
    ),
    ("CDB_TABLES", "OWNER", "ROW_MOVEMENT", "", Table::movement),
    ("CDB_LOG_GROUPS", "OWNER", "LOG_GROUP_TYPE", "", Table::log_group),
    (
        "CDB_CONSTRAINTS",
        "OWNER",
        "CONSTRAINT_NAME",
        "AND CONSTRAINT_TYPE = 'P' AND STATUS = 'ENABLED'",
        Table::key,
    ),
    (
        "CDB_CONS_COLUMNS",
        "OWNER",
        "CONSTRAINT_NAME, COLUMN_NAME",
        "AND POSITION IS NOT NULL",
        Table::key_column,
    ),
    (
        "CDB_INDEXES",
        "TABLE_OWNER",
        "INDEX_NAME",
        "AND UNIQUENESS = 'UNIQUE' AND STATUS IN ('VALID', 'N/A')",
        Table::index,
    ),
    ("CDB_IND_COLUMNS", "TABLE_OWNER", "INDEX_NAME, COLUMN_NAME", "", Table::index_column),
];

pub(super) struct Table {
    /// The table's layout, with lengths in bytes and columns in unspecified order.
    pub(super) layout: TableLayout,
    pub(super) has_row_movement: bool,
    key_name: Option<String>,
}

/// Reads all captured tables. Returns `None` if any query fails, because incomplete metadata would
/// cause false findings.
pub(super) fn read(
    inquiry: &mut Inquiry,
    containers: &Containers,
    settings: &Settings,
) -> Option<Vec<Table>> {
    let mut tables = captured(inquiry, containers, settings)?;
    let owners = Vec::from_iter(BTreeSet::from_iter(tables.keys().map(|it| literal(&it.owner))));
    for (view, owner, columns, condition, store_row) in VIEWS {
        let from = format!(
            "{view} WHERE {} {condition}",
            is_in(owner, &owners, settings.queries.in_list_max)
        );
        let query = Statement::select(&format!("CON_ID, {owner}, TABLE_NAME, {columns}"), &from);
        let row = |row: &mut Cells| {
            let pdb = containers.name_of(row.number()?);
            let name = TableName { pdb, owner: row.text()?, table: row.text()? };
            tables.get_mut(&name).map_or(Ok(()), |table| store_row(table, row))
        };
        inquiry.try_query(|link| link.list(query, row))?;
    }

    // A table without columns was dropped between the queries.
    Some(
        tables
            .into_values()
            .filter(|it| !it.layout.columns.is_empty())
            .map(Table::with_usable_indexes)
            .collect(),
    )
}

fn captured(
    inquiry: &mut Inquiry,
    containers: &Containers,
    settings: &Settings,
) -> Option<BTreeMap<TableName, Table>> {
    let filter = settings.tables.tables.clone().within(settings.database.pdbs.clone());
    let objects = inquiry.try_query(|link| dictionary::table_objects(link, containers))?;
    let names = objects.into_iter().map(|object| object.table).filter(|name| filter.captures(name));
    Some(names.map(|name| (name.clone(), Table::new(name))).collect())
}

impl Table {
    fn new(name: TableName) -> Self {
        let columns = Vec::new();
        let primary_key = Vec::new();
        let unique_indexes = Vec::new();
        let logging = SupplementalLogging::None;
        let layout =
            TableLayout { name, columns, primary_key, unique_indexes, logging, last_ddl_us: 0 };
        Self { layout, has_row_movement: false, key_name: None }
    }

    fn column(&mut self, row: &mut Cells) -> ReadResult {
        let name = row.text()?;
        let type_name = row.text()?;
        let length = row.optional_number()?;
        let is_nullable = row.is("Y")?;
        let precision = None;
        let scale = None;
        if row.is("YES")? && highwater_oracle::schema::is_system_column(&name) {
            return Ok(());
        }

        self.layout.columns.push(ColumnLayout {
            name,
            type_name,
            length,
            precision,
            scale,
            is_nullable,
        });
        Ok(())
    }

    fn movement(&mut self, row: &mut Cells) -> ReadResult {
        row.is("ENABLED").map(|is_enabled| self.has_row_movement = is_enabled)
    }

    fn log_group(&mut self, row: &mut Cells) -> ReadResult {
        self.layout.logging = match (&*row.text()?, self.layout.logging) {
            ("ALL COLUMN LOGGING", _) => SupplementalLogging::All,
            ("PRIMARY KEY LOGGING", SupplementalLogging::None) => SupplementalLogging::PrimaryKey,
            (_, so_far) => so_far,
        };
        Ok(())
    }

    fn key(&mut self, row: &mut Cells) -> ReadResult {
        row.optional().map(|name| self.key_name = name)
    }

    fn key_column(&mut self, row: &mut Cells) -> ReadResult {
        if row.optional()? == self.key_name {
            self.layout.primary_key.push(row.text()?);
        }
        Ok(())
    }

    fn index(&mut self, row: &mut Cells) -> ReadResult {
        row.text()
            .map(|name| self.layout.unique_indexes.push(UniqueIndex { name, columns: Vec::new() }))
    }

    fn index_column(&mut self, row: &mut Cells) -> ReadResult {
        let name = row.text()?;
        if let Some(index) = self.layout.unique_indexes.iter_mut().find(|it| it.name == name) {
            index.columns.push(row.text()?);
        }
        Ok(())
    }

    /// Keeps only the unique indexes on NOT NULL columns and sorts them by name, as a running task
    /// does.
    fn with_usable_indexes(mut self) -> Self {
        let TableLayout { columns, unique_indexes, .. } = &mut self.layout;
        let is_required =
            |name: &String| columns.iter().any(|it| it.name == *name && !it.is_nullable);
        unique_indexes.retain(|index| index.columns.iter().all(is_required));
        unique_indexes.sort_by(|one, other| one.name.cmp(&other.name));
        self
    }
}

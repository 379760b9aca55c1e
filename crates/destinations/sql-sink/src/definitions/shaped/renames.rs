//! Creates PostgreSQL views on the tables and columns that a copy has under other names. No I/O.
//!
//! PostgreSQL stores a view without the names that it reads. So one transaction restores the source's
//! names, creates the view, and gives the copy's names back.

use std::collections::BTreeMap;

use highwater_connector::name_parts;
use highwater_sink_task::selection::Selection;

use super::TableRules;
use crate::definitions::model::DefinedTable;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

const ENGINE: Engine = Engine::Postgres;

/// A table whose copy has another name, or other names of columns.
pub(super) struct RenamedTable {
    pub(super) source: TableName,
    copy: TableName,
    /// The copy's name of each renamed column.
    columns: BTreeMap<String, String>,
}

impl RenamedTable {
    pub(super) fn of(table: &DefinedTable, selection: &Selection) -> Option<Self> {
        let source = table.name.clone();
        // A copy's name is qualified, so there are two parts unless the table keeps its name.
        let mut parts = name_parts(&selection.copy_name(&source.to_string()).unwrap_or_default());
        let copy = match (parts.pop(), parts.pop()) {
            (Some(table), schema @ Some(_)) => TableName { schema, table },
            _ => source.clone(),
        };

        let columns = TableRules::expected(table, selection).names;
        (copy != source || !columns.is_empty()).then_some(Self { source, copy, columns })
    }

    /// Returns `sql` between the statements that give the copy the source's names, and those that undo them.
    pub(super) fn around(&self, sql: &str) -> String {
        let Self { source, copy, columns } = self;
        let table = ENGINE.qualified(source);

        let mut before = table_rename(copy, source);
        before.extend(columns.iter().map(|(old, new)| column_rename(&table, new, old)));
        let mut after: Vec<_> =
            columns.iter().map(|(old, new)| column_rename(&table, old, new)).collect();
        after.extend(table_rename(source, copy));
        format!(
            "{};\n{};\n{}",
            before.join(";\n"),
            sql.trim_end().trim_end_matches(';'),
            after.join(";\n")
        )
    }
}

fn column_rename(table: &str, from: &str, to: &str) -> String {
    format!("ALTER TABLE {table} RENAME {} TO {}", ENGINE.quoted(from), ENGINE.quoted(to))
}

fn table_rename(from: &TableName, to: &TableName) -> Vec<String> {
    let mut statements = Vec::new();
    if from.table != to.table {
        let new = ENGINE.quoted(&to.table);
        statements.push(format!("ALTER TABLE {} RENAME TO {new}", ENGINE.qualified(from)));
    }
    if let Some(schema) = &to.schema
        && from.schema != to.schema
    {
        let renamed = TableName { schema: from.schema.clone(), table: to.table.clone() };
        let schema = ENGINE.quoted(schema);
        statements.push(format!("ALTER TABLE {} SET SCHEMA {schema}", ENGINE.qualified(&renamed)));
    }
    statements
}

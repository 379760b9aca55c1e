//! Builds the SQL to send to the target, without I/O. This module depends on the modules `record`
//! and `types`.
//!
//! `table` compares a record's columns with the target table. `net` reduces changes to one per key.
//! `batch` groups changes into steps, which are groups of changes that can share statements.
//! `stages` orders changes around unlogged foreign key actions.
//! `postgres` and `mysql` write the statements of a step. `bookkeeping` names the rows of
//! `highwater_tables`. `privileges` closes new PostgreSQL objects to the roles of a public API.
//!
//! Names and values from records reach a statement only through the functions of this module, or as
//! parameters.

mod batch;
pub(crate) mod bookkeeping;
mod bulk_insert;
mod cascade;
mod copy;
mod key_list;
mod keyless;
mod mysql;
mod mysql_json;
mod mysql_keyless;
mod mysql_large;
mod net;
mod new_table;
mod owners;
mod postgres;
pub(crate) mod privileges;
mod snapshot;
mod spelling;
mod stages;
mod table;
mod value_list;
pub(crate) mod whole_row;

pub(crate) use batch::{BatchStep, Verb, steps};
pub(crate) use bulk_insert::BulkInsert;
pub(crate) use cascade::{ChildRows, KeyValues, ParentRows};
pub(crate) use copy::CopyIn;
pub(crate) use key_list::MAX_KEYS;
pub(crate) use keyless::{merge_runs, net_steps};
pub(crate) use mysql_keyless::BulkChange;
pub(crate) use mysql_large::LargeStatement;
pub(crate) use net::{Coupling, Reordering, UniqueValues, net_changes};
pub(crate) use new_table::{NewColumn, TableToCreate};
pub(crate) use owners::RowOwners;
pub(crate) use snapshot::{SNAPSHOT_KEYS, SnapshotKeys, removal_count};
pub(crate) use spelling::CharacterKinds;
pub(crate) use stages::{
    Ancestry, Footprint, OrderedChange, ParentEffect, ReplayedKey, TableColumns, stages,
};
pub(crate) use table::{
    Binding, Column, MARKER, Marker, NARROWED, Table, addition, alterations, creation,
    declared_type, position, redefinition, widenings,
};
pub(crate) use value_list::ValueList;

// The sessions of both engines are set up to treat a backslash as text.
pub(crate) use highwater_database::standard_literal as literal;

use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// The temporary name that a PostgreSQL table has while a transaction moves it to another schema.
const MOVING: &str = "highwater_moving";

/// The way in which the sink interprets the number of rows that a statement affected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CountCheck {
    Ignored,
    /// The statement's row count is the number of rows that it inserted with some column values
    /// missing.
    Incomplete,
    /// The statement's row count is the number of rows that it matched in a table without a key.
    /// Zero means that the row to update or delete was not found.
    Found(u64),
    /// The statement's row count is the number of rows that it deleted as a side effect.
    ///
    /// A row is deleted if a key change gives its key to another row, or if it must be reinserted
    /// to change an identity column.
    Displaced,
}

/// An SQL statement with its parameters. Only PostgreSQL statements have parameters, and each
/// parameter is an array of text.
#[derive(Clone, Debug)]
pub(crate) struct Statement<'a> {
    pub(crate) sql: String,
    pub(crate) arrays: Vec<Vec<Option<&'a str>>>,
    pub(crate) count: CountCheck,
}

impl From<String> for Statement<'_> {
    fn from(sql: String) -> Self {
        Self { sql, arrays: Vec::new(), count: CountCheck::Ignored }
    }
}

/// The SQL that differs between the engines.
pub(crate) trait SinkDialect {
    /// Returns the quoted name of a table, with its schema.
    fn qualified(self, name: &TableName) -> String;

    /// Returns the statements that give a table another name, which may be in another schema.
    fn renaming(self, from: &TableName, to: &TableName) -> Vec<String>;

    /// Returns the SQL statements for a group of row changes. `keys` is set while the table's
    /// snapshot is running.
    fn statements<'a>(
        self,
        step: &BatchStep<'a>,
        keys: Option<&SnapshotKeys>,
    ) -> Vec<Statement<'a>>;

    /// Returns the statements that delete all rows of `tables`. If a table has a condition in
    /// `scopes`, only the matching rows are deleted.
    ///
    /// In PostgreSQL the tables may have foreign keys to each other. `TRUNCATE` is not used,
    /// because it commits the transaction in MySQL. In PostgreSQL it would show an empty table to
    /// older transactions.
    fn clear(self, tables: &[&str], scopes: &[Option<String>], is_soft: bool) -> Vec<String>;
}

impl SinkDialect for Engine {
    fn qualified(self, name: &TableName) -> String {
        join(name.schema.iter().chain([&name.table]), ".", |part| self.quoted(part))
    }

    fn renaming(self, from: &TableName, to: &TableName) -> Vec<String> {
        let old = self.qualified(from);
        let new = self.qualified(to);
        let renamed =
            |old: &str, name: &str| format!("ALTER TABLE {old} RENAME TO {}", self.quoted(name));
        match (self, &to.schema) {
            (Self::MySql, _) => vec![format!("ALTER TABLE {old} RENAME TO {new}")],
            (Self::Postgres, Some(schema)) if from.schema != to.schema => {
                let moved =
                    |old: &str| format!("ALTER TABLE {old} SET SCHEMA {}", self.quoted(schema));
                if from.table == to.table {
                    return vec![moved(&old)];
                }
                // The old name may be taken in the new schema, and the new name in the old one, so the
                // table moves under a temporary name.
                let temporary = |name: &TableName| {
                    self.qualified(&TableName { table: MOVING.to_owned(), ..name.clone() })
                };
                vec![
                    renamed(&old, MOVING),
                    moved(&temporary(from)),
                    renamed(&temporary(to), &to.table),
                ]
            }
            (Self::Postgres, _) => vec![renamed(&old, &to.table)],
        }
    }

    fn statements<'a>(
        self,
        step: &BatchStep<'a>,
        keys: Option<&SnapshotKeys>,
    ) -> Vec<Statement<'a>> {
        match self {
            Self::Postgres => postgres::statements(step, keys),
            Self::MySql => mysql::statements(step, keys),
        }
    }

    fn clear(self, tables: &[&str], scopes: &[Option<String>], is_soft: bool) -> Vec<String> {
        snapshot::clear(self, tables, scopes, is_soft)
    }
}

/// Formats `text` as an SQL literal of the column's type. The value must already have been checked
/// to fit the column.
pub(crate) fn typed_literal(engine: Engine, column: &Column, text: &str) -> String {
    match engine {
        Engine::Postgres => format!("{}::{}", literal(text), column.detail),
        Engine::MySql => mysql::typed_literal(column, text),
    }
}

fn join<T>(
    items: impl IntoIterator<Item = T>,
    separator: &str,
    each: impl FnMut(T) -> String,
) -> String {
    items.into_iter().map(each).collect::<Vec<_>>().join(separator)
}

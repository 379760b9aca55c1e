//! Builds the SQL that reads a complete target row as text, and that inserts the row again later.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::snapshot::row_hash;
use super::{
    Binding, Column, SNAPSHOT_KEYS, SinkDialect as _, Table, ValueList, join, typed_literal,
};
use crate::shared::record::{Cell, Row};
use crate::shared::types::{Engine, SqlType};

/// A row's values by the names of the target's columns. `None` is NULL.
pub(crate) type NamedValues = BTreeMap<String, Option<String>>;

/// The prefix that the query adds to each non-NULL value. Without it, NULL and an empty string
/// would look the same in the result.
const PRESENT: char = '=';

/// The field for a value whose text exceeds MySQL's `max_allowed_packet`. `CONCAT` returns NULL for it.
pub(crate) const TOO_LARGE: &str = "!";

fn stored_columns(table: &Table) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(|column| !column.is_generated)
}

impl Binding {
    /// Returns the values of `row` at the indexes `columns`, keyed by target column name.
    pub(crate) fn values(&self, row: &Row, columns: impl Iterator<Item = usize>) -> NamedValues {
        let value = |at: usize| {
            let column = self.column(at)?;
            if row[at] == Cell::Missing {
                return None;
            }
            Some((column.name.clone(), row[at].text().map(str::to_owned)))
        };
        columns.filter_map(value).collect()
    }
}

fn literal_of(engine: Engine, column: &Column, value: Option<&str>) -> String {
    value.map_or_else(|| "NULL".to_owned(), |text| typed_literal(engine, column, text))
}

/// Returns the condition that the row aliased `t` has these values in the key's columns.
fn key_condition(engine: Engine, table: &Table, key: &NamedValues) -> String {
    let equal = |column: &Column| {
        let name = engine.quoted(&column.name);
        Some(match key.get(&column.name)? {
            Some(text) => format!("t.{name} = {}", typed_literal(engine, column, text)),
            None => format!("t.{name} IS NULL"),
        })
    };
    join(table.columns.iter().filter_map(equal), " AND ", |condition| condition)
}

/// Returns a query that selects all values of the target row identified by `key`. [`parse`] decodes
/// the result.
pub(crate) fn select(engine: Engine, table: &Table, key: &NamedValues) -> String {
    let text = |column: &Column| {
        let name = format!("t.{}", engine.quoted(&column.name));
        let value = match (engine, column.kind) {
            (Engine::Postgres, _) => return format!("'{PRESENT}' || {name}::text"),
            (_, SqlType::Binary(_)) => format!(r"'\x', HEX({name})"),
            (_, SqlType::Bits(_)) => format!("BIN({name} + 0)"),
            // MySQL prints only six digits of a FLOAT.
            (_, SqlType::Float32) => format!("{name} + 0e0"),
            _ => format!("CONVERT({name} USING utf8mb4)"),
        };
        format!("COALESCE(CONCAT('{PRESENT}', {value}), IF({name} <=> NULL, NULL, '{TOO_LARGE}'))")
    };
    let fields = join(stored_columns(table), ", ", text);
    let condition = key_condition(engine, table, key);
    format!("SELECT {fields} FROM {} t WHERE {condition} FOR UPDATE", table.rows(engine))
}

/// Decodes a result row of the [`select`] query into values keyed by column name.
pub(crate) fn parse(table: &Table, fields: &[String]) -> NamedValues {
    let value = |(column, field): (&Column, &String)| {
        (column.name.clone(), field.strip_prefix(PRESENT).map(str::to_owned))
    };
    stored_columns(table).zip(fields).map(value).collect()
}

pub(crate) fn insert(engine: Engine, table: &Table, values: &NamedValues) -> String {
    let given = || stored_columns(table).filter_map(|it| Some((it, values.get(&it.name)?)));
    format!(
        "INSERT INTO {} ({}){} VALUES ({})",
        engine.qualified(&table.name),
        join(given(), ", ", |(column, _)| engine.quoted(&column.name)),
        if engine == Engine::Postgres { " OVERRIDING SYSTEM VALUE" } else { "" },
        join(given(), ", ", |(column, value)| literal_of(engine, column, value.as_deref())),
    )
}

/// Returns the statement that marks the row identified by `key` as seen by the running snapshot.
/// The row is then not deleted when the snapshot ends.
///
/// `table_id` is the table's id in `highwater_snapshot_keys`.
pub(crate) fn keep(
    engine: Engine,
    table: &Table,
    key: &NamedValues,
    table_id: i64,
) -> Option<String> {
    let columns = table.keys.first()?.iter().map(|name| format!("t.{}", engine.quoted(name)));
    let hash = row_hash(engine, &columns.collect::<Vec<_>>());
    let rows = table.rows(engine);
    let condition = key_condition(engine, table, key);
    Some(format!(
        "DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {table_id} \
         AND key_hash = (SELECT {hash} FROM {rows} t WHERE {condition} LIMIT 1)"
    ))
}

/// The stored list of a source partition's key values ([`ValueList`]), with the names that the
/// partition key columns have in the target.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartitionListing {
    list: ValueList,
    columns: Vec<String>,
}

impl PartitionListing {
    /// Returns the list of partition key values for the rows that `binding` writes. Returns `None`
    /// if their source partition has no such list.
    pub(crate) fn of(binding: &Binding) -> Option<Self> {
        let list = binding.list.clone()?;
        let columns = &binding.shape.columns;
        let name = |id: &String| {
            let at = columns.iter().position(|column| column.id.as_ref() == Some(id))?;
            Some(binding.column(at)?.name.clone())
        };
        Some(Self { columns: list.columns.iter().map(name).collect::<Option<_>>()?, list })
    }

    /// Returns the statement that adds an inserted row's partition key values to the stored list.
    /// `key` identifies the row.
    pub(crate) fn addition(&self, engine: Engine, table: &Table, key: &NamedValues) -> String {
        let listed: Vec<_> =
            self.columns.iter().map(|name| format!("t.{}", engine.quoted(name))).collect();
        // The other columns of a row without a key may have no equality operator.
        let mut key = key.clone();
        key.retain(|name, _| self.columns.contains(name) || table.keys.concat().contains(name));
        let rows = format!("{} t WHERE {}", table.rows(engine), key_condition(engine, table, &key));
        self.list.addition(engine, &listed).join(&rows)
    }
}

//! Applies changes to one table. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::apply::Cell;
use highwater_cdc::decode::Operation;
use highwater_cdc::schema::SchemaAction;
use highwater_connector::{Column, TableDescription};
use highwater_destination::Change;
use serde::{Deserialize, Serialize};

/// The source's text for each column.
pub(crate) type Row = Vec<Option<String>>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: BTreeMap<String, Row>,
    /// The keys that a running snapshot has not delivered yet.
    pub(crate) unseen: BTreeSet<String>,
    /// The number of rows ever written. It numbers the rows of a table without a key.
    pub(crate) written: u64,
}

impl Table {
    /// Applies a change, or leaves the rows alone and returns the reason.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), &'static str> {
        let TableDescription { columns, identity, .. } = &*change.table;
        if !identity.parents.is_empty() || !identity.cascades.is_empty() {
            return Err("partitions and unlogged cascades are not supported");
        }
        if self.rows.is_empty() {
            self.columns.clone_from(columns);
        }
        let is_altered = change.actions.iter().any(|it| *it != SchemaAction::TableCreated);
        match change.operation {
            _ if is_altered || self.columns != *columns => {
                return Err("schema changes are not supported");
            }
            Operation::Gap => return Err("the source has skipped a row"),
            Operation::Ddl => {}
            Operation::Truncate => self.rows.clear(),
            Operation::SnapshotBegin => self.unseen = self.rows.keys().cloned().collect(),
            Operation::SnapshotEnd => self.rows.retain(|key, _| !self.unseen.remove(key)),
            Operation::Update | Operation::Delete if !columns.iter().any(|it| it.key) => {
                return Err("a table without a key supports only inserts");
            }
            _ => return self.replace(change),
        }
        Ok(())
    }

    fn replace(&mut self, Change { before, after, .. }: &Change) -> Result<(), &'static str> {
        let old_key = self.key(before.as_ref().or(after.as_ref()).ok_or("it has no row")?)?;
        let Some(after) = after else {
            self.rows.remove(&old_key);
            return Ok(());
        };
        let value = |(at, cell): (usize, &Cell<String>)| match cell {
            // PostgreSQL leaves out a large value that has not changed.
            Cell::Missing => self.rows.get(&old_key)?.get(at).cloned(),
            cell => Some(cell.text().map(str::to_owned)),
        };
        let row: Option<Row> = after.iter().enumerate().map(value).collect();
        let row = row.ok_or("it lacks a value, and the file has no earlier one")?;
        let key = self.key(after)?;
        self.rows.remove(&old_key);
        self.unseen.remove(&key);
        self.rows.insert(key, row);
        self.written += 1;
        Ok(())
    }

    fn key(&self, row: &[Cell<String>]) -> Result<String, &'static str> {
        let mut parts = Vec::new();
        for (column, cell) in self.columns.iter().zip(row).filter(|(column, _)| column.key) {
            let fits = |text: &&str| column.source_type != "integer" || text.parse::<i32>().is_ok();
            parts.push(cell.text().filter(fits).ok_or("its key is missing or invalid")?);
        }
        let key: serde_json::Value =
            if parts.is_empty() { self.written.into() } else { parts.into() };
        Ok(key.to_string())
    }
}

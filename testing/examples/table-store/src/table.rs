//! One table: its typed columns, its rows, and the reason why it may differ from the source. No I/O.

use highwater_cdc::apply::{Cell, Rows};
use highwater_cdc::batch::TableVersion;
use highwater_cdc::decode::Operation;
use highwater_cdc::types::{ColumnType, SqlType};
use highwater_sink_task::copy::{CopyEvent, CopyState, Defect};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The store's own types. Any other value is kept as the source's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Boolean,
    Integer,
    Text,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Column {
    name: String,
    kind: Kind,
    is_key: bool,
}

impl Column {
    fn all_of(version: &TableVersion) -> impl Iterator<Item = Self> {
        version.description.columns.iter().map(|column| {
            let kind = match ColumnType::of(version.dialect, column).kind {
                SqlType::Boolean => Kind::Boolean,
                SqlType::Integer(_) => Kind::Integer,
                _ => Kind::Text,
            };
            Self { name: column.name.clone(), kind, is_key: column.key }
        })
    }

    /// Returns `None` for a value that the record lacks. An error never quotes the value.
    fn parse(&self, cell: &Cell<&str>) -> Result<Option<Value>, String> {
        let value = match (cell, self.kind) {
            (Cell::Missing, _) if !self.is_key => return Ok(None),
            (Cell::Missing, _) => None,
            (Cell::Null, _) => Some(Value::Null),
            (Cell::Text(text), Kind::Boolean) => text.parse().ok().map(Value::Bool),
            (Cell::Text(text), Kind::Integer) => text.parse::<i64>().ok().map(Value::from),
            (Cell::Text(text), Kind::Text) => Some(Value::from(*text)),
        };
        value.map(Some).ok_or_else(|| format!("column {} has no {:?} value", self.name, self.kind))
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Row {
    values: Vec<Value>,
    /// Whether the row has been written since the last snapshot began.
    is_confirmed: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Table {
    /// The source's id of the table, which survives a rename.
    pub(crate) id: Option<String>,
    pub(crate) state: CopyState,
    columns: Vec<Column>,
    rows: Vec<Row>,
}

impl Table {
    pub(crate) fn has_layout(&self, version: &TableVersion) -> bool {
        self.id == version.description.identity.id
            && Column::all_of(version).eq(self.columns.iter().cloned())
    }

    /// Takes another version's columns. `had_rows` says that the source's table may have earlier rows.
    pub(crate) fn change_layout(&mut self, version: &TableVersion, had_rows: bool) {
        let columns: Vec<_> = Column::all_of(version).collect();
        for row in &mut self.rows {
            let kept = |new| Some(row.values[self.columns.iter().position(|it| it == new)?].take());
            row.values = columns.iter().map(kept).map(Option::unwrap_or_default).collect();
        }
        self.columns = columns;
        self.id.clone_from(&version.description.identity.id);

        if had_rows || !self.rows.is_empty() {
            self.state.apply(CopyEvent::Damaged(Defect::Replaced));
            // A snapshot that has delivered no row yet still repairs that.
            if self.state.is_reading() && self.unconfirmed_rows() == self.row_count() {
                self.state.apply(CopyEvent::SnapshotBegan);
            }
        }
    }

    /// Applies an insert, update, delete or snapshot row. Returns the reason if that is impossible.
    pub(crate) fn write(
        &mut self,
        operation: Operation,
        mut rows: Rows<&str>,
    ) -> Result<(), String> {
        let key: Vec<_> = (0..self.columns.len()).filter(|at| self.columns[*at].is_key).collect();
        rows.join_keys(&key);
        let old = rows.before.map(|cells| self.parse(&cells)).transpose()?;
        let new = rows.after.map(|cells| self.parse(&cells)).transpose()?;
        let has_old_value = old.iter().flatten().any(Option::is_some);
        if key.is_empty()
            && !has_old_value
            && matches!(operation, Operation::Update | Operation::Delete)
        {
            return Err("the record has neither a key nor an old value".to_owned());
        }

        let replaced = old.and_then(|old| self.take(&key, &old));
        let Some(new) = new else { return Ok(()) };
        let occupant = if key.is_empty() { None } else { self.take(&key, &new) };
        let earlier = replaced.or(occupant);
        if earlier.is_none() && new.contains(&None) {
            self.state.apply(CopyEvent::RowNotFound);
        }

        // A value that the record lacks has not changed.
        let mut values = earlier.map_or_else(|| vec![Value::Null; new.len()], |row| row.values);
        for (value, cell) in values.iter_mut().zip(new) {
            if let Some(cell) = cell {
                *value = cell;
            }
        }
        self.rows.push(Row { values, is_confirmed: true });
        Ok(())
    }

    fn parse(&self, cells: &[Cell<&str>]) -> Result<Vec<Option<Value>>, String> {
        self.columns.iter().zip(cells).map(|(column, cell)| column.parse(cell)).collect()
    }

    /// Removes the newest row that has the key of `cells`, or without a key all their values.
    fn take(&mut self, key: &[usize], cells: &[Option<Value>]) -> Option<Row> {
        let is_match = |row: &Row| {
            let mut compared = (0..cells.len()).filter(|at| key.is_empty() || key.contains(at));
            compared.all(|at| cells[at].as_ref().is_none_or(|cell| *cell == row.values[at]))
        };
        let at = self.rows.iter().rposition(is_match)?;
        Some(self.rows.remove(at))
    }

    pub(crate) fn truncate(&mut self) {
        self.rows.clear();
    }

    /// Begins a snapshot. The existing rows stay until its end.
    pub(crate) fn begin_snapshot(&mut self) {
        self.rows.iter_mut().for_each(|row| row.is_confirmed = false);
        self.state.apply(CopyEvent::SnapshotBegan);
    }

    pub(crate) const fn row_count(&self) -> u64 {
        self.rows.len() as u64
    }

    pub(crate) fn unconfirmed_rows(&self) -> u64 {
        self.rows.iter().filter(|row| !row.is_confirmed).count() as u64
    }

    pub(crate) fn remove_unconfirmed(&mut self) {
        self.rows.retain(|row| row.is_confirmed);
    }
}

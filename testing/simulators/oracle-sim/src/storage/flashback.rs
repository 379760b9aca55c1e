//! Flashback queries, which reconstruct a table at an SCN by undoing later commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_oracle::delivery::Form;
use highwater_oracle::{
    ColumnLayout, ColumnValue, Scn, SessionError, TableName, TableRead, TableRow, TableRows,
};

use crate::database::Database;
use crate::fault::ora;
use crate::storage::table::{StoredRow, Table};
use crate::storage::value::Row;
use crate::truth::{self, RowImage};

/// A row as of a past SCN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PastRow {
    /// The row's ROWID.
    pub row_id: String,
    /// The values of all columns.
    pub image: RowImage,
}

impl Database {
    /// Returns a table's rows by slot, without the changes of open transactions.
    pub(crate) fn without_open_work(
        &self,
        number: usize,
        table: &Table,
    ) -> BTreeMap<u64, StoredRow> {
        let mut rows = table.rows.clone();
        let open = self.clients.iter().filter_map(|client| client.transaction.as_ref());
        let done = open.flat_map(|open| open.done.iter().rev());
        for done in done.filter(|done| done.change.table == number) {
            match &done.before {
                Some(row) => rows.insert(done.place, row.clone()),
                None => rows.remove(&done.place),
            };
        }
        rows
    }

    pub(crate) fn rows_as_of(
        &self,
        name: &TableName,
        scn: Scn,
    ) -> Result<Vec<PastRow>, SessionError> {
        let mut tables = self.tables.iter().enumerate();
        let found = tables.find(|(_, it)| !it.is_dropped && it.layout.name == *name);
        let (number, table) = found.ok_or_else(|| ora(942, "table or view does not exist"))?;
        if table.last_ddl > scn {
            return Err(ora(1466, "unable to read data - table definition has changed"));
        }
        if table.oldest_undo > scn {
            return Err(ora(1555, "snapshot too old"));
        }
        let key = |row: &Row, row_id: &Arc<str>| match table.is_scripted {
            true => vec![Some(Some(Arc::clone(row_id)))],
            false => Vec::from_iter(table.layout.key.iter().map(|at| row.get(*at).cloned())),
        };
        let now = self.without_open_work(number, table).into_values();
        let mut rows: BTreeMap<_, _> =
            now.map(|row| (key(&row.image, &row.row_id), (row.row_id, row.image))).collect();
        let mut since: Vec<_> =
            self.books.iter().flatten().filter(|it| it.commit.scn > scn).collect();
        since.sort_by_key(|entry| entry.commit.scn);
        let changes = since.iter().flat_map(|entry| &entry.changes).rev();
        for change in changes.filter(|change| change.table == number) {
            if let Some(after) = &change.after {
                rows.remove(&key(after, &change.row_id));
            }
            if let Some(before) = &change.before {
                let row = (Arc::clone(&change.row_id), Arc::clone(before));
                rows.insert(key(before, &change.row_id), row);
            }
        }
        let past = |(row_id, row): (Arc<str>, Row)| PastRow {
            row_id: row_id.to_string(),
            image: truth::image(&table.layout, &row, |_| true),
        };
        Ok(rows.into_values().map(past).collect())
    }
}

/// Selects the rows and columns that `read` requests. Keys are ordered as text, since any
/// consistent order suffices.
pub(crate) fn select(
    rows: Vec<PastRow>,
    read: &TableRead<'_>,
) -> Result<Vec<TableRow>, SessionError> {
    let mut selected = Vec::new();
    for row in rows {
        let text = |column: &ColumnLayout| row.image.get(&column.name).cloned().flatten();
        let (is_wanted, frontier) = match read.rows {
            TableRows::Behind { condition: Some(_), .. } | TableRows::Meeting(_) => {
                return Err(ora(920, "no SQL is read here"));
            }
            TableRows::Behind { order, frontier, .. } => {
                let own = match order {
                    [] => vec![row.row_id.clone()],
                    key => key.iter().filter_map(text).collect(),
                };
                (own.as_slice() > frontier, own)
            }
            TableRows::Keyed(key) => {
                (key.iter().all(|(column, value)| text(column).as_ref() == Some(value)), Vec::new())
            }
            TableRows::At(row_id) => (row.row_id == row_id, Vec::new()),
        };
        if is_wanted {
            let values =
                read.columns.iter().map(|column| value(&row, column, read.large_max_bytes));
            let values = values.collect::<Result<_, _>>()?;
            selected.push(TableRow { values, row_id: row.row_id, frontier });
        }
    }
    selected.sort_by(|one, other| one.frontier.cmp(&other.frontier));
    Ok(selected)
}

fn value(row: &PastRow, column: &ColumnLayout, most: u64) -> Result<ColumnValue, SessionError> {
    let text = row.image.get(&column.name).ok_or_else(|| ora(904, "invalid identifier"))?;
    let (Some(text), form) = (text, Form::of(column)) else { return Ok(ColumnValue::Null) };
    let bytes =
        base16ct::mixed::decode_vec(text).ok().filter(|_| matches!(form, Form::Raw | Form::Blob));
    Ok(match bytes {
        _ if form.is_large() && bytes.as_ref().map_or(text.len(), Vec::len) as u64 > most => {
            ColumnValue::TooLarge
        }
        Some(bytes) => ColumnValue::Bytes(bytes),
        None => ColumnValue::Text(text.clone()),
    })
}

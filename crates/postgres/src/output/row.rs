//! Presents pgoutput's tuples as the change model's rows.

use highwater_cdc::{Cell, Op, Row, Scratch, ValueError};

use crate::pgoutput::{self, OldTuple, Tuple};
use crate::schema::table_schema::Table;

/// Why a row cannot be delivered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RowError {
    #[error("the value of column {0:?} is not UTF-8")]
    NotUtf8(String),
    #[error("the value of column {0:?} came in binary form, which was not asked for")]
    Binary(String),
    #[error("the row has {found} values and the table {expected} columns")]
    Count { expected: usize, found: usize },
    #[error("the server did not send the value of key column {0:?}")]
    KeyMissing(String),
    #[error(transparent)]
    Value(#[from] ValueError),
}

/// A row before a change, or after it if `new` is set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    table: &'a Table,
    old: Option<&'a OldTuple>,
    new: Option<&'a Tuple>,
}

impl<'a> Image<'a> {
    /// Returns a row before a change.
    pub(crate) fn before(table: &'a Table, old: &'a OldTuple) -> Result<Self, RowError> {
        Self { table, old: Some(old), new: None }.counted(old.tuple())
    }

    /// Returns a row after an insert, or in a snapshot.
    pub(crate) fn after(table: &'a Table, new: &'a Tuple) -> Result<Self, RowError> {
        Self { table, old: None, new: Some(new) }.counted(new)
    }

    fn counted(self, tuple: &Tuple) -> Result<Self, RowError> {
        let (expected, found) = (self.table.schema.columns().len(), tuple.0.len());
        if expected == found { Ok(self) } else { Err(RowError::Count { expected, found }) }
    }

    /// Returns the old value, if the server sent it. A key tuple has NULL for the other columns.
    fn old_cell(&self, index: usize) -> Option<&'a pgoutput::Cell> {
        let old = self.old?;
        let is_sent = matches!(old, OldTuple::Full(_)) || self.table.is_identity(index);
        old.tuple().0.get(index).filter(|cell| is_sent && **cell != pgoutput::Cell::Unchanged)
    }

    fn name(&self, index: usize) -> String {
        self.table.schema.columns().get(index).map(|it| it.name.clone()).unwrap_or_default()
    }
}

impl Row for Image<'_> {
    type Error = RowError;

    #[inline]
    fn cell<'s>(&'s self, index: usize, _: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        let cell = match self.new.and_then(|new| new.0.get(index)) {
            new @ (None | Some(pgoutput::Cell::Unchanged)) => self.old_cell(index).or(new),
            new => new,
        };
        match cell {
            None => Ok(Cell::Absent),
            Some(pgoutput::Cell::Unchanged) => Ok(Cell::Unchanged),
            Some(pgoutput::Cell::Null) => Ok(Cell::Null),
            Some(pgoutput::Cell::Binary(_)) => Err(RowError::Binary(self.name(index))),
            Some(pgoutput::Cell::Text(text)) => str::from_utf8(text)
                .map(Cell::Text)
                .map_err(|_| RowError::NotUtf8(self.name(index))),
        }
    }

    fn key_cell<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, RowError> {
        match self.cell(index, scratch)? {
            Cell::Absent | Cell::Unchanged => Err(RowError::KeyMissing(self.name(index))),
            cell => Ok(cell),
        }
    }
}

/// Returns the operation of an UPDATE.
///
/// # Errors
/// When a tuple does not fit the table, or per-table topics could not notice a key change.
pub(crate) fn update<'a>(
    table: &'a Table,
    old: Option<&'a OldTuple>,
    new: &'a Tuple,
    is_per_table: bool,
) -> Result<Op<'a, Image<'a>>, RowError> {
    let before = old.map(|old| Image::before(table, old)).transpose()?;
    let after = Image { old, ..Image::after(table, new)? };
    let mut key_changed = false;
    for (index, column) in table.schema.key_columns().filter(|_| is_per_table) {
        if !table.is_identity(index) {
            return Err(RowError::KeyMissing(column.name.clone()));
        }
        let new = new.0.get(index).filter(|cell| **cell != pgoutput::Cell::Unchanged);
        key_changed |= after.old_cell(index).zip(new).is_some_and(|(old, new)| old != new);
    }
    Ok(Op::Update { before, after, key_changed })
}

//! Adapts pgoutput's tuples to the row interface of the `highwater_cdc` crate, which encodes
//! records.

use bytes::Bytes;
use highwater_cdc::schema::ColumnSchema;
use highwater_cdc::{Cell, Op, Row, Scratch, ValueError};
use serde_json::Value;

use crate::pgoutput::{self, OldTuple, Tuple};
use crate::schema::key_order::Key;
use crate::schema::table_schema::Table;

/// The reason that a row cannot be delivered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RowError {
    #[error("the value of column {0:?} is not valid UTF-8")]
    NotUtf8(String),
    #[error("the value of column {0:?} arrived in binary format, which was not requested")]
    Binary(String),
    #[error("the row has {found} values, but the table has {expected} columns")]
    Count { expected: usize, found: usize },
    #[error("the server did not send the value of key column {0:?}")]
    KeyMissing(String),
    #[error(transparent)]
    Value(#[from] ValueError),
    /// The row exceeds the size limit. Holds the row's size in bytes and, if the message was
    /// truncated, the values that were received.
    #[error("the row has {0} bytes, which exceeds the record limit")]
    TooLarge(usize, Option<Tuple>),
}

impl RowError {
    /// Formats the error without any column values. The text goes into the record that reports a
    /// skipped row, whose readers may not be allowed to see the values.
    pub(crate) fn without_values(&self) -> String {
        match self {
            Self::Value(ValueError::Unrepresentable(column, _)) => {
                format!(
                    "the value of column {column:?} cannot be represented in the configured modes"
                )
            }
            other => other.to_string(),
        }
    }
}

/// The column values of one row. They are the values after the change if `new` is set, and
/// otherwise the values before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    table: &'a Table,
    old: Option<&'a OldTuple>,
    new: Option<&'a Tuple>,
}

impl<'a> Image<'a> {
    /// Wraps the old row of an UPDATE or DELETE. Fails if the number of values does not match the
    /// table.
    pub(crate) fn before(table: &'a Table, old: &'a OldTuple) -> Result<Self, RowError> {
        Self { table, old: Some(old), new: None }.check_length(old.tuple())
    }

    /// Wraps a new row, or a row read by a snapshot. Fails if the number of values does not match
    /// the table.
    pub(crate) fn after(table: &'a Table, new: &'a Tuple) -> Result<Self, RowError> {
        Self { table, old: None, new: Some(new) }.check_length(new)
    }

    fn check_length(self, tuple: &Tuple) -> Result<Self, RowError> {
        let expected = self.table.schema.columns().len();
        let found = tuple.0.len();
        if expected == found { Ok(self) } else { Err(RowError::Count { expected, found }) }
    }

    /// Returns the value that the column at `index` had before the change, or `None` if the server
    /// did not send it.
    ///
    /// When the server sends only the old key, it fills the other columns with NULL. Those NULLs
    /// count as not sent.
    fn old_cell(&self, index: usize) -> Option<&'a pgoutput::Cell> {
        let old = self.old?;
        old.tuple().0.get(index).filter(|cell| match (cell, old) {
            (pgoutput::Cell::Unchanged, _) => false,
            // Under a root's name, a partition without `REPLICA IDENTITY FULL` also fills its old rows with NULL.
            (pgoutput::Cell::Null, OldTuple::Full(_)) => !self.table.has_narrow_partition,
            (_, OldTuple::Full(_)) => true,
            // The old row has only the replica identity.
            _ => self.table.is_identity(index),
        })
    }

    /// Returns the value of the column at `index`, or `None` if the server did not send that
    /// column.
    #[inline]
    fn sent_cell(&self, index: usize) -> Option<&'a pgoutput::Cell> {
        // The old row may have a value that the new one omits as unchanged.
        match self.new.and_then(|new| new.0.get(index)) {
            new @ (None | Some(pgoutput::Cell::Unchanged)) => self.old_cell(index).or(new),
            new => new,
        }
    }

    pub(crate) fn is_null(&self, index: usize) -> bool {
        self.sent_cell(index) == Some(&pgoutput::Cell::Null)
    }

    /// Returns true if a column value is missing because the server omitted an unchanged TOASTed
    /// value.
    pub(crate) fn has_unchanged(&self) -> bool {
        let count = self.table.schema.columns().len();
        (0..count).any(|index| self.sent_cell(index) == Some(&pgoutput::Cell::Unchanged))
    }

    /// Returns the row's key values as text. Returns `None` if the table has no key, or if a key
    /// value is missing from the row.
    pub(crate) fn key(&self) -> Option<Key> {
        let cell = |(index, column): (usize, &ColumnSchema)| match self.sent_cell(index)? {
            pgoutput::Cell::Text(text) => {
                Some((column.name.clone(), str::from_utf8(text).ok()?.to_owned()))
            }
            _ => None,
        };
        let columns = self.table.schema.columns();
        self.table
            .row_key
            .iter()
            .map(|index| cell((*index, columns.get(*index)?)))
            .collect::<Option<Key>>()
            .filter(|key| !key.is_empty())
    }

    /// Formats the row for a dead letter record, as a JSON object with string values.
    ///
    /// Invalid UTF-8 is replaced. Excluded and masked columns are left out.
    pub(crate) fn lossy(&self) -> Bytes {
        let cell = |(index, column): (usize, &ColumnSchema)| match self.sent_cell(index)? {
            pgoutput::Cell::Text(text) => {
                Some((column.name.clone(), String::from_utf8_lossy(text).into()))
            }
            pgoutput::Cell::Null => Some((column.name.clone(), Value::Null)),
            _ => None,
        };
        let is_shown = |(_, it): &(usize, &ColumnSchema)| !it.is_excluded && it.mask.is_none();
        let cells =
            self.table.schema.columns().iter().enumerate().filter(is_shown).filter_map(cell);
        Value::Object(cells.collect()).to_string().into()
    }

    fn name(&self, index: usize) -> String {
        self.table.schema.columns().get(index).map(|it| it.name.clone()).unwrap_or_default()
    }
}

impl Row for Image<'_> {
    type Error = RowError;

    // A call would return the large `Result` through memory for every value.
    #[inline(always)]
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        match self.sent_cell(index) {
            None => Ok(Cell::Absent),
            Some(pgoutput::Cell::Unchanged) => Ok(Cell::Unchanged),
            Some(pgoutput::Cell::Null) => Ok(Cell::Null),
            Some(pgoutput::Cell::Binary(_)) => Err(RowError::Binary(self.name(index))),
            Some(pgoutput::Cell::Text(text)) => {
                let text = str::from_utf8(text).map_err(|_| RowError::NotUtf8(self.name(index)))?;
                Ok(Cell::Text(match self.table.local_money.iter().find(|(at, _)| *at == index) {
                    Some((_, scale)) => amount(text, *scale, &mut scratch.text),
                    None => text,
                }))
            }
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

/// Converts a locale-formatted `money` value to a plain decimal, such as `$1,234.50` to `1234.50`.
/// `scale` is the number of fraction digits in `text`.
fn amount<'s>(text: &str, scale: i32, out: &'s mut String) -> &'s str {
    out.clear();
    // Some locales write a negative amount in parentheses.
    if text.contains(['-', '(']) {
        out.push('-');
    }
    out.extend(text.chars().filter(char::is_ascii_digit));
    if scale > 0 {
        out.insert(out.len().saturating_sub(scale.unsigned_abs() as usize), '.');
    }
    out
}

/// Converts a pgoutput UPDATE to a change operation with its old and new rows.
///
/// # Errors
/// When a tuple does not match the table's columns, or per-table topics need the old key and the
/// server did not send it.
pub(crate) fn update<'a>(
    table: &'a Table,
    old: Option<&'a OldTuple>,
    new: &'a Tuple,
    is_per_table: bool,
) -> Result<Op<'a, Image<'a>>, RowError> {
    let before = old.map(|old| Image::before(table, old)).transpose()?;
    let after = Image { old, ..Image::after(table, new)? };
    if !is_per_table {
        // On a trail, a key change is an ordinary update.
        return Ok(Op::Update { before, after, key_changed: false });
    }

    let mut key_changed = false;
    for (index, column) in table.schema.key_columns() {
        // As in Debezium, a change of a chosen key column shows only if the old row has it.
        if !table.is_identity(index) && table.row_key.contains(&index) {
            return Err(RowError::KeyMissing(column.name.clone()));
        }
        let new = new.0.get(index).filter(|cell| **cell != pgoutput::Cell::Unchanged);
        key_changed |= after.old_cell(index).zip(new).is_some_and(|(old, new)| old != new);
    }
    Ok(Op::Update { before, after, key_changed })
}

#[cfg(test)]
mod tests {
    use super::amount;

    #[test]
    fn money_keeps_its_amount_in_any_locale() {
        for (text, scale, expected) in [
            ("￥1,500", 0, "1500"),
            ("د.ك. 1,234.500-", 3, "-1234.500"),
            ("(0,050 BD)", 3, "-0.050"),
        ] {
            assert_eq!(amount(text, scale, &mut String::new()), expected);
        }
    }
}

//! Reads the batches of cells in which a direct copy carries rows. No I/O.
//!
//! A cell is the JSON value that a trail's record would have for the column, followed by a tab. A line
//! feed ends each row. JSON escapes both characters within a value.

use std::fmt::Write;

use bytes::Bytes;
use highwater_connector::JsonScanner;

use crate::apply::Cell;

/// A batch that does not have one JSON value for each column of each row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a batch of rows is not readable")]
pub struct InvalidCells;

/// A cursor over the rows of one batch.
#[derive(Debug)]
pub struct CellReader<'a> {
    input: JsonScanner<'a>,
    columns: usize,
}

impl<'a> CellReader<'a> {
    /// Opens a batch whose rows have this number of cells.
    ///
    /// # Errors
    /// If the batch is not in UTF-8.
    pub fn new(batch: &'a [u8], columns: usize) -> Result<Self, InvalidCells> {
        let text = str::from_utf8(batch).map_err(|_| InvalidCells)?;
        Ok(Self { input: JsonScanner(text), columns })
    }

    /// Passes each cell of the next row to `take`, with its index. Returns false after the last row.
    /// A text with escapes is built in a `Buffer`.
    ///
    /// # Errors
    /// If the row is malformed.
    #[inline]
    pub fn next_row<T, Buffer>(
        &mut self,
        mut take: impl FnMut(usize, Cell<T>),
    ) -> Result<bool, InvalidCells>
    where
        T: From<&'a str> + From<Buffer>,
        Buffer: Default + Write,
    {
        if self.input.0.is_empty() {
            return Ok(false);
        }

        for index in 0..self.columns {
            take(index, Cell::read::<Buffer>(&mut self.input).ok_or(InvalidCells)?);
            self.input.expect("\t").ok_or(InvalidCells)?;
        }
        self.input.expect("\n").ok_or(InvalidCells)?;
        Ok(true)
    }
}

/// Returns the JSON of each cell, row by row.
pub(crate) fn rows_of(
    batch: &[u8],
) -> Result<impl Iterator<Item = impl Iterator<Item = &str>>, InvalidCells> {
    let text = str::from_utf8(batch).map_err(|_| InvalidCells)?;
    Ok(text.split_terminator('\n').map(|row| row.split_terminator('\t')))
}

/// Returns the batch with only those columns for which `is_kept` is true.
///
/// # Errors
/// If the batch is not in UTF-8.
pub fn retain_cells(batch: &[u8], is_kept: &[bool]) -> Result<Bytes, InvalidCells> {
    let mut kept = Vec::with_capacity(batch.len());
    for row in rows_of(batch)? {
        for (json, _) in row.zip(is_kept).filter(|(_, is_kept)| **is_kept) {
            kept.extend_from_slice(json.as_bytes());
            kept.push(b'\t');
        }
        kept.push(b'\n');
    }
    Ok(kept.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(batch: &[u8], columns: usize) -> Result<Vec<Vec<Option<String>>>, InvalidCells> {
        let mut reader = CellReader::new(batch, columns)?;
        let mut rows = Vec::new();
        loop {
            let mut row = Vec::new();
            let take = |_, cell: Cell<String>| row.push(cell.text().map(str::to_owned));
            if !reader.next_row::<String, String>(take)? {
                return Ok(rows);
            }
            rows.push(row);
        }
    }

    #[test]
    fn a_row_with_another_number_of_cells_is_invalid() {
        for batch in ["1\t\n", "1\t2\t3\t\n", "1\t2\t", "1\t2\n", "\n"] {
            assert_eq!(read(batch.as_bytes(), 2), Err(InvalidCells), "{batch:?}");
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn the_kept_columns_are_read_back(
            rows in prop::collection::vec(
                prop::collection::vec(prop::option::of("[\t\n\"\\\\aé]{0,5}"), 3),
                0..4,
            ),
            is_kept in prop::array::uniform3(any::<bool>()),
        ) {
            let mut batch = String::new();
            for row in &rows {
                for cell in row {
                    batch += &serde_json::to_string(cell)?;
                    batch.push('\t');
                }
                batch.push('\n');
            }

            let kept = |row: &Vec<Option<String>>| -> Vec<_> {
                (0..3).filter(|at| is_kept[*at]).map(|at| row[at].clone()).collect()
            };
            let narrowed = retain_cells(batch.as_bytes(), &is_kept)?;
            let columns = is_kept.iter().filter(|is_kept| **is_kept).count();
            prop_assert_eq!(read(&narrowed, columns)?, rows.iter().map(kept).collect::<Vec<_>>());
        }

        #[test]
        fn no_batch_causes_a_panic(batch in "[\t\n\"\\\\u0-9a-fnl{}é.-]{0,24}") {
            let _ = read(batch.as_bytes(), 2);
        }
    }
}

//! Splits the rows of a record into cells, in one pass and without copying their text.
//!
//! A cell is a range of the record's value. Only two kinds of text are not there: the content of a
//! string with an escape sequence, and a value from the record's key. They are kept in a *supplement*,
//! whose offsets continue those of the value.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_connector::{ColumnStates, JsonScanner};

use super::table::TableVersion;
use crate::apply::{Cell, Rows};

const INVALID_IMAGE: &str = "a row image is not a JSON object of valid text";

/// A value of a row, as the trail has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrailValue<'a> {
    /// The value's JSON.
    pub json: &'a str,
    /// The content of a JSON string, or else the same as `json`.
    pub text: &'a str,
}

impl AsRef<str> for TrailValue<'_> {
    fn as_ref(&self) -> &str {
        self.text
    }
}

/// The row of a change to which an image belongs.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Before,
    After,
}

/// The start and the end of a text. A record has less than 2 GiB, and its supplement no more.
type Span = [u32; 2];

#[derive(Clone, Copy, Debug)]
struct StoredValue {
    json: Span,
    text: Span,
}

/// The cells of a record's rows.
#[derive(Clone, Debug)]
pub(super) struct StoredRows {
    /// The part of the record's value that has the rows. It is valid UTF-8.
    text: Bytes,
    supplement: String,
    /// The cells of one row after the other.
    cells: Vec<Cell<StoredValue>>,
    width: usize,
    /// For each [`Side`] that has a row, the index of its first cell.
    starts: [Option<usize>; 2],
}

/// Consumes a token, and the white space around it.
#[inline(always)]
fn skip_token(input: &mut JsonScanner<'_>, token: &str) -> Option<()> {
    input.0 = input.0.trim_ascii_start().strip_prefix(token)?.trim_ascii_start();
    Some(())
}

fn span(start: usize, end: usize) -> Option<Span> {
    Some([start.try_into().ok()?, end.try_into().ok()?])
}

impl StoredRows {
    /// Starts without a row. `text` must be a part of `value`, and contain all images.
    pub(super) fn new(value: &Bytes, text: &str, table: &TableVersion) -> Self {
        Self {
            text: value.slice_ref(text.as_bytes()),
            supplement: String::new(),
            cells: Vec::new(),
            width: table.names.len(),
            starts: [None; 2],
        }
    }

    pub(super) const fn has(&self, side: Side) -> bool {
        self.starts[side as usize].is_some()
    }

    /// Consumes an image within the record's value.
    #[inline]
    pub(super) fn read_image(
        &mut self,
        table: &TableVersion,
        side: Side,
        input: &mut JsonScanner<'_>,
    ) -> Result<(), String> {
        // The input borrows from the value, so its address gives its offset.
        let start = input.0.as_ptr().addr() - self.text.as_ptr().addr();
        self.read_at(table, side, input, start)
    }

    /// Adds the columns of the record's key to a row.
    pub(super) fn read_key(
        &mut self,
        table: &TableVersion,
        side: Side,
        key: &str,
    ) -> Result<(), String> {
        let start = self.end();
        self.supplement.push_str(key);
        self.read_at(table, side, &mut JsonScanner(key), start)
    }

    const fn end(&self) -> usize {
        self.text.len() + self.supplement.len()
    }

    /// Consumes an image whose first byte has the offset `start`.
    #[inline]
    fn read_at(
        &mut self,
        table: &TableVersion,
        side: Side,
        input: &mut JsonScanner<'_>,
        start: usize,
    ) -> Result<(), String> {
        let row = self.row_start(side);
        let input_end = start + input.0.len();
        skip_token(input, "{").ok_or(INVALID_IMAGE)?;

        let mut next = 0;
        let mut has_member = !input.0.starts_with('}');
        while has_member {
            let name: Cow<'_, str> = input.string::<_, String>().ok_or(INVALID_IMAGE)?;
            skip_token(input, ":").ok_or(INVALID_IMAGE)?;
            let cell = self.read_cell(input, input_end).ok_or(INVALID_IMAGE)?;
            match table.position(&name, next) {
                Some(at) => {
                    self.cells[row + at] = cell;
                    next = at + 1;
                }
                // The record is older than the column's exclusion.
                None if table.describes(&name) => {}
                None => return Err(format!("column {name} is not described")),
            }
            has_member = skip_token(input, ",").is_some();
        }
        skip_token(input, "}").ok_or_else(|| INVALID_IMAGE.to_owned())
    }

    /// Returns the index of a row's first cell, and adds the row if it is new.
    fn row_start(&mut self, side: Side) -> usize {
        *self.starts[side as usize].get_or_insert_with(|| {
            let start = self.cells.len();
            // An old row is mostly followed by a new one.
            let rows = if matches!(side, Side::Before) { 2 } else { 1 };
            self.cells.reserve_exact(rows * self.width);
            self.cells.resize(start + self.width, Cell::Missing);
            start
        })
    }

    /// Consumes a value. The input ends at the offset `input_end`.
    #[inline(always)]
    fn read_cell(
        &mut self,
        input: &mut JsonScanner<'_>,
        input_end: usize,
    ) -> Option<Cell<StoredValue>> {
        let start = input_end - input.0.len();
        let text = match input.0.as_bytes().first()? {
            b'n' => return input.expect("null").map(|()| Cell::Null),
            b'"' => match input.text() {
                Some(text) => span(start + 1, start + 1 + text.len())?,
                None => {
                    let text_start = self.end();
                    input.unescape_into(&mut self.supplement)?;
                    span(text_start, self.end())?
                }
            },
            _ => span(start, start + input.literal()?.len())?,
        };
        Some(Cell::Text(StoredValue { json: span(start, input_end - input.0.len())?, text }))
    }

    /// Removes the values that the `hw.states` header lists.
    pub(super) fn remove_placeholders(
        &mut self,
        table: &TableVersion,
        states: &ColumnStates,
        placeholder: &str,
    ) {
        let mut rows = self.rows((0..self.width).map(Some), |value| value);
        rows.remove_placeholders(&table.names, states, placeholder);

        // `rows` has exactly the sides that have a start, in the same order.
        let mut missing = Vec::new();
        for (start, row) in self.starts.iter().flatten().zip(rows.before.iter().chain(&rows.after))
        {
            missing.extend((0..self.width).filter(|at| row[*at].is_missing()).map(|at| start + at));
        }
        for at in missing {
            self.cells[at] = Cell::Missing;
        }
    }

    /// Returns the converted cells of `columns`. A column that is `None` is missing.
    #[inline]
    pub(super) fn rows<'a, T>(
        &'a self,
        columns: impl Iterator<Item = Option<usize>> + Clone,
        convert: impl Fn(TrailValue<'a>) -> T,
    ) -> Rows<T> {
        // `new` took the bytes from a string.
        let text = str::from_utf8(&self.text).unwrap_or_default();
        let resolve = |span: Span| {
            let [start, end] = span.map(|offset| offset as usize);
            match start.checked_sub(text.len()) {
                None => &text[start..end],
                Some(start) => &self.supplement[start..end - text.len()],
            }
        };
        let value = |stored: &StoredValue| {
            convert(TrailValue { json: resolve(stored.json), text: resolve(stored.text) })
        };

        let [before, after] = self.starts.map(|start| {
            let row = &self.cells[start?..][..self.width];
            let cells = columns.clone().map(|at| at.map_or(Cell::Missing, |at| row[at].map(value)));
            Some(cells.collect())
        });
        Rows { before, after }
    }
}

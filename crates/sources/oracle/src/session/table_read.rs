//! Flashback reads of a table as of an SCN, for snapshots and for large objects that the redo
//! lacks.

use crate::{ColumnLayout, LobValue, Scn, TableName};

/// A request to read rows of a table as of an SCN.
#[derive(Clone, Copy, Debug)]
pub struct TableRead<'a> {
    /// The table.
    pub table: &'a TableName,
    /// The read sees exactly the commits up to this SCN.
    pub as_of: Scn,
    /// The columns that are wanted.
    pub columns: &'a [ColumnLayout],
    /// Size limit in bytes above which a large object is not fetched.
    pub large_max_bytes: u64,
    /// The selection of rows.
    pub rows: TableRows<'a>,
}

/// The selection of rows in a table read.
#[derive(Clone, Copy, Debug)]
pub enum TableRows<'a> {
    /// All rows after the last row already read, in order.
    Behind {
        /// The unique key columns that define the order. Empty for ROWID order.
        order: &'a [ColumnLayout],
        /// The sort key ([`TableRow::frontier`]) of the last row already read. Empty at the start
        /// of the table.
        frontier: &'a [String],
        /// An SQL condition that the rows must meet.
        condition: Option<&'a str>,
        /// The maximum number of rows that the caller expects to consume. It limits prefetching,
        /// not the query's result.
        limit: usize,
    },
    /// The rows that have these column values. Each value is the text of its literal in LogMiner's
    /// SQL, without the quotes.
    Keyed(&'a [(ColumnLayout, String)]),
    /// The rows that meet an SQL condition, in any order.
    Meeting(&'a str),
    /// The row with this ROWID.
    At(&'a str),
}

/// The value of a column in a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ColumnValue {
    /// NULL.
    Null,
    /// A value as text. A number, time or interval has the form of its literal in LogMiner's SQL,
    /// without the quotes.
    Text(String),
    /// RAW, LONG RAW or BLOB.
    Bytes(Vec<u8>),
    /// A large object that exceeds [`TableRead::large_max_bytes`].
    TooLarge,
}

impl From<ColumnValue> for LobValue {
    fn from(value: ColumnValue) -> Self {
        match value {
            ColumnValue::Null => Self::Null,
            ColumnValue::Text(text) => Self::Text(text),
            ColumnValue::Bytes(bytes) => Self::Bytes(bytes),
            ColumnValue::TooLarge => Self::TooLarge,
        }
    }
}

/// A row of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableRow {
    /// One value for each of [`TableRead::columns`].
    pub values: Vec<ColumnValue>,
    /// The row's ROWID.
    pub row_id: String,
    /// The row's sort key for [`TableRows::Behind`], as strings that only the session interprets.
    pub frontier: Vec<String>,
}

impl TableRow {
    /// Returns the approximate memory used by the row, in bytes.
    pub fn bytes(&self) -> usize {
        let value = |value: &ColumnValue| match value {
            ColumnValue::Text(text) => text.len(),
            ColumnValue::Bytes(bytes) => bytes.len(),
            ColumnValue::Null | ColumnValue::TooLarge => 0,
        };
        let texts = self.frontier.iter().chain([&self.row_id]).map(String::len);
        let parts = self.values.iter().map(value).chain(texts);
        size_of::<Self>() + parts.map(|bytes| bytes + size_of::<ColumnValue>()).sum::<usize>()
    }
}

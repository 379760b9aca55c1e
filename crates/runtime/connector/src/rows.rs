//! The [`RowReader`] trait, through which `highwater verify` and the audit read a source that
//! cannot compute checksums. Highwater then compares the rows itself.

use std::time::Duration;

use async_trait::async_trait;

use crate::{Dialect, TableDescription};

/// A read-only session on a source. It logs in during its first call.
#[async_trait(?Send)]
pub trait RowReader {
    /// Lists the tables that the configuration selects.
    ///
    /// # Errors
    /// If the login or a request fails.
    async fn tables(&mut self) -> Result<Vec<ReadTable>, ReadError>;

    /// Returns the present definition of a table that [`Self::tables`] has listed.
    ///
    /// # Errors
    /// If a request fails, the table no longer exists, or the user would not see its true rows.
    async fn layout(&mut self, table: &ReadTable) -> Result<ReadLayout, ReadError>;

    /// Calls `take` with the named columns of each chosen row. [`Self::layout`] has been called
    /// for the table. Returns the `after` of the next page, or `None` if there is none.
    ///
    /// # Errors
    /// If a request fails.
    async fn read(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: RowChoice<'_>,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, ReadError>;

    /// Does what [`Self::read`] does for at most `rows` arbitrary rows. A reader that returns a
    /// table without a key as one page must override this.
    ///
    /// # Errors
    /// If a request fails.
    async fn sample(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: usize,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<(), ReadError> {
        self.read(table, columns, RowChoice::Page { after: &[], rows }, take).await.map(drop)
    }
}

/// The inputs of a [`RowReader`] besides the connector's configuration.
#[derive(Clone, Copy, Debug)]
pub struct ReadContext<'a> {
    /// Every version of the tables that the connector has described. Empty if it is unknown.
    pub descriptions: &'a [TableDescription],
    /// The limit on each request.
    pub timeout: Duration,
    /// Whether a selected column that the source does not capture is [`ValueKind::Unchecked`].
    /// Otherwise reading it fails.
    pub skips_uncaptured: bool,
}

impl<'a> ReadContext<'a> {
    /// Creates a context.
    pub const fn new(descriptions: &'a [TableDescription], timeout: Duration) -> Self {
        Self { descriptions, timeout, skips_uncaptured: false }
    }
}

/// The rows of one read.
#[derive(Clone, Copy, Debug)]
pub enum RowChoice<'a> {
    /// The next rows in the order of the key. Without a key, the order and the size are free.
    Page {
        /// The result of the previous read. Empty at the start of the table.
        after: &'a [String],
        /// The most rows to return.
        rows: usize,
    },
    /// The rows with these values in [`ReadLayout::key`], in any order.
    ///
    /// A value may be spelled as the target prints it: without padding or trailing fractional
    /// zeros, a boolean as 0 or 1, and an instant in UTC without an offset.
    Keys(&'a [Vec<String>]),
}

/// A table of a source.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadTable {
    /// The name in [`TableDescription::table`].
    pub name: String,
    /// The dialect that the records' `source.connector` stands for.
    pub dialect: Option<Dialect>,
    /// The records' `source.db`.
    pub database: Option<String>,
    /// The records' `source.schema`.
    pub schema: Option<String>,
    /// The records' `source.table`.
    pub table: String,
    /// The reason why the connector does not capture the table, although it is selected.
    pub uncaptured: Option<String>,
}

/// The definition of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadLayout {
    /// All columns, under the names that records give them.
    pub columns: Vec<ReadColumn>,
    /// The columns of a unique key without NULL by which rows can be looked up. Empty if there is
    /// none.
    pub key: Vec<String>,
}

impl ReadLayout {
    /// Creates a definition.
    pub const fn new(columns: Vec<ReadColumn>, key: Vec<String>) -> Self {
        Self { columns, key }
    }
}

/// A column of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadColumn {
    /// The column's name.
    pub name: String,
    /// The way in which its values are compared.
    pub kind: ValueKind,
}

impl ReadColumn {
    /// Creates a column.
    pub fn new(name: impl Into<String>, kind: ValueKind) -> Self {
        Self { name: name.into(), kind }
    }
}

/// The kind of a column's values. Each value has the text that a record gives it, except as noted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueKind {
    /// Text that is compared exactly.
    Text,
    /// Text of this fixed length, whose trailing spaces have no meaning.
    Padded(usize),
    /// `true` or `false`.
    Boolean,
    /// An integer or a decimal number.
    Number,
    /// A single-precision floating-point number.
    Float32,
    /// A double-precision floating-point number.
    Float64,
    /// A date, a time or both, such as `2024-02-29 13:14:15.12`, optionally with a UTC offset.
    Temporal,
    /// Bytes, always written as `\x00ff`.
    Binary,
    /// A UUID with hyphens.
    Uuid,
    /// A column that the configuration excludes or masks. It is never read.
    Hidden,
    /// A column that cannot be compared. The reason follows "because". It is never read.
    Unchecked(&'static str),
}

/// One value of a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadValue {
    /// NULL.
    Null,
    /// The text that [`ValueKind`] describes.
    Text(String),
    /// A value that the connector does not deliver, such as an oversized large object.
    Unread,
}

/// The category of a [`ReadError`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadCause {
    /// The source is unreachable. The comparison ends.
    Connection,
    /// The credentials were rejected. The audit does not try them again.
    Login,
    /// The user lacks a privilege.
    Denied,
    /// Any other failure. It affects only one table.
    Request,
}

/// A failure of a [`RowReader`].
#[derive(Clone, Debug)]
pub struct ReadError {
    /// The category.
    pub cause: ReadCause,
    /// The stable error code.
    pub code: &'static str,
    /// The message.
    pub what: String,
}

impl ReadError {
    /// Creates an error.
    pub fn new(cause: ReadCause, code: &'static str, what: impl Into<String>) -> Self {
        Self { cause, code, what: what.into() }
    }
}

//! Parsed redo rows that write large objects.

use super::image::RowImage;
use crate::Change;

/// The content type of a large object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LobKind {
    /// A CLOB or NCLOB: offsets and amounts count code points.
    Text,
    /// A BLOB: offsets and amounts count bytes.
    Binary,
    /// An extended string. It is an ordinary column, so `cdc.lob.mode` does not apply.
    String,
}

/// A large object column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LobTarget {
    /// The column's name.
    pub column: String,
    /// The column's content type.
    pub kind: LobKind,
    /// Whether the column is captured. If not, no content is kept.
    pub is_captured: bool,
}

/// The literal for a large object in a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LobLiteral {
    /// `NULL`.
    Null,
    /// `EMPTY_CLOB()` or `EMPTY_BLOB()`. It also represents a locator whose content is in other
    /// rows.
    Empty,
    /// Text of a CLOB or NCLOB.
    Text(String),
    /// Bytes of a BLOB.
    Bytes(Vec<u8>),
    /// A placeholder for an XML document or an extended string whose value is not in the statement.
    Unknown,
}

/// An assignment to a large object column in a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LobAssignment {
    /// The column.
    pub target: LobTarget,
    /// The assigned literal.
    pub value: LobLiteral,
}

/// A parsed INSERT or UPDATE on a table with large object columns. Later redo rows may add large
/// object values to it. Undo rows are never represented by this type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RowPiece {
    /// The change made from this row.
    pub change: Change,
    /// The columns of the WHERE clause.
    pub before: RowImage,
    /// The columns that are set or inserted, except large objects.
    pub after: RowImage,
    /// The large objects that are set or inserted.
    pub lobs: Vec<LobAssignment>,
}

/// Identifies the large object that a PL/SQL block writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LobHead {
    /// The object's column.
    pub target: LobTarget,
    /// The columns of the block's WHERE clause.
    pub row: RowImage,
}

/// A `LOB_WRITE`, `LOB_TRIM`, `LOB_ERASE` or locator row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LobPiece {
    /// The UPDATE to create if this redo row starts a new change instead of continuing the current
    /// one. Its SQL is the row's PL/SQL block, and its ROWID is the one that LogMiner reported.
    pub change: Change,
    /// The large object that the PL/SQL block writes. `None` for a `DBMS_LOB` call that relies on
    /// the preceding locator row, and for a locator row without SQL.
    pub head: Option<LobHead>,
    /// The operation on the object.
    pub edit: LobEdit,
}

/// An operation on a large object. Offsets count from 1, as in `DBMS_LOB`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LobEdit {
    /// Selects the object's locator.
    Locator,
    /// `DBMS_LOB.WRITE`.
    Write {
        /// Offset of the first character or byte that is written.
        offset: u64,
        /// Number of characters or bytes that the call declares.
        amount: u64,
        /// The data to write.
        data: LobData,
    },
    /// `DBMS_LOB.TRIM`.
    Trim {
        /// The new length in characters or bytes.
        length: u64,
    },
    /// `DBMS_LOB.ERASE`.
    Erase {
        /// Offset of the first character or byte that is erased.
        offset: u64,
        /// Number of characters or bytes that are erased.
        amount: u64,
    },
    /// Starts a new XML document or extended string.
    Begin,
    /// Appends UTF-8 bytes to the XML document or extended string in progress. `None` sets the
    /// value to NULL.
    Append(Option<Vec<u8>>),
    /// Completes the XML document or extended string in progress.
    End,
    /// A rollback row, after which the object's content is unknown.
    Undo,
    /// A redo row that cannot be decoded. The string gives the reason and contains no column
    /// values.
    NotUnderstood(String),
}

/// The data that a `DBMS_LOB.WRITE` call writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LobData {
    /// Text for a CLOB or NCLOB.
    Text(String),
    /// Bytes for a BLOB.
    Bytes(Vec<u8>),
}

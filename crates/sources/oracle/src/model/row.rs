//! A row of LogMiner's view `V$LOGMNR_CONTENTS`, as the database session returns it.

use crate::{RedoPoint, TransactionKey};

/// The operation of a row, from `OPERATION_CODE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Code 0: an internal change. If the row has a ROWID, it marks the end of a statement that
    /// wrote large objects.
    Internal,
    /// Operation code 1: a row was inserted.
    Insert,
    /// Operation code 2: a row was deleted.
    Delete,
    /// Operation code 3: a row was updated.
    Update,
    /// Code 5: a DDL statement was run.
    Ddl,
    /// Operation code 6: a transaction began.
    Start,
    /// Operation code 7: a transaction committed.
    Commit,
    /// Code 9: the locator of a large object was selected. Some Oracle releases name this operation
    /// INTERNAL.
    LobLocator,
    /// Operation code 10: a piece of a large object was written.
    LobWrite,
    /// Operation code 11: a large object was truncated.
    LobTrim,
    /// Code 29: part of a large object was erased. Oracle's documentation gives the code as 28.
    LobErase,
    /// Code 34: LogMiner found that redo is missing at this point.
    MissingScn,
    /// Operation code 36: a transaction was rolled back.
    Rollback,
    /// Code 68: the start of an XML document. This redo row identifies the column and the table row
    /// that are written.
    XmlBegin,
    /// Operation code 70: a piece of an XML document was written.
    XmlWrite,
    /// Operation code 71: an XML document is complete.
    XmlEnd,
    /// Code 91: the start of a string longer than 4000 bytes. This redo row identifies the column
    /// and the table row that are written.
    StringBegin,
    /// Code 92: a piece of a string longer than 4000 bytes.
    StringWrite,
    /// Code 93: the end of a string longer than 4000 bytes.
    StringEnd,
    /// Operation code 255: LogMiner cannot express the change as an SQL statement.
    Unsupported,
    /// Any other code. It changes no captured row.
    Other(u16),
}

impl Operation {
    /// Reads an `OPERATION_CODE`.
    pub const fn from_code(code: u16) -> Self {
        match code {
            0 => Self::Internal,
            1 => Self::Insert,
            2 => Self::Delete,
            3 => Self::Update,
            5 => Self::Ddl,
            6 => Self::Start,
            7 => Self::Commit,
            9 => Self::LobLocator,
            10 => Self::LobWrite,
            11 => Self::LobTrim,
            28 | 29 => Self::LobErase,
            34 => Self::MissingScn,
            36 => Self::Rollback,
            68 => Self::XmlBegin,
            70 => Self::XmlWrite,
            71 => Self::XmlEnd,
            91 => Self::StringBegin,
            92 => Self::StringWrite,
            93 => Self::StringEnd,
            255 => Self::Unsupported,
            other => Self::Other(other),
        }
    }

    /// Returns the `OPERATION_CODE`.
    pub const fn code(self) -> u16 {
        match self {
            Self::Internal => 0,
            Self::Insert => 1,
            Self::Delete => 2,
            Self::Update => 3,
            Self::Ddl => 5,
            Self::Start => 6,
            Self::Commit => 7,
            Self::LobLocator => 9,
            Self::LobWrite => 10,
            Self::LobTrim => 11,
            Self::LobErase => 29,
            Self::MissingScn => 34,
            Self::Rollback => 36,
            Self::XmlBegin => 68,
            Self::XmlWrite => 70,
            Self::XmlEnd => 71,
            Self::StringBegin => 91,
            Self::StringWrite => 92,
            Self::StringEnd => 93,
            Self::Unsupported => 255,
            Self::Other(code) => code,
        }
    }

    /// Returns true for operations that carry row data or DDL. A redo row with such an operation
    /// must have a redo address; otherwise the redo is treated as corrupt.
    pub const fn is_content(self) -> bool {
        use Operation::{Commit, Internal, LobLocator, MissingScn, Other, Rollback, Start};
        !matches!(self, Start | Commit | Rollback | Other(_) | MissingScn | LobLocator | Internal)
    }

    /// Returns true for the rows that write a large object, an XML document or an extended string.
    pub const fn is_piece(self) -> bool {
        matches!(self.code(), 9..=11 | 29 | 68 | 70 | 71 | 91..=93)
    }
}

/// The database object of a row. Object numbers (`DATA_OBJ#`) are unique only within a container.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ObjectId {
    /// The ID of the container that has the object (`SRC_CON_ID`).
    pub container: u32,
    /// The object number (`DATA_OBJ#`).
    pub number: u64,
}

/// The session that began a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientSession {
    /// The session's number (`SESSION#`).
    pub number: u32,
    /// The session's serial number, which distinguishes sessions that reuse a number (`SERIAL#`).
    pub serial: u32,
    /// The client identifier that the application set for the session (`CLIENT_ID`).
    pub client_id: Option<String>,
}

/// A row of `V$LOGMNR_CONTENTS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedoRow {
    /// The row's position in the redo (`THREAD#`, `SCN`, `RS_ID`, `SSN`).
    pub at: RedoPoint,
    /// The transaction that wrote the row (`SRC_CON_ID`, `XIDUSN`, `XIDSLT`, `XIDSQN`).
    pub transaction: TransactionKey,
    /// The kind of operation that the row records (`OPERATION_CODE`).
    pub operation: Operation,
    /// `ROLLBACK`: the row undoes an earlier row of its transaction.
    pub is_undo: bool,
    /// `CSF`: the statement continues in the next row.
    pub is_continued: bool,
    /// `STATUS`: 0 if the statement is complete and executable.
    pub status: u32,
    /// LogMiner's informational message about the row (`INFO`).
    pub info: Option<String>,
    /// `TIMESTAMP`, in microseconds since 1970 (UTC session).
    pub time_us: i64,
    /// The database object that the row changes (`SRC_CON_ID`, `DATA_OBJ#`).
    pub object: ObjectId,
    /// The version number of the changed object (`DATA_OBJV#`).
    pub object_version: u64,
    /// `SRC_CON_NAME`; `None` in a database without containers.
    pub pdb: Option<String>,
    /// The schema that owns the changed object (`SEG_OWNER`).
    pub owner: Option<String>,
    /// The name of the changed table (`TABLE_NAME`).
    pub table: Option<String>,
    /// The ROWID of the changed table row (`ROW_ID`).
    pub row_id: String,
    /// The database user who made the change (`USERNAME`).
    pub user: Option<String>,
    /// The client session that made the change (`SESSION#`, `SERIAL#`, `CLIENT_ID`).
    pub session: ClientSession,
    /// The SQL that LogMiner reconstructed for the change (`SQL_REDO`).
    pub sql_redo: Option<String>,
}

impl RedoRow {
    /// Returns true if LogMiner reports the row as a change of a temporary table (Debezium DBZ-9199).
    pub(crate) fn is_temporary(&self) -> bool {
        self.sql_redo.as_deref().is_some_and(|sql| sql.starts_with("/* No SQL_REDO for temporary"))
    }

    /// Returns true if `SQL_REDO` is NULL or blank.
    pub(crate) fn lacks_statement(&self) -> bool {
        self.sql_redo.as_deref().is_none_or(|sql| sql.trim_ascii_start().is_empty())
    }

    /// Returns the memory used by the row, in bytes.
    pub fn bytes(&self) -> usize {
        let texts = [
            &self.info,
            &self.pdb,
            &self.owner,
            &self.table,
            &self.user,
            &self.session.client_id,
            &self.sql_redo,
        ];
        let text: usize = texts.into_iter().flatten().map(String::len).sum();
        size_of::<Self>() + self.row_id.len() + text
    }
}

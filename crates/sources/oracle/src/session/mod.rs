//! The `Session` trait: all database access that the engine needs. No driver type crosses this
//! boundary. It is synchronous, because the engine has its own thread.

pub(crate) mod storage;
pub(crate) mod table_read;

use std::ops::ControlFlow;

use thiserror::Error;

use crate::model::row::{ClientSession, ObjectId, RedoRow};
use crate::{
    ColumnDefaults, RedoAddress, RedoThread, Scn, TableLayout, TableName, TableRead, TableRow,
    TableStorage, TransactionKey,
};

/// `NLS_DATE_FORMAT` of every session. Other masks lose the era, the century or the time of day.
pub const DATE_MASK: &str = "SYYYY-MM-DD HH24:MI:SS";

/// The class of a database error, which determines how it is handled.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ErrorClass {
    /// The connection or instance is unavailable. Reopen the session and read the same redo again.
    Transient,
    /// The range of redo cannot be read now. Read it again.
    StepRetry,
    /// A log that the catalog lists cannot be read.
    LogPurged,
    /// A privilege is missing, or the login was refused.
    Privilege,
    /// The statement took longer than allowed and was cancelled.
    Timeout,
    /// The session exhausted its server memory. Reopen the session and mine a smaller range of
    /// redo.
    OutOfMemory,
    /// The undo data needed to read a table as of an earlier SCN no longer exists.
    SnapshotTooOld,
    /// The table's definition changed too close to the requested SCN, so Oracle cannot read the
    /// table as of that SCN (ORA-01466).
    TableChanged,
    /// The database does not match the configuration, or the driver does not support it.
    Unfit,
    /// An unclassified error, which stops the task.
    Unknown,
}

/// An error returned by a database session.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{message}")]
pub struct SessionError {
    /// The number after `ORA-`, if the database gave one.
    pub ora: Option<u32>,
    /// The error's class.
    pub class: ErrorClass,
    /// The error message, including the failed request.
    pub message: String,
}

impl SessionError {
    /// Creates an error without an ORA code.
    pub fn new(class: ErrorClass, message: impl Into<String>) -> Self {
        Self { ora: None, class, message: message.into() }
    }
}

/// The database and incarnation that a position belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// `V$DATABASE.DBID`.
    pub dbid: u64,
    /// `V$DATABASE.RESETLOGS_CHANGE#`.
    pub resetlogs: Scn,
}

/// `V$DATABASE.DATABASE_ROLE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// PRIMARY.
    Primary,
    /// PHYSICAL STANDBY.
    PhysicalStandby,
    /// Any other database role, as Oracle names it.
    Other(String),
}

/// `V$DATABASE.OPEN_MODE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// READ WRITE.
    ReadWrite,
    /// READ ONLY, with or without apply.
    ReadOnly,
    /// Any other open mode, such as MOUNTED.
    Other(String),
}

/// The identity, role and settings of a database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Database {
    /// The database and its incarnation.
    pub identity: Identity,
    /// The database's name (`V$DATABASE.NAME`).
    pub name: String,
    /// Full version, such as `19.22.0.0.0`.
    pub version: String,
    /// Whether the session is in the root of a container database.
    pub is_cdb_root: bool,
    /// Whether the session is in a PDB, where log files cannot be added to LogMiner.
    pub is_in_pdb: bool,
    /// Whether the database is in ARCHIVELOG mode.
    pub is_archiving: bool,
    /// Whether minimal supplemental logging is on.
    pub has_supplemental_logging: bool,
    /// The database's role.
    pub role: Role,
    /// The database's open mode.
    pub open_mode: OpenMode,
}

/// A redo thread (`V$THREAD`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ThreadState {
    /// The thread's number.
    pub thread: RedoThread,
    /// Whether an instance may write to the thread. False if it is `DISABLED`.
    pub is_enabled: bool,
    /// Whether an instance has the thread open.
    pub is_open: bool,
}

/// Whether a log is archived or online.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogPlace {
    /// An archived log (`V$ARCHIVED_LOG`).
    Archived {
        /// Whether the catalog says that its file is gone (`DELETED`, or `STATUS` D or X).
        is_purged: bool,
    },
    /// An online log (`V$LOG`). The current one ends at [`Scn::MAX`].
    Online,
}

/// A redo log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedoLog {
    /// The thread that wrote the log.
    pub thread: RedoThread,
    /// The log's sequence number in its thread.
    pub sequence: u64,
    /// The first SCN of the log (`FIRST_CHANGE#`).
    pub first: Scn,
    /// `NEXT_CHANGE#`, the first SCN after the log.
    pub next: Scn,
    /// Path of the archived file or online member.
    pub name: String,
    /// Whether the log is archived or online.
    pub place: LogPlace,
    /// Whether a LogMiner dictionary build begins in this log (`DICTIONARY_BEGIN`).
    pub begins_dictionary: bool,
    /// Whether a LogMiner dictionary build ends in this log (`DICTIONARY_END`).
    pub ends_dictionary: bool,
}

/// An archive destination (`V$ARCHIVE_DEST_STATUS`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchiveDestination {
    /// The archive destination's number (`DEST_ID`).
    pub id: u32,
    /// The archive destination's name (`DEST_NAME`).
    pub name: String,
    /// Whether the destination is VALID and local.
    pub is_usable: bool,
}

/// The filter for listing redo logs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogQuery {
    /// First SCN of the range.
    pub from: Scn,
    /// Last SCN of the range.
    pub to: Scn,
    /// `DEST_ID` of the archive destination that is read.
    pub destination: u32,
    /// Whether online logs are listed too.
    pub with_online: bool,
}

/// The dictionary with which LogMiner decodes rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dictionary {
    /// The current data dictionary (`DICT_FROM_ONLINE_CATALOG`).
    Online,
    /// A dictionary built into the redo (`DICT_FROM_REDO_LOGS` with `DDL_DICT_TRACKING`).
    Redo,
}

/// The parameters for starting LogMiner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MiningStart {
    /// The logs to add to the LogMiner session. Empty if the database finds them itself from the
    /// SCN range.
    pub logs: Vec<RedoLog>,
    /// The first SCN that LogMiner reads (`STARTSCN`).
    pub start: Scn,
    /// `ENDSCN`, the last SCN that is read. [`Scn::MAX`] means no end, so that the latest written
    /// rows are included.
    pub end: Scn,
    /// The dictionary that decodes the rows.
    pub dictionary: Dictionary,
}

/// The redo address from which a LogMiner query returns the rows of one redo thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RowMark {
    /// The redo thread. `None` matches any thread, for a position that names none.
    pub thread: Option<RedoThread>,
    /// The address after which rows are wanted.
    pub address: RedoAddress,
    /// Whether the query also returns the row at exactly this redo address.
    pub is_inclusive: bool,
}

/// A filter for LogMiner rows within the range that was passed to `start_mining`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowQuery {
    /// The lower bound on redo addresses in each thread. Rows of a thread without such a bound, and
    /// rows with an all-zero address, are selected by `from` instead.
    pub marks: Vec<RowMark>,
    /// The lowest SCN to select for rows that are not selected by redo address through `marks`.
    pub from: Scn,
    /// Exclusive upper SCN bound. [`Scn::MAX`] for none.
    pub until: Scn,
    /// Objects whose row changes are wanted.
    pub objects: Vec<ObjectId>,
    /// Tables whose row changes are selected by table name, regardless of object ID. This is needed
    /// because Oracle creates interval and automatic list partitions without a DDL statement in the
    /// redo.
    pub tables: Vec<TableName>,
    /// Below this SCN, the LogMiner query also selects changes to dropped objects. Such rows have
    /// no table name, but may belong to a captured table.
    pub unnamed_until: Scn,
    /// Users whose changes and transactions are left out.
    pub excluded_users: Vec<String>,
}

/// A transaction that is open now (`GV$TRANSACTION`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The transaction's key.
    pub key: TransactionKey,
    /// The SCN at which the transaction began (`START_SCN`).
    pub start: Scn,
}

/// A database object that redo rows may refer to: a table, a partition, or the top index of an
/// index-organized table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableObject {
    /// The object's container and number.
    pub id: ObjectId,
    /// The table that its rows belong to.
    pub table: TableName,
}

/// A database session that provides all queries the engine needs.
///
/// Every call may fail with a [`SessionError`], whose class determines how it is handled.
pub trait Session: Send {
    /// Returns the database's identity, role and settings.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn database(&mut self) -> Result<Database, SessionError>;

    /// Returns `V$DATABASE.CURRENT_SCN`. On a standby, this is the applied SCN.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn current_scn(&mut self) -> Result<Scn, SessionError>;

    /// Lists all redo threads.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn threads(&mut self) -> Result<Vec<ThreadState>, SessionError>;

    /// Lists all archive destinations.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn archive_destinations(&mut self) -> Result<Vec<ArchiveDestination>, SessionError>;

    /// Lists the current incarnation's logs that overlap a range, in no particular order. A log may
    /// appear in several copies.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn logs(&mut self, query: &LogQuery) -> Result<Vec<RedoLog>, SessionError>;

    /// Starts LogMiner, replacing the range of any earlier start.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn start_mining(&mut self, start: &MiningStart) -> Result<(), SessionError>;

    /// Passes each matching row of the started range to `take`, in LogMiner's order, which is redo
    /// order within each thread. Stops early when `take` breaks.
    ///
    /// # Errors
    /// Fails if the database call fails. The rows passed so far must then be discarded.
    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError>;

    /// Ends LogMiner, whether or not it was started.
    fn end_mining(&mut self);

    /// Lists the currently open transactions.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, SessionError>;

    /// Returns true if a client's session still exists (`GV$SESSION` by number and serial).
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn is_alive(&mut self, session: &ClientSession) -> Result<bool, SessionError>;

    /// Lists all objects of user tables, by container.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn table_objects(&mut self) -> Result<Vec<TableObject>, SessionError>;

    /// Lists the objects whose data object number differs from their object number, each with its
    /// data object number. ROWIDs begin with that number, which TRUNCATE and MOVE change.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn data_objects(&mut self) -> Result<Vec<(ObjectId, u64)>, SessionError> {
        Ok(Vec::new())
    }

    /// Returns a table's current layout, or `None` if the table does not exist.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn layout(&mut self, table: &TableName) -> Result<Option<TableLayout>, SessionError>;

    /// Returns the way in which a table's columns are stored now, if the session can tell.
    fn storage(&mut self, _table: &TableName) -> Result<Option<TableStorage>, SessionError> {
        Ok(None)
    }

    /// Returns the columns of a table that have a default now. Returns `None` if the table does not
    /// exist, or if the session cannot tell.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn column_defaults(
        &mut self,
        _table: &TableName,
    ) -> Result<Option<ColumnDefaults>, SessionError> {
        Ok(None)
    }

    /// Returns the tables that have an enabled foreign key to a table.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn child_tables(&mut self, _table: &TableName) -> Result<Vec<TableName>, SessionError> {
        Ok(Vec::new())
    }

    /// Returns the names of a table's virtual columns, which no layout has.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn virtual_columns(&mut self, _table: &TableName) -> Result<Vec<String>, SessionError> {
        Ok(Vec::new())
    }

    /// Returns the names of a table's invisible columns.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn invisible_columns(&mut self, _table: &TableName) -> Result<Vec<String>, SessionError> {
        Ok(Vec::new())
    }

    /// Returns the SCN at a time given in microseconds since 1970 (`TIMESTAMP_TO_SCN`). Returns
    /// `None` if the database no longer maps that time (ORA-08180), which happens after several
    /// days.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn scn_at(&mut self, time_us: i64) -> Result<Option<Scn>, SessionError>;

    /// Passes a table's rows as of an SCN to `take`. Stops early when `take` breaks.
    ///
    /// # Errors
    /// Fails if the database call fails. The rows passed so far must then be discarded.
    fn table_rows(
        &mut self,
        _read: &TableRead<'_>,
        _take: &mut dyn FnMut(TableRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        Err(SessionError::new(ErrorClass::Unfit, "this session cannot read tables"))
    }

    /// Closes the connections that a snapshot used. The next read of a table opens them again.
    fn end_snapshot(&mut self) {}

    /// Returns a warning for each database setting under which changes of the captured `tables` can
    /// be lost, such as missing FORCE LOGGING.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn hazards(
        &mut self,
        _tables: &std::collections::BTreeSet<TableName>,
    ) -> Result<Vec<highwater_connector::Finding>, SessionError> {
        Ok(Vec::new())
    }

    /// Runs a user's statement in the first captured PDB and commits. The session cannot mine
    /// afterwards.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn execute(&mut self, _sql: &str) -> Result<(), SessionError> {
        Err(SessionError::new(ErrorClass::Unfit, "this session cannot run statements"))
    }

    /// Builds a dictionary into the redo (`DBMS_LOGMNR_D.BUILD`).
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn build_dictionary(&mut self) -> Result<(), SessionError> {
        Err(SessionError::new(ErrorClass::Unfit, "this session cannot build dictionaries"))
    }

    /// Returns the offset of the database's clock from UTC in seconds, positive if it is ahead.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn utc_offset_s(&mut self) -> Result<i64, SessionError> {
        Ok(0)
    }

    /// Closes and reopens all connections.
    ///
    /// # Errors
    /// Fails if the database call fails.
    fn reconnect(&mut self) -> Result<(), SessionError>;
}

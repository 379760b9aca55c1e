//! Optional behaviours of real Oracle databases. Each can be enabled individually.

use std::collections::BTreeSet;

/// A behaviour of Oracle or LogMiner that an engine must handle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Quirk {
    /// A change gets its SCN when it is made, but waits in its transaction's private strand until
    /// the commit, a full strand or a log switch. It then reaches the log after rows with higher
    /// SCNs. Without this quirk, every change is written immediately.
    LateStrands,
    /// `RS_ID` is all zeros on ROLLBACK rows, as seen on hosted machines, and occasionally on START
    /// rows.
    ZeroAddress,
    /// `RS_ID` is all zeros on some COMMIT rows, each of which then has a unique SCN. This is an
    /// assumption, and has never been reported.
    ZeroCommitAddress,
    /// Rows written by a rollback have `XIDSQN` 4294967295. For a rollback to a savepoint, this
    /// happens only while the log is online, and a ROLLBACK row without an address follows although
    /// the transaction continues. The archived log has the full XID and no such row.
    PartialXid,
    /// Adds a table whose statements exceed 4000 characters. They continue in further rows with the
    /// same address (`CSF`).
    SplitStatements,
    /// One statement deletes several rows, and all rows of it have the same `RS_ID` and `SSN`, as array
    /// deletes have in real redo.
    ArrayDeletes,
    /// Undo is local to each pluggable database, so the same XID can be open in two at once. Forces
    /// at least two pluggable databases.
    SamePdbXids,
    /// START rows have an all-zero XID, in addition to the real START row or instead of it.
    ZeroXid,
    /// A client dies in mid-transaction. Its changes are undone and it disappears from
    /// `GV$TRANSACTION` and `GV$SESSION`, but no redo records this.
    Orphans,
    /// A transaction gets the XID of one that has ended, as after a wrap of the sequence.
    ReusedXid,
    /// Some transactions have no START row, so the redo lacks their user and session.
    MissingStart,
    /// Redo is missing (operation 34). An engine must stop.
    MissingScn,
    /// A table with a type that LogMiner does not know: all its rows are UNSUPPORTED.
    Unsupported,
    /// Adds a table with LOBs. A statement yields a row with a placeholder ROWID, PL/SQL blocks
    /// that write, trim or erase, and an UPDATE with the real ROWID, in the patterns seen on 23ai.
    /// An undo row reverts one statement's change of one row.
    LobPieces,
    /// Adds an index-organised table, whose `DATA_OBJ#` is that of its top index. Its rows have no
    /// physical ROWID. The model assumes that their `ROW_ID` is eighteen letters A, and that the
    /// undo of an insert identifies the row by its columns.
    IndexOrganised,
    /// Adds a partitioned table, whose `DATA_OBJ#` is the partition's. Partitions are added, split
    /// and merged, which assigns new numbers, and are dropped and truncated. With the online
    /// dictionary, rows of a removed partition have no name. Dictionaries are built into the redo.
    Partitions,
    /// Tables are created, dropped and truncated, columns are added and dropped. With the online
    /// dictionary, rows from before a change of columns come with `COL n` names, raw values and STATUS
    /// 2, and rows of a dropped table without a name. Dictionaries are built into the redo.
    Ddl,
    /// A pluggable database is closed for a while. LogMiner then fails with ORA-16331, even if that
    /// database is not captured.
    ClosedPdb,
    /// The database is opened once with RESETLOGS, which starts a new incarnation with new
    /// sequences. Sessions get ORA-03113 until they reconnect. An engine must stop.
    NewIncarnation,
    /// One read in four times out (ORA-01013) after some rows.
    TimedOut,
    /// Logs are switched during one read in three, sometimes until the online log being read is
    /// overwritten (ORA-00310).
    LogSwitchInRead,
    /// After a log switch, the new log is written but is not listed for a while.
    LaggingLog,
    /// A statement on large objects that does not end with an UPDATE ends with an INTERNAL row, which has the
    /// ROWID (Debezium dbz#1735, dbz#1960).
    StatementEnds,
    /// Inserts name the hidden column `ORA_ARCHIVE_STATE` (Debezium dbz#1676).
    HiddenColumns,
    /// An insert is followed by an UPDATE row without `SQL_REDO`, which Debezium skips. Placing it in the
    /// insert's redo record is an assumption.
    EmptyUpdates,
    /// An insert is followed by a change of a temporary table, with a comment as its `SQL_REDO` (Debezium
    /// DBZ-9199).
    TemporaryTables,
    /// Keys are written without quotes, as in Debezium's `LogMinerDmlParserTest`.
    BareNumbers,
}

impl Quirk {
    /// Every quirk.
    pub const ALL: &[Self] = &[
        Self::LateStrands,
        Self::ZeroAddress,
        Self::ZeroCommitAddress,
        Self::PartialXid,
        Self::SplitStatements,
        Self::ArrayDeletes,
        Self::SamePdbXids,
        Self::ZeroXid,
        Self::Orphans,
        Self::ReusedXid,
        Self::MissingStart,
        Self::MissingScn,
        Self::Unsupported,
        Self::LobPieces,
        Self::IndexOrganised,
        Self::Partitions,
        Self::Ddl,
        Self::ClosedPdb,
        Self::NewIncarnation,
        Self::TimedOut,
        Self::LogSwitchInRead,
        Self::LaggingLog,
        Self::StatementEnds,
        Self::HiddenColumns,
        Self::EmptyUpdates,
        Self::TemporaryTables,
        Self::BareNumbers,
    ];

    /// Returns the quirk with this variant name, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|quirk| format!("{quirk:?}").eq_ignore_ascii_case(name))
    }
}

/// The set of enabled quirks.
pub type Quirks = BTreeSet<Quirk>;

//! The engine's errors and their stable codes.

use std::fmt;

use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::{ConnectorError, ErrorKind, advice, by_itself};
use thiserror::Error;

/// Code of the record that reports changes skipped when an operator moved the offset forward.
pub(crate) const OFFSET_SKIPPED: &str = "OFFSET_SKIPPED";

/// Code that replaces CDC-5001 after RESETLOGS, for a source that has a recovery policy.
pub(crate) const RESETLOGS: &str = "ORACLE_RESETLOGS";

/// Code that replaces CDC-5001 for a database with another DBID, for a source that has a recovery policy.
pub(crate) const OTHER_DATABASE: &str = "ORACLE_OTHER_DATABASE";

/// A stable error code. Each identifies one condition and has a page in the reference.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Code {
    /// CDC-1001: the database is unreachable or returned an unclassified error.
    TransientDatabase,
    /// CDC-1002: reading one range of redo failed too many times in a row.
    MiningStepRetry,
    /// CDC-2001: the available logs of a redo thread do not cover the range to be mined.
    LogGap,
    /// CDC-2002: a log that is needed was deleted or cannot be read.
    LogPurged,
    /// CDC-3001: a row cannot be decoded.
    Decode,
    /// CDC-3002: redo, a spill file or an offset is damaged.
    Corruption,
    /// CDC-3003: a large object exceeds its size limit.
    LobTooLarge,
    /// CDC-4001: open transactions exceed their disk limit.
    BufferExhausted,
    /// CDC-4002: the transaction journal is damaged.
    JournalCorruption,
    /// CDC-4003: mining a single redo log repeatedly exceeded the query timeout.
    MiningStalled,
    /// CDC-4004: a transaction is open for longer than allowed.
    TransactionTooOld,
    /// CDC-5001: the offset belongs to another database, or the database's configuration does not
    /// allow capture.
    Topology,
    /// CDC-5002: a privilege is missing.
    Privilege,
    /// CDC-6001: a table was altered after some of its redo was written, and no available data
    /// dictionary can decode that redo.
    DictionaryUnavailable,
    /// CDC-6002: an unrecognized DDL on a captured table. The code is reserved; no DDL text stops a
    /// task.
    UnsupportedDdl,
    /// CDC-6003: a stored table definition differs from the data dictionary.
    SchemaMismatch,
    /// CDC-6004: two different names map to the same output name, such as a topic.
    NameCollision,
    /// CDC-7001: a transaction that the connector had discarded as orphaned or too old has
    /// committed.
    OrphanReleaseViolation,
    /// CDC-7002: a buffered transaction is orphaned, because its database session no longer exists.
    OrphanTransaction,
    /// CDC-7003: an undelivered commit lies before the point at which reading resumed in its redo
    /// thread.
    CommitBelowFloor,
    /// CDC-8001: the undo that a snapshot needs has expired.
    SnapshotTooOld,
}

impl Code {
    /// Returns the code as it appears in messages and documentation.
    pub const fn text(self) -> &'static str {
        match self {
            Self::TransientDatabase => "CDC-1001",
            Self::MiningStepRetry => "CDC-1002",
            Self::LogGap => "CDC-2001",
            Self::LogPurged => "CDC-2002",
            Self::Decode => "CDC-3001",
            Self::Corruption => "CDC-3002",
            Self::LobTooLarge => "CDC-3003",
            Self::BufferExhausted => "CDC-4001",
            Self::JournalCorruption => "CDC-4002",
            Self::MiningStalled => "CDC-4003",
            Self::TransactionTooOld => "CDC-4004",
            Self::Topology => "CDC-5001",
            Self::Privilege => "CDC-5002",
            Self::DictionaryUnavailable => "CDC-6001",
            Self::UnsupportedDdl => "CDC-6002",
            Self::SchemaMismatch => "CDC-6003",
            Self::NameCollision => "CDC-6004",
            Self::OrphanReleaseViolation => "CDC-7001",
            Self::OrphanTransaction => "CDC-7002",
            Self::CommitBelowFloor => "CDC-7003",
            Self::SnapshotTooOld => "CDC-8001",
        }
    }

    /// Returns the error's category, which tells the operator where to act.
    pub const fn kind(self) -> ErrorKind {
        match self {
            Self::TransientDatabase
            | Self::MiningStepRetry
            | Self::MiningStalled
            | Self::BufferExhausted
            | Self::TransactionTooOld
            | Self::OrphanTransaction
            | Self::Privilege
            | Self::SnapshotTooOld => ErrorKind::Source,
            Self::LogGap
            | Self::LogPurged
            | Self::Topology
            | Self::OrphanReleaseViolation
            | Self::CommitBelowFloor => ErrorKind::Position,
            Self::Decode
            | Self::Corruption
            | Self::LobTooLarge
            | Self::JournalCorruption
            | Self::DictionaryUnavailable
            | Self::UnsupportedDdl
            | Self::SchemaMismatch
            | Self::NameCollision => ErrorKind::Data,
        }
    }

    /// Returns true if the task retries automatically.
    pub const fn is_retried(self) -> bool {
        matches!(self, Self::TransientDatabase | Self::MiningStepRetry)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// An error of the engine. It never quotes the values of a row.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{code}: {what}. Do: {remedy}.")]
pub struct OracleError {
    /// The stable error code.
    pub code: Code,
    /// Description of the failure, with the affected object and relevant numbers.
    pub what: String,
    /// The action that resolves the failure.
    pub remedy: Advice,
}

impl OracleError {
    /// Creates an error from its code, description and remedy.
    pub fn new(code: Code, what: impl Into<String>, remedy: impl Into<Advice>) -> Self {
        Self { code, what: what.into(), remedy: remedy.into() }
    }
}

impl OracleError {
    /// Creates a retryable error for a failure inside this process.
    pub(crate) fn again(what: impl Into<String>) -> Self {
        Self::new(Code::TransientDatabase, what, by_itself())
    }
}

impl From<OracleError> for ConnectorError {
    fn from(OracleError { code, what, remedy }: OracleError) -> Self {
        if code.is_retried() {
            return Self { remedy, ..Self::again(code.text(), code.kind(), what) };
        }
        Self::stop(code.text(), code.kind(), what, remedy)
    }
}

/// Returns the remedy text that tells the operator to discard the stored position.
pub(crate) fn start_over() -> Advice {
    advice!(
        "start over, with a new snapshot if cdc.snapshot.mode takes one, {DISCARDS}: {}",
        Action::DeleteOffsets.while_stopped()
    )
}

/// The key that decides what happens to a table whose redo cannot be decoded.
pub(crate) const TABLE_CHANGES: &str = "cdc.table.change.handling.mode";

/// Returns the remedy for rows that cannot be decoded. It skips no other table's redo.
pub(crate) fn reread_remedy() -> Advice {
    advice!(
        "restore the archived logs since a dictionary build (DBMS_LOGMNR_D), if there was one. With \
         per-table topics, list the table in cdc.tables.exclude until mining has passed the DDL. On a \
         trail, replace the table's undecodable changes with a snapshot of that table, {DISCARDS}: {}",
        reread_action()
    )
}

/// Returns the command after which a connector reads a table again instead of stopping.
pub(crate) fn reread_action() -> Advice {
    Advice::from(highwater_connector::remedy::Action::set(TABLE_CHANGES, "snapshot"))
}

//! Redo records, before they are rendered as LogMiner rows.

use std::sync::Arc;

use highwater_oracle::{ClientSession, Operation, Scn, TransactionKey, Verb};

use crate::logminer::lob::LobRow;
use crate::logminer::render::NO_ROW;
use crate::storage::table::Layout;
use crate::storage::value::{Row, Value};

/// The transaction, user and session that all rows of a transaction report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Actor {
    pub(crate) key: TransactionKey,
    pub(crate) user: Option<String>,
    pub(crate) session: ClientSession,
    pub(crate) pdb: Option<String>,
}

/// A change of one row by one statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RowChange {
    /// Index of the table.
    pub(crate) table: usize,
    pub(crate) layout: Arc<Layout>,
    pub(crate) object: u64,
    pub(crate) row_id: Arc<str>,
    pub(crate) verb: Verb,
    pub(crate) before: Option<Row>,
    pub(crate) after: Option<Row>,
    /// Indexes of the columns that an update assigns.
    pub(crate) set: Vec<usize>,
    /// Indexes of the LOB columns whose new value is in the redo.
    pub(crate) told_lobs: Vec<usize>,
    /// Indexes of the changed LOB columns whose new value is not in the redo.
    pub(crate) lost_lobs: Vec<usize>,
    /// Whether the change undoes an earlier change of its transaction.
    pub(crate) is_undo: bool,
}

impl RowChange {
    /// Returns a copy with the placeholder ROWID.
    pub(crate) fn without_row_id(&self) -> Self {
        Self { row_id: NO_ROW.into(), ..self.clone() }
    }

    /// Returns the change that undoes this one.
    pub(crate) fn undone(&self) -> Self {
        Self {
            verb: self.verb.inverse(),
            before: self.after.clone(),
            after: self.before.clone(),
            is_undo: true,
            ..self.clone()
        }
    }
}

/// A row of a table that is reported as given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Verbatim {
    pub(crate) table: usize,
    pub(crate) layout: Arc<Layout>,
    pub(crate) object: u64,
    pub(crate) row_id: Arc<str>,
    pub(crate) operation: Operation,
    pub(crate) sql: Option<String>,
    pub(crate) is_undo: bool,
}

/// A statement that changes a definition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DdlText {
    pub(crate) owner: Option<String>,
    pub(crate) table: Option<String>,
    pub(crate) object: u64,
    pub(crate) version: u64,
    pub(crate) sql: String,
}

/// The content of one row of a redo record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    Start,
    Commit,
    Rollback,
    /// A ROLLBACK row that ends only a rollback to a savepoint. It is visible only while the log is
    /// online.
    SavepointEnd,
    MissingScn,
    Ddl(Arc<DdlText>),
    Row(Arc<RowChange>),
    Lob(Arc<LobRow>),
    Verbatim(Arc<Verbatim>),
}

impl Content {
    /// Returns the approximate size in the log, in bytes.
    fn bytes(&self) -> u64 {
        let image =
            |row: &Option<Row>| row.iter().flat_map(|row| row.iter()).map(length).sum::<u64>();
        match self {
            Self::Row(change) => 80 + image(&change.before) + image(&change.after),
            Self::Lob(lob) => lob.bytes(),
            Self::Verbatim(row) => 80 + row.sql.as_ref().map_or(0, String::len) as u64,
            Self::SavepointEnd => 0,
            Self::Ddl(ddl) => 200 + ddl.sql.len() as u64,
            Self::Start | Self::Commit | Self::Rollback | Self::MissingScn => 60,
        }
    }
}

fn length(value: &Value) -> u64 {
    value.as_ref().map_or(1, |text| text.len() as u64)
}

/// The form in which LogMiner reports a record's XID.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum XidForm {
    #[default]
    Whole,
    /// All zeros.
    Zero,
    /// With an unknown sequence number.
    Partial,
    /// With an unknown sequence number, but only while the log is online.
    PartialOnline,
}

/// The form in which LogMiner reports the XID and address of a record's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Form {
    pub(crate) xid: XidForm,
    /// Whether `RS_ID` is all zeros.
    pub(crate) hides_address: bool,
    /// Whether all rows have the `SSN` 0.
    pub(crate) shares_ssn: bool,
}

/// A redo record: the changes that one call made at one SCN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    pub(crate) scn: Scn,
    pub(crate) time_us: i64,
    pub(crate) actor: Arc<Actor>,
    /// The rows, in the order of their `SSN`.
    pub(crate) rows: Vec<Content>,
    pub(crate) form: Form,
}

impl Record {
    /// Returns the approximate size in the log, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.rows.iter().map(Content::bytes).sum()
    }
}

//! The sink's error type and codes, and the errors that several parts share.

use std::fmt;
use std::ops::{Deref, DerefMut};

use highwater_cdc::apply::PositionLost;
use highwater_connector::remedy::{Advice, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_sink_task::ErrorCodes;

/// The sink's stable error codes. `highwater explain CODE` describes each one.
#[expect(missing_docs, reason = "each code has a page in the manual")]
pub mod code {
    pub(crate) const CONNECTION: &str = "SQL_SINK_CONNECTION";
    pub(crate) const INTERRUPTED: &str = "SQL_SINK_INTERRUPTED";
    pub(crate) const FENCED: &str = "SQL_SINK_FENCED";
    pub const LOGIN: &str = "SQL_SINK_LOGIN_REFUSED";
    pub const TABLE: &str = "SQL_SINK_TABLE";
    pub(crate) const RECORD: &str = "SQL_SINK_RECORD";
    pub(super) const POSITION_LOST: &str = "SQL_SINK_POSITION_LOST";
}

pub(crate) type Result<T, E = SinkError> = std::result::Result<T, E>;

/// The reason for an error, where the sink acts on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    /// A unique index or an exclusion constraint was violated.
    Unique,
    /// A MySQL upsert would have overwritten a row with another key. The index is not known.
    OtherRow,
    ForeignKey,
    /// A foreign key's `RESTRICT` action failed.
    Restrict,
    NotNull,
    /// A check constraint was violated, or no partition takes the row.
    Check,
    /// The sink found that a column cannot store a value exactly.
    Unfit {
        column: String,
    },
    /// A value needs the wider type that is postponed for its column.
    PostponedType {
        column: String,
    },
    /// An object, such as a primary key or a partition, already exists.
    DuplicateObject,
    WrongObjectType,
    /// Another object, such as a view, may depend on the altered column.
    DependentObjects,
    /// The target has rejected a step of a schema change, or has a column that prevents it.
    SchemaChange,
    /// A statement has waited too long for another session's lock.
    LockTimeout,
    /// The changes must be written in smaller groups.
    MustSplit,
    /// The PostgreSQL user lacks a privilege.
    Denied,
    /// MySQL cannot parse the statement.
    Syntax,
    /// A MySQL table does not exist.
    MissingTable,
    Other,
}

/// An error with the data for the sink's decisions. It dereferences to the operator's report, whose
/// sentences no decision may read.
#[derive(Clone, Debug)]
pub(crate) struct SinkError {
    report: Box<ConnectorError>,
    pub(crate) cause: Cause,
    /// The target's own words, which can name a constraint or a column, and can quote values. Empty
    /// for other errors.
    pub(crate) server_message: String,
    /// The name of the violated index or constraint, if the target reports it.
    pub(crate) constraint: Option<String>,
}

impl SinkError {
    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    pub(crate) fn with_server_message(self, server_message: String) -> Self {
        Self { server_message, ..self }
    }

    pub(crate) fn with_constraint(self, name: Option<&str>) -> Self {
        Self { constraint: name.map(str::to_owned), ..self }
    }

    pub(crate) fn with_remedy(mut self, remedy: impl Into<Advice>) -> Self {
        self.remedy = remedy.into();
        self
    }
}

impl From<ConnectorError> for SinkError {
    fn from(report: ConnectorError) -> Self {
        Self {
            report: Box::new(report),
            cause: Cause::Other,
            server_message: String::new(),
            constraint: None,
        }
    }
}

impl From<SinkError> for ConnectorError {
    fn from(error: SinkError) -> Self {
        *error.report
    }
}

impl Deref for SinkError {
    type Target = ConnectorError;

    fn deref(&self) -> &ConnectorError {
        &self.report
    }
}

impl DerefMut for SinkError {
    fn deref_mut(&mut self) -> &mut ConnectorError {
        &mut self.report
    }
}

impl fmt::Display for SinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.report.fmt(f)
    }
}

const KEPT: &str = "all records in the log, and the target's rows with their checkpoint";

pub(crate) const ERRORS: ErrorCodes = ErrorCodes::new(code::INTERRUPTED, code::POSITION_LOST, KEPT);

pub(crate) fn stop(
    code: &'static str,
    what: impl Into<String>,
    remedy: impl Into<Advice>,
) -> SinkError {
    ConnectorError::stop(code, ErrorKind::Sink, what, remedy).keeping(KEPT).into()
}

pub(crate) fn retry(code: &'static str, what: impl Into<String>) -> SinkError {
    ConnectorError::again(code, ErrorKind::Sink, what).keeping(KEPT).into()
}

/// Returns the error for a record that cannot be read or written. `errors.tolerance` applies to it.
pub(crate) fn bad_record(what: impl Into<String>) -> SinkError {
    let remedy = advice!("fix the target table, then run {RESTART}");
    ConnectorError::stop(code::RECORD, ErrorKind::Data, what, remedy).keeping(KEPT).into()
}

/// Returns the error for a record that the sink cannot decode with the configured converters,
/// transforms and primary key settings.
pub(crate) fn unreadable(what: impl Into<String>) -> SinkError {
    let remedy = "correct the connector's converters, transforms and primary.key settings";
    bad_record(what).with_remedy(remedy.to_owned())
}

/// Returns the error for a position that is no longer in the topic's log, as when retention has
/// deleted records that were not yet applied.
pub(crate) fn position_lost(lost: PositionLost) -> SinkError {
    ERRORS.position_lost(lost).into()
}

//! Errors that stop a task, either temporarily or until an operator intervenes.

use highwater_connector::remedy::{Advice, RESTART_CONNECTOR};
use highwater_connector::{ConnectorError, ErrorKind, Problem, Retry, advice};

use crate::answer::Refusal;
use crate::clock::Second;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{} {}", .0.key, .0.message)]
    Configuration(Problem),
    #[error("no usable response was received: {0}")]
    Unavailable(String),
    #[error("the instance rejected the login: {0}")]
    Login(Refusal),
    #[error("the instance rejected the request: {0}")]
    Refused(Refusal),
    #[error("the instance did not apply the query correctly: {0}")]
    QueryIgnored(String),
    #[error("the instance interprets times in queries as UTC{:+}, so rows would be missed", f64::from(*.minutes) / 60.0)]
    TimeZone { minutes: i32 },
    #[error(
        "column {0} is missing from a row: the column is hidden by an access rule or does not exist"
    )]
    ColumnHidden(String),
    #[error("a row cannot be delivered: {0}")]
    BadRow(String),
    #[error(
        "{count} rows with timestamp {second} cannot be distinguished by their IDs and do not fit in one page"
    )]
    Unprovable { second: Second, count: usize },
    #[error("the stored offset cannot be used: {0}")]
    Offset(String),
    #[error("the position {position} is ahead of the instance's current time, {now}")]
    ClockBehind { position: Second, now: Second },
    #[error("row {id} does not match its schema: {why}")]
    Schema { id: String, why: String },
    #[error("cannot read the columns of {table} from the dictionary: {why}")]
    Dictionary { table: String, why: String },
    #[error(
        "the new row {id} does not have the {column} value that was sent, so a retry would create a duplicate"
    )]
    IdentityIgnored { id: String, column: String },
    #[error("{0}")]
    Rejected(String),
    #[error("the outcome of a create request is unknown: {0}")]
    Ambiguous(String),
    #[error("cannot read deletes from sys_audit_delete: {0}")]
    Deletes(Box<Error>),
    #[error("a part of the task panicked")]
    Panicked,
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self::Configuration(problem)
    }
}

impl Error {
    /// Returns the error's code and kind. The kind is `None` for errors that ServiceNow caused; the
    /// caller then reports a source error or a sink error.
    fn code(&self) -> (&'static str, Option<ErrorKind>) {
        use ErrorKind::{Configuration, Data, Position};
        match self {
            Self::Configuration(_) => ("CONFIG_INVALID", Some(Configuration)),
            Self::Unavailable(_) => ("SNOW_UNAVAILABLE", None),
            Self::Login(_) => ("SNOW_LOGIN_REFUSED", None),
            Self::Refused(_) => ("SNOW_REFUSED", None),
            Self::QueryIgnored(_) => ("SNOW_QUERY_IGNORED", None),
            Self::TimeZone { .. } => ("SNOW_TIME_ZONE", None),
            Self::ColumnHidden(_) => ("SNOW_COLUMN_HIDDEN", None),
            Self::BadRow(_) => ("SNOW_BAD_ROW", Some(Data)),
            Self::Unprovable { .. } => ("SNOW_WINDOW_UNPROVABLE", Some(Data)),
            Self::Offset(_) => ("SNOW_OFFSET_INVALID", Some(Position)),
            Self::ClockBehind { .. } => ("SNOW_CLOCK_BEHIND", Some(Position)),
            Self::Schema { .. } => ("SNOW_SCHEMA_MISMATCH", Some(Data)),
            Self::Dictionary { .. } => ("SNOW_DICTIONARY_UNREADABLE", None),
            Self::IdentityIgnored { .. } => ("SNOW_IDENTITY_IGNORED", None),
            Self::Rejected(_) => ("SNOW_RECORD_REJECTED", Some(Data)),
            Self::Ambiguous(_) => ("SNOW_CREATE_AMBIGUOUS", None),
            Self::Deletes(cause) => cause.code(),
            Self::Panicked => ("TASK_PANICKED", None),
        }
    }

    fn remedy(&self) -> Advice {
        let remedy = match self {
            Self::Configuration(_) => "correct the configuration",
            Self::Unavailable(_) => return highwater_connector::by_itself(),
            Self::Login(_) => {
                "correct snow.auth.* or snow.oauth.*, or unlock the user; if the password is right, grant the \
                 user the role snc_basic_auth_api_access, or mark it as web service access only"
            }
            Self::Refused(Refusal { status: 403, .. }) => {
                "grant the user a role with access to the table, and query_range and query_match on sys_id, \
                 the timestamp and each field in a query"
            }
            Self::Refused(Refusal { status: 414, .. }) => {
                "shorten the query or the list of fields, because a URL may have about 8,192 bytes"
            }
            Self::Refused(_) => {
                "check the table name, and grant the user a role with access to the table"
            }
            Self::QueryIgnored(_) => {
                "correct the column name, or grant the user read and query_range access to the column"
            }
            Self::TimeZone { .. } => "set the time zone of the connector's user to UTC",
            Self::ColumnHidden(_) => {
                "grant the user read access to the column, or remove the column from the table's configuration"
            }
            Self::BadRow(_) => {
                "fix the row or the setting, or set snow.source.bad.row.behavior=skip"
            }
            Self::Unprovable { .. } => {
                "set sys.id.field to a column that fewer rows share, or narrow the query"
            }
            Self::Offset(_) => {
                "correct the offset with highwater offsets set; or read all tables again"
            }
            Self::ClockBehind { .. } => {
                "move the position to before the time that the clock was set back to; for one day ago"
            }
            Self::Schema { .. } => {
                "change snow.source.typed.fields or snow.source.schema.evolution"
            }
            Self::Dictionary { .. } => {
                "check the table name and grant the user read access to sys_db_object and sys_dictionary, or \
                 set snow.sink.unknown.field.behavior=passthrough"
            }
            Self::IdentityIgnored { .. } => {
                "allow the user to write the full column value, or use another way to identify created rows; \
                 this record counts as written"
            }
            Self::Rejected(_) => {
                return advice!(
                    "fix the cause and {RESTART_CONNECTOR}, or set behavior.on.api.errors=log and \
                     reporter.error.topic"
                );
            }
            Self::Ambiguous(_) => {
                return advice!(
                    "check whether the row exists. If it does not, {RESTART_CONNECTOR}, which sends the \
                     record again"
                );
            }
            Self::Deletes(cause) => return cause.remedy(),
            Self::Panicked => "report this as a bug",
        };
        remedy.into()
    }

    /// Converts the error into a `ConnectorError`. `side` tells whether a source or a sink failed,
    /// and `subject` names the affected table or record.
    pub(crate) fn about(&self, side: ErrorKind, subject: &str) -> ConnectorError {
        let (code, kind) = self.code();
        let what = format!("{subject}: {self}");
        let mut error = ConnectorError::stop(code, kind.unwrap_or(side), what, self.remedy());
        if matches!(self, Self::Unavailable(_)) {
            error.retry = Retry::Backoff;
        }
        match side {
            ErrorKind::Sink => {
                error.keeping("the stored offsets; unwritten records are delivered again")
            }
            _ => error,
        }
    }
}

/// Converts a configuration problem into a connector error.
pub(crate) fn invalid(problem: Problem) -> ConnectorError {
    Error::from(problem).about(ErrorKind::Configuration, "configuration")
}

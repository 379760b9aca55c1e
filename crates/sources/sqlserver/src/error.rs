//! The error codes of this connector, and the errors that several parts share.

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, ErrorKind, advice, start_over_remedy};

/// The connector's stable error codes. `highwater explain CODE` describes each one.
#[expect(missing_docs, reason = "each code has a page in the manual")]
pub mod code {
    pub const CONFIG: &str = "SQLSERVER_CONFIG";
    pub(crate) const CONNECTION: &str = "SQLSERVER_CONNECTION";
    pub const LOGIN: &str = "SQLSERVER_LOGIN";
    pub(crate) const PERMISSION: &str = "SQLSERVER_PERMISSION";
    pub(crate) const OUTDATED: &str = "SQLSERVER_OUTDATED";
    pub(crate) const CDC_DISABLED: &str = "SQLSERVER_CDC_DISABLED";
    pub(crate) const CAPTURE_STOPPED: &str = "SQLSERVER_CAPTURE_STOPPED";
    pub const CLEANED: &str = "SQLSERVER_CHANGES_CLEANED";
    pub(crate) const OTHER_DATABASE: &str = "SQLSERVER_OTHER_DATABASE";
    pub const OFFSET: &str = "SQLSERVER_OFFSET_UNREADABLE";
    pub(crate) const TABLE_CHANGED: &str = "SQLSERVER_TABLE_CHANGED";
    pub const VALUE: &str = "SQLSERVER_VALUE_UNREADABLE";
    pub(crate) const ADVICE: &str = "SQLSERVER_ADVICE";
}

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

/// Returns an error that is retried.
pub(crate) fn transient(what: impl Into<String>) -> ConnectorError {
    ConnectorError::again(code::CONNECTION, ErrorKind::Source, what)
}

/// Returns the error for a position from which the connector cannot resume.
pub(crate) fn lost_position(code: &'static str, what: String) -> ConnectorError {
    let remedy = start_over_remedy("start over with a new snapshot");
    ConnectorError::stop(code, ErrorKind::Position, what, remedy)
}

/// Returns the error for a missing prerequisite. `sql` holds the statements that fix it.
pub(crate) fn unprepared(code: &'static str, what: String, sql: Vec<String>) -> ConnectorError {
    let remedy = advice!(
        "run this as a database administrator: <sql>{}</sql>; then: {RESTART}",
        sql.join("; ")
    );
    ConnectorError::stop(code, ErrorKind::Source, what, remedy).fixed_by(sql)
}

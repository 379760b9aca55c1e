//! The sink's error codes, and the errors that several parts share.

use highwater_cdc::apply::PositionLost;
use highwater_connector::{CONNECTOR_NAME, ConnectorError, ErrorKind};
use highwater_destination::ErrorCodes;

/// The sink's stable error codes. `highwater explain CODE` describes each one.
#[expect(missing_docs, reason = "each code has a page in the manual")]
pub mod code {
    pub const CONNECTION: &str = "SQL_SINK_CONNECTION";
    pub const INTERRUPTED: &str = "SQL_SINK_INTERRUPTED";
    pub const FENCED: &str = "SQL_SINK_FENCED";
    pub const LOGIN: &str = "SQL_SINK_LOGIN_REFUSED";
    pub const TABLE: &str = "SQL_SINK_TABLE";
    pub const RECORD: &str = "SQL_SINK_RECORD";
    pub const POSITION_LOST: &str = "SQL_SINK_POSITION_LOST";
}

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

const KEPT: &str = "all records in the log, and the target's rows with their checkpoint";

pub(crate) const ERRORS: ErrorCodes = ErrorCodes::new(code::INTERRUPTED, code::POSITION_LOST, KEPT);

pub(crate) fn stop(
    code: &'static str,
    what: impl Into<String>,
    remedy: impl Into<String>,
) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Sink, what, remedy).keeping(KEPT)
}

pub(crate) fn retry(code: &'static str, what: impl Into<String>) -> ConnectorError {
    ConnectorError::again(code, ErrorKind::Sink, what).keeping(KEPT)
}

/// Returns the `highwater connector patch` command that changes a setting, for use as an error's
/// remedy.
pub(crate) fn patch(setting: &str) -> String {
    format!("highwater connector patch {CONNECTOR_NAME} {setting}")
}

/// Returns the error for a record that cannot be read or written. `errors.tolerance` applies to it.
pub(crate) fn bad_record(what: impl Into<String>) -> ConnectorError {
    let remedy =
        format!("fix the target table, then run highwater connector restart {CONNECTOR_NAME}");
    ConnectorError { kind: ErrorKind::Data, ..stop(code::RECORD, what, remedy) }
}

/// Returns the error for a record that the sink cannot decode with the configured converters,
/// transforms and primary key settings.
pub(crate) fn unreadable(what: impl Into<String>) -> ConnectorError {
    let remedy = "correct the connector's converters, transforms and primary.key settings";
    ConnectorError { remedy: remedy.to_owned(), ..bad_record(what) }
}

/// Returns the error for a position that is no longer in the topic's log, as when retention has
/// deleted records that were not yet applied.
pub(crate) fn position_lost(lost: PositionLost) -> ConnectorError {
    ERRORS.position_lost(lost)
}

//! The error codes of this connector, and the errors that several parts share.

use highwater_cdc::source::Dialect;
use highwater_connector::remedy::{Advice, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, advice, start_over_remedy};
pub(crate) use highwater_database::mysql::connection;
use highwater_database::mysql::reader::Malformed;

use crate::name::check_condition;

/// The connector's stable error codes. `highwater explain CODE` describes each one.
#[expect(missing_docs, reason = "each code has a page in the manual")]
pub mod code {
    pub use highwater_database::mysql::code::*;

    pub const CONFIG: &str = "MYSQL_CONFIG";
    pub const SETTING: &str = "MYSQL_SERVER_SETTING";
    pub const TABLE: &str = "MYSQL_TABLE_MISSING";
    pub const CASCADE: &str = "MYSQL_CASCADE_NOT_LOGGED";
    pub const MERGE: &str = "MYSQL_MERGE_TABLE";
    pub(crate) const OFFSET: &str = "MYSQL_OFFSET_UNREADABLE";
    pub const PURGED: &str = "MYSQL_LOG_PURGED";
    pub(crate) const UNPROVEN: &str = "MYSQL_HISTORY_UNPROVEN";
    pub const RESET: &str = "MYSQL_LOG_RESET";
    pub(crate) const UNLOGGED: &str = "MYSQL_UNLOGGED_TRANSACTIONS";
    pub(crate) const RESTORED: &str = "MYSQL_DUMP_RESTORED";
    pub(crate) const DOUBT: &str = "MYSQL_HISTORY_DOUBTFUL";
    pub const STALLED: &str = "MYSQL_SOURCE_STALLED";
    pub const OTHER_SERVER: &str = "MYSQL_OTHER_SERVER";
    pub const AHEAD: &str = "MYSQL_POSITION_AHEAD";
    pub const SERVER_ID: &str = "MYSQL_SERVER_ID_CLASH";
    pub const UNREADABLE: &str = "MYSQL_LOG_UNREADABLE";
    pub const STATEMENT_LOGGED: &str = "MYSQL_STATEMENT_LOGGED";
    pub const LAYOUT: &str = "MYSQL_LAYOUT_UNKNOWN";
    pub const TABLE_CHANGED: &str = "MYSQL_TABLE_CHANGED";
    pub const XA: &str = "MYSQL_XA_UNKNOWN";
    pub const VALUE: &str = "MYSQL_VALUE_UNREADABLE";
    pub const STATE: &str = "MYSQL_TABLE_STATE_LOST";
    pub const TOO_LARGE: &str = "RECORD_TOO_LARGE";
}

/// The MySQL-specific constants that parameterize the code shared by all database connectors.
pub(crate) const DIALECT: &Dialect = &Dialect {
    config_code: code::CONFIG,
    connection_code: code::CONNECTION,
    offset_code: code::STATE,
    value_code: code::VALUE,
    check_condition,
};

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

pub(crate) fn start_over() -> Advice {
    start_over_remedy("start over with a new snapshot")
}

/// Returns the error for a part of the binary log that cannot be decoded.
pub(crate) fn unreadable(
    place: impl std::fmt::Display,
    Malformed(why): Malformed,
) -> ConnectorError {
    ConnectorError::stop(
        code::UNREADABLE,
        ErrorKind::Data,
        format!("the binary log event at {place} cannot be decoded: {why}"),
        advice!("read it again: {RESTART}; if the error remains, {}", start_over()),
    )
}

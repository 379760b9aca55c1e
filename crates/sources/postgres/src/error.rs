//! The connector's error codes, and the errors that several modules share.

use highwater_connector::remedy::{Advice, RESTART};
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, advice, start_over_remedy};
use highwater_database::postgres::LoginError;
pub(crate) use highwater_database::postgres::connection;
use highwater_database::standard_literal;

use crate::client::byte_reader::DecodeError;

/// Returns error advice that tells the operator how to start over with a new snapshot. If `slot` is
/// given, the advice says that this slot will be replaced.
pub(crate) fn begin_again(slot: Option<&str>) -> Advice {
    let slot = slot.map(|slot| format!(" that replaces slot {slot}")).unwrap_or_default();
    start_over_remedy(&format!("start over with a new snapshot{slot}"))
}

/// Returns the SQL statement that drops a slot.
pub(crate) fn drop_statement(slot: &str) -> String {
    format!("SELECT pg_drop_replication_slot({})", standard_literal(slot))
}

/// Returns the error for a key column that a rule excludes or masks.
pub(crate) fn hidden_key(table: &impl std::fmt::Display, column: &str) -> ConnectorError {
    ConnectorError::stop(
        code::CONFIG,
        ErrorKind::Configuration,
        format!(
            "key column {column} of {table} is excluded or masked, but keys are written to the log"
        ),
        "remove this column from column.exclude.list and the masks, or exclude the table from capture",
    )
}

/// Stable error codes, one for each condition.
pub mod code {
    pub use highwater_database::postgres::code::*;

    /// The configuration is invalid.
    pub const CONFIG: &str = "PG_CONFIG";
    /// The server refuses the user or the password.
    pub const LOGIN: &str = "PG_LOGIN_REFUSED";
    /// The configured address belongs to a connection pooler instead of a PostgreSQL server.
    pub(super) const POOLER: &str = "PG_POOLER";
    /// The server refuses a statement.
    pub(crate) const STATEMENT: &str = "PG_STATEMENT_FAILED";
    /// The server version is not supported.
    pub const VERSION: &str = "PG_VERSION";
    /// `wal_level` is not `logical`.
    pub(crate) const WAL_LEVEL: &str = "PG_WAL_LEVEL";
    /// The server is a standby.
    pub const STANDBY: &str = "PG_STANDBY";
    /// No replication slot is free.
    pub(crate) const SLOTS_FULL: &str = "PG_SLOTS_FULL";
    /// No WAL sender is free.
    pub(crate) const SENDERS_FULL: &str = "PG_SENDERS_FULL";
    /// The user lacks a privilege.
    pub const PRIVILEGE: &str = "PG_PRIVILEGE";
    /// Row-level security may hide rows from a snapshot.
    pub const ROW_SECURITY: &str = "PG_ROW_SECURITY";
    /// Publishing a table without a usable replica identity would make the application's UPDATE and
    /// DELETE fail.
    pub const REPLICA_IDENTITY: &str = "PG_REPLICA_IDENTITY";
    /// A publication's column list makes UPDATE and DELETE fail.
    pub const COLUMN_LIST: &str = "PG_COLUMN_LIST";
    /// The publication does not publish all required operations (INSERT, UPDATE, DELETE, TRUNCATE).
    pub const PUBLISH: &str = "PG_PUBLICATION_OPERATIONS";
    /// The publication has a row filter on a captured table.
    pub const FILTER: &str = "PG_PUBLICATION_FILTER";
    /// The publication does not exist or was dropped.
    pub const PUBLICATION: &str = "PG_PUBLICATION_MISSING";
    /// A captured table was removed from the publication, at least temporarily.
    pub const PUBLICATION_CHANGED: &str = "PG_PUBLICATION_CHANGED";
    /// A request to drop a slot was rejected.
    pub const SLOT_NOT_DROPPED: &str = "PG_SLOT_NOT_DROPPED";
    /// A table in the include list does not exist.
    pub const TABLE: &str = "PG_TABLE_MISSING";
    /// The configuration captures no tables.
    pub const NO_TABLES: &str = "PG_NO_TABLES";
    /// The stored offset cannot be read.
    pub const OFFSET: &str = "PG_OFFSET_UNREADABLE";
    /// A position is stored, but the slot does not exist.
    pub const SLOT_MISSING: &str = "PG_SLOT_MISSING";
    /// The server invalidated the slot, for example by removing its WAL.
    pub const SLOT_LOST: &str = "PG_SLOT_LOST";
    /// The slot was invalidated, and nothing shows that the server was not restored.
    pub(crate) const UNPROVEN: &str = "PG_HISTORY_UNPROVEN";
    /// The slot belongs to another plugin.
    pub const SLOT_PLUGIN: &str = "PG_SLOT_PLUGIN";
    /// The slot belongs to another database.
    pub const SLOT_DATABASE: &str = "PG_SLOT_DATABASE";
    /// Another process reads the slot.
    pub const SLOT_ACTIVE: &str = "PG_SLOT_ACTIVE";
    /// A slot exists, but no offset is stored.
    pub const SLOT_FOREIGN: &str = "PG_SLOT_WITHOUT_OFFSET";
    /// The server may remove WAL that the slot needs.
    pub(crate) const SLOT_AT_RISK: &str = "PG_SLOT_AT_RISK";
    /// The slot retains a large amount of WAL.
    pub const WAL_HELD: &str = "PG_WAL_HELD";
    /// Slots may retain WAL without limit.
    pub(crate) const WAL_UNLIMITED: &str = "PG_WAL_UNLIMITED";
    /// Some tables that the configuration captures are not in the publication.
    pub(crate) const PUBLICATION_DRIFT: &str = "PG_PUBLICATION_DRIFT";
    /// Open transactions block the creation of the slot.
    pub const SLOT_WAITS: &str = "PG_SLOT_WAITS";
    /// The stored position belongs to another server.
    pub const OTHER_SERVER: &str = "PG_OTHER_SERVER";
    /// The server's timeline forked from the stored timeline before the stored position.
    pub const TIMELINE: &str = "PG_TIMELINE_FORKED";
    /// The server's WAL has other transactions than those that were delivered.
    pub(crate) const REWOUND: &str = "PG_HISTORY_REWRITTEN";
    /// Captured tables were replaced from a dump.
    pub(crate) const RESTORED: &str = "PG_DUMP_RESTORED";
    /// The server holds committed changes back.
    pub const STALLED: &str = "PG_SOURCE_STALLED";
    /// The stored position is after the end of the server's WAL.
    pub const AHEAD: &str = "PG_POSITION_AHEAD";
    /// The slot's confirmed position is after the stored offset, so the server can no longer send
    /// the changes in between.
    pub const BEHIND: &str = "PG_POSITION_BEHIND_SLOT";
    /// A partly delivered transaction was resent with different events, or not resent.
    pub(crate) const TRANSACTION: &str = "PG_TRANSACTION_CHANGED";
    /// The replication stream contains a message that this release cannot decode.
    pub const STREAM: &str = "PG_STREAM_UNREADABLE";
    /// A column value cannot be converted to JSON.
    pub const VALUE: &str = "PG_VALUE_UNREADABLE";
    /// A row exceeds the record size limit.
    pub const TOO_LARGE: &str = "PG_RECORD_TOO_LARGE";
    /// The stored offset was written by Debezium, but the configuration does not say which value
    /// formats Debezium used, such as `decimal.handling.mode`.
    pub const FORMS: &str = "PG_FORMS_UNSTATED";
    /// A key column has a type that Highwater cannot encode the way Debezium does.
    pub(crate) const KEY_FORM: &str = "PG_KEY_FORM";
    /// A table's topic name is invalid or collides with that of another table.
    pub const TOPIC_NAME: &str = "PG_TOPIC_NAME";
    /// A captured table's contents changed without INSERT, UPDATE or DELETE events, for example
    /// through `ALTER TABLE`.
    pub const TABLE_CHANGED: &str = "PG_TABLE_CHANGED";
    /// A table that the configuration captures is not published.
    pub const NOT_PUBLISHED: &str = "PG_TABLE_NOT_PUBLISHED";
    /// A table has no key that identifies its rows in every change.
    pub const KEY: &str = "PG_KEY_UNUSABLE";
    /// The topic that stores the table state is missing records that the stored offset refers to.
    pub(crate) const STATE: &str = "PG_TABLE_STATE_LOST";
    /// The server invalidates the slot after a short outage of the connector.
    pub(crate) const RETENTION_SHORT: &str = "PG_RETENTION_SHORT";
    /// A failover or standby setting puts the slot at risk.
    pub(crate) const FAILOVER: &str = "PG_FAILOVER_SETUP";
    /// A table was rewritten during its snapshot.
    pub const REWRITTEN: &str = "PG_TABLE_REWRITTEN";
}

/// Returns the error for stream contents that cannot be decoded.
///
/// See rule R5 in `internals/invariants.md`.
pub(crate) fn unreadable(what: impl Into<String>) -> ConnectorError {
    ConnectorError::stop(
        code::STREAM,
        ErrorKind::Data,
        what,
        "report this error with the PostgreSQL version; no later data was read",
    )
}

impl From<DecodeError> for ConnectorError {
    fn from(error: DecodeError) -> Self {
        unreadable(format!("a replication message cannot be decoded: {error}"))
    }
}

/// The remedy for a rejected login.
pub(crate) const LOGIN_REMEDY: &str =
    "check database.user, database.password, database.sslmode and the server's pg_hba.conf";

/// The SQLSTATE codes that affect error handling (manual, appendix A).
pub(crate) mod sqlstate {
    pub(super) const INVALID_AUTHORIZATION: &str = "28000";
    pub(super) const INVALID_PASSWORD: &str = "28P01";
    pub(super) const INVALID_CATALOG_NAME: &str = "3D000";
    pub(super) const INSUFFICIENT_PRIVILEGE: &str = "42501";
    /// A `SQL_ASCII` database contains bytes that are not valid text.
    pub(super) const CHARACTER_NOT_IN_REPERTOIRE: &str = "22021";
    /// A value has a character that the database's encoding does not map to UTF-8.
    pub(super) const UNTRANSLATABLE_CHARACTER: &str = "22P05";
    pub(super) const SYNTAX_ERROR: &str = "42601";
    pub(super) const UNKNOWN_STATEMENT: &str = "26000";
    pub(super) const DUPLICATE_STATEMENT: &str = "42P05";
    pub(crate) const INTERNAL_ERROR: &str = "XX000";
    pub(super) const TOO_MANY_CONNECTIONS: &str = "53300";
    pub(super) const OBJECT_IN_USE: &str = "55006";
    /// Reported for an invalidated slot, among other causes.
    pub(super) const NOT_IN_PREREQUISITE_STATE: &str = "55000";
    pub(crate) const UNDEFINED_OBJECT: &str = "42704";
    pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";
    pub(crate) const UNDEFINED_FILE: &str = "58P01";
    /// An operator terminated the connection, or the server is shutting down.
    pub(super) const ADMIN_SHUTDOWN: &str = "57P01";
    /// Another server process crashed, which ends all connections.
    pub(super) const CRASH_SHUTDOWN: &str = "57P02";
    /// The server is starting, recovering or shutting down, and accepts no connections.
    pub(super) const CANNOT_CONNECT_NOW: &str = "57P03";
    /// The database was dropped.
    pub(super) const DATABASE_DROPPED: &str = "57P04";

    /// Returns true if the same statement can succeed later without an operator's help.
    pub(super) fn is_transient(sqlstate: &str) -> bool {
        // Connections, transaction states, rollbacks, resources, interventions and old snapshots.
        const CLASSES: [&str; 6] = ["08", "25", "40", "53", "57", "72"];
        // Races with other sessions. Concurrent DDL also causes internal errors in catalog lookups.
        // The codes are duplicate_object, unique_violation, undefined_table and io_error.
        const CONDITIONS: [&str; 6] =
            [LOCK_NOT_AVAILABLE, "42710", "23505", "42P01", "58030", INTERNAL_ERROR];
        // A configured limit, such as `temp_file_limit`, stays until someone raises it.
        let is_limit = sqlstate == "53400";
        CONDITIONS.contains(&sqlstate)
            || !is_limit && CLASSES.iter().any(|it| sqlstate.starts_with(it))
    }
}

/// An error response from the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServerError {
    /// The operation that failed.
    pub(crate) doing: String,
    /// The error code; see [`sqlstate`].
    pub(crate) sqlstate: String,
    /// The server's message text.
    pub(crate) message: String,
}

impl ServerError {
    /// Returns true if the error indicates that a connection pooler sits between the connector and
    /// the server.
    fn indicates_pooler(&self) -> bool {
        // PgBouncer and Neon's proxy, RDS Proxy, and Supavisor.
        const MARKS: [&str; 3] = ["unsupported startup parameter", "rds proxy", "tenant or user"];
        let message = self.message.to_ascii_lowercase();
        match self.sqlstate.as_str() {
            // A pooler has opened an ordinary session instead of a replication session.
            sqlstate::SYNTAX_ERROR => self.doing == "IDENTIFY_SYSTEM",
            // A pooler has run two transactions in different sessions.
            sqlstate::UNKNOWN_STATEMENT | sqlstate::DUPLICATE_STATEMENT => true,
            _ => self.doing == "connecting" && MARKS.iter().any(|mark| message.contains(mark)),
        }
    }
}

/// Returns the error for an address that leads to a pooler, as `evidence` shows.
pub(crate) fn pooler(evidence: &str) -> ConnectorError {
    ConnectorError::stop(
        code::POOLER,
        ErrorKind::Configuration,
        format!(
            "the address leads to a connection pooler, such as PgBouncer, which cannot carry \
             replication: {evidence}"
        ),
        "connect directly to the database: put its own host and port into the URL, or into \
         database.hostname and database.port",
    )
}

impl From<ServerError> for ConnectorError {
    fn from(error: ServerError) -> Self {
        let indicates_pooler = error.indicates_pooler();
        let ServerError { doing, sqlstate, message } = error;
        let what = format!("{doing}: {message} (SQLSTATE {sqlstate})");
        let stop = |code, kind, remedy: Advice| Self::stop(code, kind, what.as_str(), remedy);
        match sqlstate.as_str() {
            _ if indicates_pooler => pooler(&what),
            sqlstate::INVALID_AUTHORIZATION | sqlstate::INVALID_PASSWORD => {
                stop(code::LOGIN, ErrorKind::Source, LOGIN_REMEDY.into())
            }
            sqlstate::INVALID_CATALOG_NAME | sqlstate::DATABASE_DROPPED => stop(
                code::CONFIG,
                ErrorKind::Configuration,
                "set database.dbname to a database that exists".into(),
            ),
            sqlstate::INSUFFICIENT_PRIVILEGE => stop(
                code::PRIVILEGE,
                ErrorKind::Source,
                advice!("grant the missing privilege to the user in database.user, then {RESTART}"),
            ),
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE | sqlstate::UNTRANSLATABLE_CHARACTER => stop(
                code::VALUE,
                ErrorKind::Data,
                advice!("fix the value in the table, then {RESTART}"),
            ),
            // All connection limits share this SQLSTATE; only the message names the setting.
            sqlstate::TOO_MANY_CONNECTIONS if message.contains("max_wal_senders") => Self::again(
                code::SENDERS_FULL,
                ErrorKind::Source,
                format!(
                    "{what}; raise max_wal_senders, or stop clients listed in pg_stat_replication"
                ),
            ),
            sqlstate::TOO_MANY_CONNECTIONS => {
                let what = format!("a connection limit is reached: {what}");
                let remedy = advice!(
                    "close unused connections (pg_stat_activity), or raise max_connections or the \
                     CONNECTION LIMIT of the role or database; {}",
                    highwater_connector::remedy::TASK_RETRIES
                );
                Self { remedy, ..Self::again(code::STATEMENT, ErrorKind::Source, what) }
            }
            sqlstate::OBJECT_IN_USE => Self::again(code::SLOT_ACTIVE, ErrorKind::Source, what),
            // This SQLSTATE has many causes; only the message identifies a slot problem.
            sqlstate::NOT_IN_PREREQUISITE_STATE if message.contains("slot") => stop(
                code::SLOT_LOST,
                ErrorKind::Position,
                advice!("{RESTART}, which reports the state of the slot"),
            ),
            sqlstate::ADMIN_SHUTDOWN | sqlstate::CRASH_SHUTDOWN | sqlstate::CANNOT_CONNECT_NOW => {
                connection(what)
            }
            other if sqlstate::is_transient(other) => {
                Self::again(code::STATEMENT, ErrorKind::Source, what)
            }
            _ => stop(
                code::STATEMENT,
                ErrorKind::Source,
                advice!("fix the error that the server reports, then {RESTART}"),
            ),
        }
    }
}

/// Converts a failed login to a `ConnectorError`.
pub(crate) fn from_login(error: LoginError) -> ConnectorError {
    match error {
        LoginError::Transport(error) => error,
        LoginError::Server(error) => from_query("connecting", &error),
    }
}

/// Replaces the advice about passwords if the server has rejected the token of an IAM login.
pub(crate) fn with_iam_remedy(
    login: &highwater_database::postgres::Login,
    error: ConnectorError,
) -> ConnectorError {
    if login.iam().is_none() || error.code != code::LOGIN || error.kind != ErrorKind::Source {
        return error;
    }
    ConnectorError { remedy: highwater_database::IAM_REMEDY.into(), ..error }
}

/// Converts a query error to a `ConnectorError`.
pub(crate) fn from_query(doing: &str, error: &tokio_postgres::Error) -> ConnectorError {
    match error.as_db_error() {
        Some(answer) => ServerError {
            doing: doing.to_owned(),
            sqlstate: answer.code().code().to_owned(),
            // Data exceptions quote the value.
            message: match answer.code().code().starts_with("22") {
                true => row_data(answer.message()),
                false => answer.message().to_owned(),
            },
        }
        .into(),
        // The client library has no kind for this error.
        None if error_chain(error).ends_with("password missing") => {
            let what = "the server requested a password, but database.password is empty";
            ConnectorError::stop(code::LOGIN, ErrorKind::Source, what, LOGIN_REMEDY)
        }
        None => connection(format!("{doing}: {}", error_chain(error))),
    }
}

/// Formats an error with its chain of causes.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        text = format!("{text}: {next}");
        cause = next.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use highwater_connector::Retry;

    use super::*;

    #[test]
    fn only_errors_that_can_clear_by_themselves_are_retried() {
        let retry = |sqlstate: &str| {
            let doing = "reading".to_owned();
            let message = String::new();
            ConnectorError::from(ServerError { doing, sqlstate: sqlstate.to_owned(), message })
                .retry
        };
        for transient in ["08006", "40001", "40P01", "53100", "53300", "55P03", "57014", "57P01"] {
            assert_eq!(retry(transient), Retry::Backoff, "{transient}");
        }
        for permanent in ["0A000", "22P05", "22012", "42501", "53400", "54000", "XX001", "P0001"] {
            assert_eq!(retry(permanent), Retry::Never, "{permanent}");
        }
    }
}

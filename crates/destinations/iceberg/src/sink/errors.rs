//! The errors of the sink task.

use highwater_cdc::apply::PositionLost;
use highwater_connector::remedy::{Action, Advice, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, advice};
use highwater_sink_task::{ErrorCodes, Rebuilds};

use crate::catalog::TableName;
use crate::error::{INVALID, REJECTED, ROLLED_BACK, UNAVAILABLE};
use crate::settings::{NAMESPACE, REPLACED_CLUSTER, SOURCE_SCHEMA, STATE_NAMESPACE, table_key};

pub(super) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

pub(super) const RECORD: &str = "ICEBERG_RECORD";
const TAKEN: &str = "ICEBERG_TABLE_TAKEN";
pub(super) const NOT_A_TRAIL: &str = "ICEBERG_NOT_A_TRAIL";
const INTERRUPTED: &str = "ICEBERG_INTERRUPTED";
const POSITION_LOST: &str = "ICEBERG_POSITION_LOST";

const KEPT: &str = "all records in the log, and each table's rows with their checkpoint";

pub(super) const ERRORS: ErrorCodes = ErrorCodes::new(INTERRUPTED, POSITION_LOST, KEPT);

pub(super) fn stop(code: &'static str, what: String, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Sink, what, remedy).keeping(KEPT)
}

/// Returns an error after which the task starts again from its checkpoint.
pub(super) fn interrupted(what: impl Into<String>) -> ConnectorError {
    ERRORS.interrupted(what)
}

/// Returns the error that discards a round with changes of a table that has stopped.
pub(super) fn round_discarded(source: &str) -> ConnectorError {
    interrupted(format!("table {source} is stopped, so the uncommitted changes are discarded"))
}

pub(super) fn position_lost(lost: PositionLost) -> ConnectorError {
    ERRORS.position_lost(lost)
}

/// Returns the error for one record, to which `errors.tolerance` applies.
pub(super) fn bad_record(what: impl Into<String>) -> ConnectorError {
    let remedy = advice!("skip such records: {}", Action::set("errors.tolerance", "all"));
    ConnectorError { kind: ErrorKind::Data, ..stop(RECORD, what.into(), remedy) }
}

/// Adds the place and the table of a bad record to its error.
pub(super) fn at_record(
    mut error: ConnectorError,
    LogRecord { offset, from, .. }: &LogRecord,
    table: Option<&str>,
) -> ConnectorError {
    let subject = table.map(|table| format!(" for table {table}")).unwrap_or_default();
    error.what = format!(
        "the record at position {offset} of {from}{subject} cannot be written: {}",
        error.what
    );
    error
}

/// Returns the error for an existing table that is not the copy of `source`.
pub(super) fn taken(
    table: &TableName,
    source: &str,
    reason: &str,
    remedy: impl Into<Advice>,
) -> ConnectorError {
    let what = format!("table {table} cannot be the copy of {source}, because {reason}");
    let remedy =
        advice!("{}; or drop that table with all its rows, and run {RESTART}", remedy.into());
    stop(TAKEN, what, remedy)
}

/// Returns the error for a table that a connector of the same name writes from cluster `other`.
pub(super) fn other_cluster(table: &TableName, own: &str, other: &str) -> ConnectorError {
    let what = format!(
        "table {table} belongs to a connector of the same name in another cluster, {other}"
    );
    let suffix: String =
        own.to_ascii_lowercase().chars().filter(char::is_ascii_alphanumeric).take(8).collect();
    let remedy = advice!(
        "use other namespaces: {}; or overwrite that connector's tables: {}",
        Action::set_all(&[
            (NAMESPACE, &format!("{SOURCE_SCHEMA}_{suffix}")),
            (STATE_NAMESPACE, &format!("highwater_{suffix}"))
        ]),
        Action::set(REPLACED_CLUSTER, other),
    );
    stop(TAKEN, what, remedy)
}

pub(super) fn not_a_trail(what: String) -> ConnectorError {
    let remedy = "set topics to the trail of one database source that has no converters, and remove the sink's transforms";
    stop(NOT_A_TRAIL, what, remedy.to_owned())
}

/// Returns true if an error means that a table cannot be written as it is, but a new one could.
pub(super) fn needs_new_table(error: &ConnectorError) -> bool {
    [INVALID, ROLLED_BACK].contains(&error.code)
}

/// Returns true if an error can have its cause in one table.
pub(super) fn concerns_table(error: &ConnectorError) -> bool {
    [RECORD, TAKEN, INVALID, REJECTED, UNAVAILABLE, ROLLED_BACK].contains(&error.code)
}

/// Returns the steps that replace the copy of `source`. A rebuild needs the source in this cluster.
pub(super) fn replacement(source: &str, rebuilds: &Rebuilds) -> Advice {
    match rebuilds.command() {
        Some(command) => advice!(
            "rebuild the table: <command>{command}</command>; if that is refused, drop the Iceberg table with all its \
             rows, restart the sink, and request a snapshot of {source}"
        ),
        None => advice!(
            "drop the Iceberg table with all its rows, and run {RESTART}; then request a snapshot of {source}"
        ),
    }
}

/// Returns the error for a migration that would remove rows which must stay for this `reason`.
pub(super) fn rows_at_risk(source: &str, reason: &str, rebuilds: &Rebuilds) -> ConnectorError {
    let what = format!("a new key needs the copy of {source} to be read again, but {reason}");
    let remedy = advice!(
        "save the rows that the source does not have; then {}",
        replacement(source, rebuilds)
    );
    stop(INVALID, what, remedy)
}

/// Returns the error for a partition column whose change would leave a table that many readers
/// cannot open.
pub(super) fn partition_lost(source: &str, field: &str, rebuilds: &Rebuilds) -> ConnectorError {
    let what = format!(
        "the copy of {source} is partitioned by {field}, whose column was dropped, excluded or retyped in a way that the partitions cannot follow, or whose name another column has taken"
    );
    let remedy = advice!(
        "make {} name only columns that are still copied, in a way that suits their types; then {}",
        table_key(source, "partition.by"),
        replacement(source, rebuilds)
    );
    stop(INVALID, what, remedy)
}

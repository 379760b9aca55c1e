//! Errors for rows that cannot be delivered. They name the table and column, but never a value.

use highwater_cdc::ValueError;
use highwater_connector::advice;
use highwater_connector::remedy::DISCARDS;

use super::shape::Shape;
use super::value::form::LiteralError;
use crate::statement::StatementError;
use crate::{Code, OracleError, RedoPoint, TransactionKey, Verb};

const EXCLUDE: &str = "exclude the column with cdc.columns.exclude, exclude the table with \
     cdc.tables.exclude, or set cdc.on.decode.error=dlq; then reload the table";

/// Returns a decode error for a whole row. Unlike the errors for single columns, its message does
/// not suggest excluding a column.
fn row_error(what: String) -> OracleError {
    let remedy = "exclude the table with cdc.tables.exclude, or set cdc.on.decode.error=dlq; then reload the table";
    OracleError::new(Code::Decode, what, remedy)
}

/// Returns the error for redo SQL that cannot be parsed.
pub(crate) fn unreadable(shape: &Shape, error: &StatementError) -> OracleError {
    row_error(format!("cannot parse the redo SQL for a row of {}: {error}", shape.table))
}

/// Returns the error for a row change without `SQL_REDO`.
pub(crate) fn no_statement(shape: &Shape, of: Verb) -> OracleError {
    row_error(format!(
        "LogMiner returned no redo SQL for the {} of a row of {}",
        verb(of),
        shape.table
    ))
}

/// Returns the error for redo SQL that contradicts its operation code.
pub(crate) fn other_verb(shape: &Shape, expected: Verb, found: Verb) -> OracleError {
    row_error(format!(
        "a row of {} has the operation code for {}, but its redo SQL is {}",
        shape.table,
        verb(expected),
        verb(found)
    ))
}

/// Returns the error for large object redo SQL that does not identify a row.
pub(crate) fn no_row(shape: &Shape) -> OracleError {
    row_error(format!("the redo SQL for a large object in {} does not identify a row", shape.table))
}

/// Returns the error for a column that is not in the layout, such as `COL 2` when the dictionary
/// does not match the redo.
pub(crate) fn unknown_column(shape: &Shape, column: &str) -> OracleError {
    let table = &shape.table;
    let version = shape.schema.version();
    let column: String = column.chars().take(128).collect();
    if shape.is_exact {
        return row_error(format!(
            "a row of {table} refers to column {column:?}, which does not exist in schema version {version}"
        ));
    }

    OracleError::new(
        Code::DictionaryUnavailable,
        format!(
            "a row of {table} refers to column {column:?}, which does not exist in schema version {version}; \
             the table was altered later, so that version may not match the row"
        ),
        crate::error::reread_remedy(),
    )
}

/// Returns the error for redo SQL that contains a column twice.
pub(crate) fn named_twice(shape: &Shape, column: &str) -> OracleError {
    row_error(format!("a row of {} contains column {column:?} twice", shape.table))
}

/// Returns the error for a value that does not fit its column's type.
pub(crate) fn misfit(shape: &Shape, column: usize, misfit: &LiteralError) -> OracleError {
    decode(format!(
        "cannot decode column {} in a row of {}: {misfit}",
        shape.name(column),
        shape.table
    ))
}

/// Returns the error for redo that lacks some key columns.
pub(crate) fn half_a_key(shape: &Shape) -> OracleError {
    OracleError::new(
        Code::Decode,
        format!(
            "the redo for a row of {} does not contain the old values of all key columns",
            shape.table
        ),
        advice!(
            "{}. The redo that is already written stays incomplete. With per-table topics, set \
             cdc.on.decode.error=dlq and request a snapshot of the table. On a trail, replace its \
             changes with a snapshot of that table, {DISCARDS}: {}",
            shape.table.alter("ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS"),
            crate::error::reread_action()
        ),
    )
}

/// Returns the error for a large object that exceeds `cdc.lob.max.bytes`.
pub(crate) fn too_large(shape: &Shape, column: usize) -> OracleError {
    OracleError::new(
        Code::LobTooLarge,
        format!(
            "the large object in column {} of a row of {} exceeds cdc.lob.max.bytes",
            shape.name(column),
            shape.table
        ),
        "raise cdc.lob.max.bytes, or set cdc.lob.oversize.action=placeholder",
    )
}

/// Returns the error for a large object whose redo cannot be decoded.
pub(crate) fn lob(shape: &Shape, column: usize, why: &str) -> OracleError {
    decode(format!(
        "cannot decode the large object in column {} of a row of {}: {why}",
        shape.name(column),
        shape.table
    ))
}

/// Appends the row's redo position and transaction to an error.
pub(crate) fn at(error: OracleError, at: &RedoPoint, transaction: &TransactionKey) -> OracleError {
    let RedoPoint { thread, scn, address } = at;
    let address = address.map_or_else(|| "no address".to_owned(), |address| address.to_string());
    let what = format!(
        "{} (SCN {scn}, thread {thread}, {address}, transaction {transaction})",
        error.what
    );
    OracleError { what, ..error }
}

impl From<ValueError> for OracleError {
    fn from(error: ValueError) -> Self {
        match error {
            ValueError::Unrepresentable(column, _) => {
                decode(format!("cannot deliver column {column}: {}", LiteralError::Mode))
            }
            error => decode(error.to_string()),
        }
    }
}

fn decode(what: String) -> OracleError {
    OracleError::new(Code::Decode, what, EXCLUDE)
}

/// Returns the SQL keyword of a verb.
pub(crate) const fn verb(verb: Verb) -> &'static str {
    match verb {
        Verb::Insert => "INSERT",
        Verb::Update => "UPDATE",
        Verb::Delete => "DELETE",
    }
}

//! Quirks that change how LogMiner reports a row change, but not the change itself.

use highwater_oracle::{ObjectId, Operation, RedoRow};

use crate::quirk::{Quirk, Quirks};

/// An object number that no simulated table has.
const TEMPORARY_OBJECT: u64 = 4_254_950_912;

/// Returns the rows that LogMiner reports for a row change.
pub(super) fn of(mut row: RedoRow, quirks: &Quirks) -> Vec<RedoRow> {
    let has = |quirk| quirks.contains(&quirk) && row.status == 0 && !row.is_undo;
    let is_insert = row.operation == Operation::Insert;
    let mut extra = Vec::new();
    if is_insert && has(Quirk::EmptyUpdates) {
        extra.push(RedoRow { operation: Operation::Update, sql_redo: None, ..row.clone() });
    }
    if is_insert && has(Quirk::TemporaryTables) {
        extra.push(RedoRow {
            object: ObjectId { number: TEMPORARY_OBJECT, ..row.object },
            owner: None,
            table: None,
            sql_redo: Some("/* No SQL_REDO for temporary tables */".to_owned()),
            ..row.clone()
        });
    }
    let (is_hidden, is_bare) = (is_insert && has(Quirk::HiddenColumns), has(Quirk::BareNumbers));
    if let Some(sql) = &mut row.sql_redo {
        if is_hidden {
            *sql = sql.replacen(") values (", ",\"ORA_ARCHIVE_STATE\") values (", 1);
            sql.insert_str(sql.len() - 1, ",'0'");
        }
        if is_bare {
            unquote(sql, if is_insert { ") values (" } else { "\"ID\" = " });
        }
    }
    [vec![row], extra].concat()
}

/// Removes the quotes from the whole number after the first `prefix`.
fn unquote(sql: &mut String, prefix: &str) {
    let Some((head, tail)) = sql.split_once(&format!("{prefix}'")) else { return };
    let number = tail.split_once('\'').filter(|(number, _)| number.parse::<u64>().is_ok());
    if let Some((number, rest)) = number {
        *sql = format!("{head}{prefix}{number}{rest}");
    }
}

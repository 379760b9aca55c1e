//! Parses a change's redo SQL and presents it as an operation of the change model.

use std::borrow::Cow;

use highwater_cdc::Op;
use highwater_cdc::encode::{Encoder, JsonEncoder};

use super::error;
use super::image::{Images, RowImage, Slot, Statement};
use super::output::Output;
use super::shape::Shape;
use crate::statement::{Columns, Quoting, RowStatement, WrittenRow, read_lob, read_row};
use crate::{Change, Image, OracleError, Verb};

/// The columns and ROWID parsed from a change's redo SQL.
#[derive(Debug)]
pub(super) struct Read<'a> {
    pub(super) before: Columns<'a>,
    pub(super) after: Columns<'a>,
    pub(super) row_id: Option<Cow<'a, str>>,
}

/// Parses the redo SQL of a change.
///
/// # Errors
/// Fails if the SQL is not in LogMiner's format or contradicts the operation code.
pub(super) fn read<'a>(
    shape: &Shape,
    change: &'a Change,
    quoting: Quoting,
) -> Result<Read<'a>, OracleError> {
    let unreadable = |fault| error::unreadable(shape, &fault);
    let (before, after, row_id) = match change.image {
        Image::Statement if change.sql.trim_ascii_start().is_empty() => {
            return Err(error::no_statement(shape, change.verb));
        }
        Image::Statement => {
            let row = read_row(&change.sql, quoting).map_err(unreadable)?;
            let RowStatement { verb, before, after, row_id, .. } = row;
            if verb != change.verb {
                return Err(error::other_verb(shape, change.verb, verb));
            }
            (before, after, row_id)
        }
        Image::Locator => {
            let row = read_lob(&change.sql).map_err(unreadable)?.row;
            let WrittenRow { before, row_id, .. } = row.ok_or_else(|| error::no_row(shape))?;
            (before, Vec::new(), row_id)
        }
    };
    let row_id = row_id.unwrap_or(Cow::Borrowed(&change.row_id));
    Ok(Read { before, after, row_id: is_real_row_id(&row_id).then_some(row_id) })
}

/// Returns true if `row_id` is an actual Oracle ROWID. Returns false for LogMiner's placeholder for
/// an unknown ROWID, and for IDs that the connector generated.
pub(crate) fn is_real_row_id(row_id: &str) -> bool {
    row_id.bytes().all(|byte| byte != b'#') && row_id.bytes().any(|byte| byte != b'A')
}

/// Returns the operation of a statement. `images` is a reusable buffer.
///
/// # Errors
/// Fails if the statement does not fit the table, or if the redo lacks the row's key.
pub(super) fn operation<'a>(
    (shape, statement): (&'a Shape, &'a Statement<'a>),
    images: &'a mut Images,
    output: &'a Output,
    encoder: &mut JsonEncoder,
) -> Result<Op<'a, RowImage<'a>>, OracleError> {
    images.read(shape, statement)?;
    if statement.verb == Verb::Update && output.debezium.has_schemas() {
        // A column that the redo lacks reads as NULL under a schema, so hw.states must name it.
        let absent = images.after.iter_mut().filter(|slot| **slot == Slot::Absent);
        absent.for_each(|slot| *slot = Slot::Unchanged);
    }

    // Consumers would read a missing key as NULL, and apply the change to no row or to a new one.
    let image = |slots| RowImage { shape, statement, slots, output, needs_key: true };
    let before = image(&images.before);
    let after = image(&images.after);
    Ok(match statement.verb {
        Verb::Insert => Op::Create(after),
        Verb::Delete => Op::Delete(before),
        Verb::Update => {
            let mut key = |row| encoder.key(&shape.schema, row, None);
            let differs = images.sets_key && key(before)? != key(after)?;
            let key_changed = differs && output.topics.are_per_table();
            Op::Update { before: Some(before), after, key_changed }
        }
    })
}

//! Captures tables with a BOOLEAN column, whose changes LogMiner reports without any value.
//!
//! Such a redo row is buffered as a marker with its ROWID. At the commit, the table row is read as
//! of the SCN before the commit and as of the commit. The transaction has locked the row, so the
//! difference is the sum of its changes to that row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use highwater_connector::advice;

use super::lob_reselect::{Reselected, Reselector, at_row_id};
use super::migration::PLACEHOLDER;
use super::output::RecordOutput;
use super::queries::Queries;
use super::state::Schema;
use super::{Engine, Stopped};
use crate::delivery::{Form, OnDecodeError, redo_literal};
use crate::position::CommitPoint;
use crate::schema::ColumnType;
use crate::statement::{Columns, RowStatement};
use crate::transaction::lob::assembler::LobMode;
use crate::{
    Change, Code, ColumnLayout, ColumnValue, Image, LobColumn, Operation, OracleError, RedoRow,
    Scn, TableName, Verb,
};

/// The SQL of a marker.
pub(super) const MARKER: &str = "(opaque)";

/// The number of rows in one transaction above which a snapshot replaces the queries.
const MAX_QUERIED_ROWS: usize = 10_000;

/// Returns true if these settings let a connector query the rows of a table with a BOOLEAN column.
pub(crate) fn captures_booleans(lobs: LobMode, on_decode_error: OnDecodeError) -> bool {
    lobs == LobMode::Reselect && on_decode_error == OnDecodeError::Fail
}

pub(super) fn is_boolean(column: &ColumnLayout) -> bool {
    column.column_type() == ColumnType::Boolean
}

/// The sum of a transaction's changes to one row.
enum NetChange {
    Changed(Change),
    Unchanged,
    /// The row exists neither before nor after the commit.
    Absent,
    Unreadable,
}

impl<O: RecordOutput> Engine<O> {
    /// Buffers a marker for a change of a table with a BOOLEAN column. Returns false for any other
    /// row. An undo row is a marker too, because the queries show what is left.
    pub(super) fn buffer_opaque(&mut self, row: &RedoRow) -> Result<bool, Stopped> {
        if row.operation != Operation::Unsupported || !self.schema.captures_booleans() {
            return Ok(false);
        }
        let Some(table) = self.stream.objects().table_of(row) else { return Ok(false) };
        let Some(version) = self.schema.layouts.current(&table) else { return Ok(false) };
        if !version.columns.iter().any(is_boolean) || self.waiting.contains(&table) {
            return Ok(false);
        }

        let marker = Change {
            at: row.at,
            verb: Verb::Update,
            table_version: version.number,
            table,
            row_id: row.row_id.as_str().into(),
            image: Image::Statement,
            sql: MARKER.into(),
            lobs: Vec::new(),
        };
        let transactions = self.stream.transactions_mut();
        transactions.close_large_objects(&self.schema, row.transaction)?;
        transactions.buffer.add(row.transaction, marker, Instant::now())?;
        transactions.has_opaque_rows = true;
        Ok(true)
    }

    /// Replaces the first marker of each row with that row's change, and removes the others.
    pub(super) fn resolve_opaque(&mut self, commit: &CommitPoint) -> Result<(), Stopped> {
        if !self.stream.has_markers(commit)? {
            return Ok(());
        }

        let CommitPoint { key, at } = *commit;

        let mut seen = BTreeSet::new();
        // Rows that exist neither before nor after the commit. A second marker explains that as an
        // insert and a delete. With a single marker, the ROWID is wrong, so the row is unreadable.
        let mut absent = BTreeMap::new();
        let mut unreadable = BTreeMap::<Arc<TableName>, Change>::new();
        for change in self.stream.transactions_mut().buffer.take_changes(key, at)? {
            let change = change?;
            if &*change.sql != MARKER {
                self.stream.transactions_mut().buffer.add(key, change, Instant::now())?;
                continue;
            }

            let row = (Arc::clone(&change.table), change.row_id.clone());
            if unreadable.contains_key(&change.table) || !seen.insert(row.clone()) {
                absent.remove(&row);
                continue;
            }

            let is_bulk = self.migrations.rereads && seen.len() > MAX_QUERIED_ROWS;
            let net = if is_bulk {
                NetChange::Unreadable
            } else {
                self.reselector.net_change(&mut self.stream, &self.schema, &change, at.scn)?
            };
            match net {
                NetChange::Changed(change) => {
                    self.stream.transactions_mut().buffer_change(&self.schema, key, change)?
                }
                NetChange::Unchanged => {}
                NetChange::Absent => drop(absent.insert(row, change)),
                NetChange::Unreadable => drop(unreadable.insert(row.0, change)),
            }
        }

        for marker in unreadable.into_values().chain(absent.into_values()) {
            if !self.migrations.rereads {
                return Err(not_readable(&marker.table, at.scn).into());
            }
            self.stream.transactions_mut().buffer.add(
                key,
                Change { sql: PLACEHOLDER.into(), ..marker },
                Instant::now(),
            )?;
        }
        Ok(())
    }
}

impl Reselector {
    /// Compares a marker's row before the commit with the row after it.
    fn net_change(
        &self,
        database: &mut impl Queries,
        schema: &Schema,
        marker: &Change,
        commit: Scn,
    ) -> Result<NetChange, Stopped> {
        // A transaction can take many queries, during which the task may be stopped.
        database.check_running()?;
        let columns =
            schema.read_columns(schema.layouts.numbered(&marker.table, marker.table_version)?);

        let mut images = [None, None];
        for (image, scn) in images.iter_mut().zip([commit.previous(), commit]) {
            match self.query_row(database, marker, &columns, at_row_id(marker), scn)? {
                Reselected::Row(row) => *image = Some(row.values),
                Reselected::Gone => {}
                Reselected::Unreadable => return Ok(NetChange::Unreadable),
            }
        }

        let [before, after] = images;
        Ok(difference(marker, &columns, before, after))
    }
}

fn difference(
    marker: &Change,
    columns: &[ColumnLayout],
    before: Option<Vec<ColumnValue>>,
    after: Option<Vec<ColumnValue>>,
) -> NetChange {
    let verb = match (&before, &after) {
        (None, None) => return NetChange::Absent,
        (Some(_), Some(_)) if before == after => return NetChange::Unchanged,
        (Some(_), Some(_)) => Verb::Update,
        (None, Some(_)) => Verb::Insert,
        (Some(_), None) => Verb::Delete,
    };

    let (before, _) = row_image(marker, columns, before);
    let (after, lobs) = row_image(marker, columns, after);

    let owner = marker.table.owner.as_str().into();
    let table = marker.table.table.as_str().into();
    let sql = RowStatement { verb, owner, table, before, after, row_id: None }.to_sql().into();
    NetChange::Changed(Change { verb, sql, lobs, ..marker.clone() })
}

/// Converts a queried row into the literals of a statement, and its large objects.
fn row_image(
    marker: &Change,
    columns: &[ColumnLayout],
    values: Option<Vec<ColumnValue>>,
) -> (Columns<'static>, Vec<LobColumn>) {
    let mut literals = Columns::new();
    let mut lobs = Vec::new();
    for (column, value) in columns.iter().zip(values.unwrap_or_default()) {
        let form = Form::of(column);
        let column = column.name.clone();
        if form.is_large() {
            lobs.push(LobColumn { column, value: value.into(), last: marker.at });
        } else {
            literals.push((column.into(), redo_literal(form, value)));
        }
    }
    (literals, lobs)
}

fn not_readable(table: &TableName, commit: Scn) -> OracleError {
    OracleError::new(
        Code::Decode,
        format!(
            "LogMiner shows no values of {table}, because it has a BOOLEAN column, and a changed \
             row cannot be read by its ROWID as of SCN {commit}"
        ),
        advice!(
            "exclude {table} with cdc.tables.exclude. On a trail, you can replace such changes with \
             a snapshot of the table, {}: {}",
            highwater_connector::remedy::DISCARDS,
            crate::error::reread_action()
        ),
    )
}

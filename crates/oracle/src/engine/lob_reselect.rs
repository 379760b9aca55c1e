//! Queries the source table for large object values that are missing from the redo
//! (`cdc.lob.mode=reselect`). The query reads the table as of the commit SCN.

use std::ops::ControlFlow;

use super::output::RecordOutput;
use super::{Engine, Stopped};
use crate::delivery::{Form, is_real_row_id};
use crate::schema::LayoutVersion;
use crate::statement::{Columns, Literal, Quoting, read_lob, read_row};
use crate::{
    Change, ColumnLayout, ErrorClass, Image, LobColumn, LobValue, Scn, Session, SessionError,
    TableRead, TableRow, TableRows, Verb,
};

/// ORA codes meaning that the column or table has since been dropped.
const GONE: [Option<u32>; 2] = [Some(904), Some(942)];

impl<O: RecordOutput> Engine<O> {
    /// Reads from the table the large object values that a change lacks. Values that cannot be read
    /// remain marked as unavailable.
    pub(super) fn reselect(&mut self, change: &mut Change, commit: Scn) -> Result<(), Stopped> {
        let version = self.layouts.numbered(&change.table, change.table_version)?.clone();
        let is_shown = |column: &&ColumnLayout| {
            Form::of(column).is_large() && !self.layouts.withholds(&version, &column.name)
        };
        let mut columns: Vec<_> = version.columns.iter().filter(is_shown).cloned().collect();
        if change.verb == Verb::Delete || columns.is_empty() {
            return Ok(());
        }
        // Delivery reports SQL that cannot be decoded.
        let Some((before, after)) = images(change, self.settings.output.quoting) else {
            return Ok(());
        };
        columns.retain(|column| is_lacking(column, change, &after));
        let key = key(&version, &before, &after);
        let rows = match &key {
            _ if columns.is_empty() => return Ok(()),
            Some(key) => TableRows::Keyed(key),
            None if is_real_row_id(&change.row_id) => TableRows::At(&change.row_id),
            None => return Ok(()),
        };
        let large_max_bytes = self.settings.lobs.max_bytes;
        let as_of = rule!("reselect.commit", commit => commit.previous());
        let read =
            TableRead { table: &change.table, as_of, columns: &columns, large_max_bytes, rows };
        let Some(row) = self.ask(|session| the_row(session, &read))? else { return Ok(()) };
        for (column, value) in columns.into_iter().zip(row.values) {
            change.lobs.retain(|lob| lob.column != column.name);
            change.lobs.push(LobColumn {
                column: column.name,
                value: value.into(),
                last: change.at,
            });
        }
        Ok(())
    }
}

/// Returns the columns of a change's WHERE clause, and the columns that it sets.
fn images(change: &Change, quoting: Quoting) -> Option<(Columns<'_>, Columns<'_>)> {
    match change.image {
        Image::Statement => read_row(&change.sql, quoting).ok().map(|row| (row.before, row.after)),
        Image::Locator => Some((read_lob(&change.sql).ok()?.row?.before, Columns::new())),
    }
}

fn is_lacking(column: &ColumnLayout, change: &Change, after: &Columns<'_>) -> bool {
    match change.lobs.iter().find(|lob| lob.column == column.name) {
        Some(lob) => lob.value == LobValue::Unavailable,
        None => Form::of(column) == Form::Xml || after.iter().all(|(name, _)| *name != column.name),
    }
}

/// Returns the row's key after the change, or `None` if it has no key that a query can use.
fn key(
    version: &LayoutVersion,
    before: &Columns<'_>,
    after: &Columns<'_>,
) -> Option<Vec<(ColumnLayout, String)>> {
    let part = |name: &String| {
        let column = version.column(name).filter(|it| it.column_type().can_be_compared())?;
        let (_, literal) = after.iter().chain(before).find(|(other, _)| other == name)?;
        match literal {
            Literal::Text(text)
            | Literal::Raw(text)
            | Literal::Date { value: text, .. }
            | Literal::Timestamp { value: text, .. } => Some((column.clone(), text.to_string())),
            _ => None,
        }
    };
    let key: Vec<_> = version.key.columns.iter().map(part).collect::<Option<_>>()?;
    (!key.is_empty()).then_some(key)
}

/// Runs a table read and returns its only row. Returns `None` unless exactly one row matches, or if
/// the table can no longer be read as of the requested SCN.
fn the_row(
    session: &mut dyn Session,
    read: &TableRead<'_>,
) -> Result<Option<TableRow>, SessionError> {
    use ErrorClass::{SnapshotTooOld, TableChanged};
    let mut rows = Vec::new();
    let read = session.table_rows(read, &mut |row| {
        rows.push(row);
        if rows.len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    match read {
        Ok(()) => Ok(rows.pop().filter(|_| rows.is_empty())),
        Err(error) if matches!(error.class, SnapshotTooOld | TableChanged) => Ok(None),
        Err(error) if GONE.contains(&error.ora) => Ok(None),
        Err(error) => Err(error),
    }
}

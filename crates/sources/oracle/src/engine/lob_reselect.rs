//! Queries the source table for values that are missing from the redo: large objects
//! (`cdc.lob.mode=reselect`), and the columns of a row that is inserted again because it swapped
//! its key. The query reads the table as of the commit SCN.

use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_connector::remedy::DISCARDS;

use super::output::RecordOutput;
use super::queries::Queries;
use super::state::OffsetFields;
use super::{Engine, EngineSettings, Stopped};
use crate::delivery::{Form, is_real_row_id, redo_literal};
use crate::schema::{LayoutVersion, Layouts, is_system_column};
use crate::snapshot::SnapshotMode;
use crate::statement::{Columns, Literal, Quoting, read_lob, read_row};
use crate::transaction::lob::assembler::LobMode;
use crate::transaction::lob::row_id::is_placeholder;
use crate::{
    Change, ColumnLayout, ErrorClass, Image, LobColumn, LobValue, Scn, Session, SessionError,
    TableName, TableRead, TableRow, TableRows, Verb,
};

/// ORA codes meaning that the column, the table or the ROWID's segment has since been dropped.
const DROPPED_OBJECT_CODES: [Option<u32>; 3] = [Some(904), Some(942), Some(1410)];

/// The result of a query for one row.
pub(super) enum Reselected {
    Row(TableRow),
    /// A later change of the transaction has deleted the row or changed its key.
    Gone,
    /// The undo has expired, the table was altered, or nothing identifies the row.
    Unreadable,
}

impl<O: RecordOutput> Engine<O> {
    /// Adds to a change the values that the redo lacks. Returns false if a query should have
    /// supplied new values but could not, so that consumers keep outdated ones.
    pub(super) fn fill_in(
        &mut self,
        change: &mut Change,
        commit: Scn,
        is_reinserted: bool,
    ) -> Result<bool, Stopped> {
        match self.settings.lobs.mode {
            _ if is_reinserted => self.reselector.complete_insert(
                &mut self.stream,
                &self.schema.layouts,
                change,
                commit,
            ),
            LobMode::Reselect => {
                let query = self
                    .reselector
                    .plan(&self.schema.layouts, change, || self.may_lack_rows(&change.table))?;
                match query {
                    Some(query) => {
                        self.reselector.reselect(&mut self.stream, change, query, commit)
                    }
                    None => Ok(true),
                }
            }
            LobMode::Inline => self.warn_of_edit(change).map(|()| true),
            LobMode::Skip => Ok(true),
        }
    }

    /// Returns true if consumers may lack rows of a table. Until a snapshot has delivered a row,
    /// its update creates it.
    fn may_lack_rows(&self, table: &TableName) -> bool {
        let name = table.to_string();
        // Only `initial` guarantees a snapshot of the existing rows.
        self.settings.snapshot.mode != SnapshotMode::Initial
            // The table's snapshot is running or queued.
            || self.snapshots.progress().wants(&name)
            || self.stream.progress().pending_snapshots().0.contains(&name)
            // The table is newly captured and has not been read yet.
            || self.joins.is_joining(table)
            // Rows changed without records, for example by DDL.
            || self.stale.contains(table)
            // A row condition limits the table's snapshots.
            || self.schema.has_override(table)
    }

    /// Warns, once for each table, that a change wrote a large object whose value it lacks.
    fn warn_of_edit(&mut self, change: &Change) -> Result<(), Stopped> {
        if self.reselector.lacks_written_lob(&self.schema.layouts, change)? {
            let warning = format!(
                "the redo has only part of an edited large object of {}, so consumers keep its old \
                 value; set cdc.lob.mode=reselect, and request a snapshot of the table, {DISCARDS}",
                change.table
            );
            self.outdated.warn_until_reread(&mut self.warnings, &change.table, warning);
        }
        Ok(())
    }
}

/// The large objects that a change lacks, and the key of its row if a query can use that.
pub(super) struct LobQuery {
    columns: Vec<ColumnLayout>,
    key: Option<Vec<(ColumnLayout, String)>>,
    /// Whether the change may have written one of `columns`.
    has_written: bool,
}

/// Decides which values of a changed row must be queried, and adds them to the change.
pub(super) struct Reselector {
    settings: Arc<EngineSettings>,
    /// Whether an update may lack the large objects that it leaves alone.
    pub(super) omits_unchanged_lobs: bool,
}

impl Reselector {
    pub(super) const fn new(settings: Arc<EngineSettings>) -> Self {
        Self { settings, omits_unchanged_lobs: false }
    }

    /// Returns true if a change may have written a delivered large object, and lacks its value.
    pub(super) fn lacks_written_lob(
        &self,
        layouts: &Layouts,
        change: &Change,
    ) -> Result<bool, Stopped> {
        let version = layouts.numbered(&change.table, change.table_version)?;
        let mut lost = version.columns.iter().filter(|column| self.loses(change, column));
        Ok(lost.any(|column| !layouts.withholds(version, &column.name)))
    }

    fn loses(&self, change: &Change, column: &ColumnLayout) -> bool {
        if let Some(lob) = change.lobs.iter().find(|lob| lob.column == column.name) {
            return lob.value == LobValue::Unavailable;
        }
        if Form::of(column) != Form::Xml {
            return false;
        }

        // A document that is written only through its hidden column is not delivered.
        let Some((_, after)) = images(change, self.settings.output.quoting) else { return false };
        let is_set_by_name = after.iter().any(|(name, _)| *name == column.name);
        !is_set_by_name && may_write(change, &after, column)
    }

    /// Returns the query for the large objects that a change lacks, if it needs one.
    /// `may_lack_rows` tells whether consumers may not have the row yet.
    pub(super) fn plan(
        &self,
        layouts: &Layouts,
        change: &Change,
        may_lack_rows: impl FnOnce() -> bool,
    ) -> Result<Option<LobQuery>, Stopped> {
        let version = layouts.numbered(&change.table, change.table_version)?;
        let large = version.columns.iter().filter(|column| Form::of(column).is_large());
        let mut columns: Vec<_> =
            large.filter(|column| !layouts.withholds(version, &column.name)).cloned().collect();
        if change.verb == Verb::Delete || columns.is_empty() {
            return Ok(None);
        }
        // Delivery reports SQL that cannot be decoded.
        let Some((before, after)) = images(change, self.settings.output.quoting) else {
            return Ok(None);
        };

        columns.retain(|column| is_lacking(column, change, &after));
        // Consumers keep the unchanged values of a row that they have under the same key.
        if self.omits_unchanged_lobs
            && change.verb == Verb::Update
            && self.keeps_key(version, &before, &after)
            && !may_lack_rows()
        {
            columns.retain(|column| may_write(change, &after, column));
        }
        if columns.is_empty() {
            return Ok(None);
        }
        let has_written = columns.iter().any(|column| may_write(change, &after, column));
        Ok(Some(LobQuery { columns, key: key(version, &before, &after), has_written }))
    }

    /// Adds the result of `query` to a change. Values that cannot be read remain marked as
    /// unavailable. Returns false if consumers then keep an outdated one.
    pub(super) fn reselect(
        &self,
        database: &mut impl Queries,
        change: &mut Change,
        query: LobQuery,
        commit: Scn,
    ) -> Result<bool, Stopped> {
        let LobQuery { columns, key, has_written } = query;
        let rows = key.as_deref().map(TableRows::Keyed).or_else(|| at_row_id(change));
        let row = match self.query_row(database, change, &columns, rows, commit)? {
            Reselected::Row(row) => row,
            Reselected::Gone => return Ok(true),
            // Nothing is lost if an update wrote none of the unread values.
            Reselected::Unreadable => return Ok(change.verb == Verb::Update && !has_written),
        };
        for (column, value) in columns.into_iter().zip(row.values) {
            set_lob(change, column.name, value.into());
        }
        Ok(true)
    }

    /// Returns true if the table has a key, and an update changes none of the record key's columns.
    fn keeps_key(
        &self,
        version: &LayoutVersion,
        before: &Columns<'_>,
        after: &Columns<'_>,
    ) -> bool {
        let key = &version.key.columns;
        let changed = after.iter().filter(|set| !before.contains(set)).map(|(name, _)| &**name);
        let changes_table_key = changed.clone().any(|name| key.iter().any(|column| column == name));
        // `message.key.columns` can put other columns in the record key.
        let column_rules = &self.settings.output.debezium.options.columns;
        let changed_message_key = column_rules.key(&version.table.without_pdb(), changed);

        !key.is_empty() && !changes_table_key && changed_message_key.is_none()
    }

    /// Reads the columns that an insert lacks because it was made from an update. Consumers have
    /// deleted the row, so they cannot keep its unchanged values.
    fn complete_insert(
        &self,
        database: &mut impl Queries,
        layouts: &Layouts,
        change: &mut Change,
        commit: Scn,
    ) -> Result<bool, Stopped> {
        let version = layouts.numbered(&change.table, change.table_version)?;
        let sql = change.sql.clone();
        let Ok(mut insert) = read_row(&sql, self.settings.output.quoting) else { return Ok(true) };
        let mut columns = version.columns.clone();
        columns.retain(|column| {
            self.can_read(column)
                && !layouts.withholds(version, &column.name)
                && is_lacking(column, change, &insert.after)
        });
        if columns.is_empty() {
            return Ok(true);
        }

        // The key may belong to another row by the time of the commit.
        let key = key(version, &insert.before, &insert.after);
        let rows = at_row_id(change).or_else(|| key.as_deref().map(TableRows::Keyed));
        let row = match self.query_row(database, change, &columns, rows, commit)? {
            Reselected::Row(row) => row,
            Reselected::Gone => return Ok(true),
            Reselected::Unreadable => return Ok(false),
        };
        for (column, value) in columns.into_iter().zip(row.values) {
            let form = Form::of(&column);
            if form.is_large() || change.lobs.iter().any(|lob| lob.column == column.name) {
                set_lob(change, column.name, value.into());
            } else {
                insert.after.push((column.name.into(), redo_literal(form, value)));
            }
        }
        change.sql = insert.to_sql().into();
        Ok(true)
    }

    fn can_read(&self, column: &ColumnLayout) -> bool {
        let form = Form::of(column);
        let is_left_out = form.is_large() && self.settings.lobs.mode == LobMode::Skip;
        !is_left_out && form != Form::Unread
    }

    /// Reads `columns` of a change's row as of the commit. `rows` identifies the row, if possible.
    pub(super) fn query_row(
        &self,
        database: &mut impl Queries,
        change: &Change,
        columns: &[ColumnLayout],
        rows: Option<TableRows<'_>>,
        commit: Scn,
    ) -> Result<Reselected, Stopped> {
        let Some(rows) = rows else { return Ok(Reselected::Unreadable) };
        let large_max_bytes = self.settings.lobs.max_bytes;
        // `rule!` evaluates the left of `=>`. Only mutation tests use the right.
        let as_of = rule!("reselect.commit", commit => commit.previous());
        let read = TableRead { table: &change.table, as_of, columns, large_max_bytes, rows };
        database.query(|session| read_single_row(session, &read))
    }
}

pub(super) fn at_row_id(change: &Change) -> Option<TableRows<'_>> {
    let is_known = is_real_row_id(&change.row_id) && !is_placeholder(&change.row_id);
    is_known.then_some(TableRows::At(&change.row_id))
}

fn set_lob(change: &mut Change, column: String, value: LobValue) {
    change.lobs.retain(|lob| lob.column != column);
    change.lobs.push(LobColumn { column, value, last: change.at });
}

/// Returns the columns of a change's WHERE clause, and the columns that it sets.
fn images(change: &Change, quoting: Quoting) -> Option<(Columns<'_>, Columns<'_>)> {
    match change.image {
        Image::Statement => read_row(&change.sql, quoting).ok().map(|row| (row.before, row.after)),
        Image::Locator => Some((read_lob(&change.sql).ok()?.row?.before, Columns::new())),
    }
}

/// Returns true if a change names a large object. An XML document is stored in a hidden column.
fn may_write(change: &Change, after: &Columns<'_>, column: &ColumnLayout) -> bool {
    let pieces = change.lobs.iter().map(|lob| lob.column.as_str());
    let mut written = after.iter().map(|(name, _)| &**name).chain(pieces);

    written
        .any(|name| name == column.name || Form::of(column) == Form::Xml && is_system_column(name))
}

fn is_lacking(column: &ColumnLayout, change: &Change, after: &Columns<'_>) -> bool {
    match change.lobs.iter().find(|lob| lob.column == column.name) {
        Some(lob) => lob.value == LobValue::Unavailable,
        None => Form::of(column) == Form::Xml || after.iter().all(|(name, _)| *name != column.name),
    }
}

/// Returns the row's key after the change, or `None` if it has no key that a query can use.
pub(super) fn key(
    version: &LayoutVersion,
    before: &Columns<'_>,
    after: &Columns<'_>,
) -> Option<Vec<(ColumnLayout, String)>> {
    let key: Vec<_> = version
        .key
        .columns
        .iter()
        .map(|name| key_part(version, before, after, name))
        .collect::<Option<_>>()?;
    (!key.is_empty()).then_some(key)
}

/// Returns a key column with its value after the change, if a query can compare that.
fn key_part(
    version: &LayoutVersion,
    before: &Columns<'_>,
    after: &Columns<'_>,
    name: &str,
) -> Option<(ColumnLayout, String)> {
    let column = version.column(name).filter(|it| it.column_type().can_be_compared())?;
    let (_, literal) = after.iter().chain(before).find(|(other, _)| other == name)?;
    match literal {
        Literal::Text(text)
        | Literal::Raw(text)
        | Literal::Date { value: text, .. }
        | Literal::Timestamp { value: text, .. } => Some((column.clone(), text.to_string())),
        _ => None,
    }
}

/// Runs a table read that should match one row.
pub(super) fn query_single_row(
    session: &mut dyn Session,
    read: &TableRead<'_>,
) -> Result<Reselected, SessionError> {
    let mut rows = Vec::new();
    session.table_rows(read, &mut |row| {
        rows.push(row);
        if rows.len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;

    if rows.len() > 1 {
        return Ok(Reselected::Unreadable);
    }
    Ok(rows.pop().map_or(Reselected::Gone, Reselected::Row))
}

/// Like [`query_single_row`], but expired undo and a changed or dropped table are no errors.
fn read_single_row(
    session: &mut dyn Session,
    read: &TableRead<'_>,
) -> Result<Reselected, SessionError> {
    use ErrorClass::{SnapshotTooOld, TableChanged};
    match query_single_row(session, read) {
        Err(error) if matches!(error.class, SnapshotTooOld | TableChanged) => {
            Ok(Reselected::Unreadable)
        }
        Err(error) if DROPPED_OBJECT_CODES.contains(&error.ora) => Ok(Reselected::Unreadable),
        row => row,
    }
}

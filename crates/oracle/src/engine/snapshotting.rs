//! Which chunk of a snapshot is read next, and what is done where it cannot be.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::output::Outlet;
use super::{Engine, Stopped};
use crate::delivery::{Form, OnDecodeError};
use crate::schema::LayoutVersion;
use crate::snapshot::{Chunk, Pending, Snapshot, SnapshotMode, SnapshotSettings, order_of};
use crate::transaction::lob::assembler::LobMode;
use crate::{
    Code, ColumnLayout, ErrorClass, OracleError, Scn, SessionError, TableLayout, TableName,
    TableRead, TableRows,
};

/// A chunk is not halved below so many rows.
const FEWEST_ROWS: usize = 1_000;

/// A table cannot be read as of an SCN for three seconds behind a DDL on it (ORA-01466).
const BEHIND_DDL: Duration = Duration::from_millis(3_500);

/// What the engine keeps of snapshots.
#[derive(Debug)]
pub(super) struct Snapshots {
    /// As far as it was delivered.
    pub(super) delivered: Snapshot,
    /// Read, and waiting until the stream has come to their SCN.
    pub(super) held: VecDeque<Chunk>,
    /// Rows of a chunk of the table that is being read.
    rows: usize,
    /// In a row, of one chunk.
    failures: u32,
    /// The dictionary is ahead of the stream by a DDL on this table below this SCN.
    awaited: Option<(Arc<TableName>, Scn)>,
}

impl Snapshots {
    pub(super) const fn new(delivered: Snapshot, settings: &SnapshotSettings) -> Self {
        let rows = settings.chunk_rows;
        Self { delivered, held: VecDeque::new(), rows, failures: 0, awaited: None }
    }

    /// First SCN that no step may read before a chunk is delivered.
    pub(super) fn limit(&self) -> Scn {
        rule!("snapshot.limit", self.held.front() => None::<&Chunk>).map_or(Scn::MAX, |it| it.until)
    }

    /// As far as it was read.
    fn ahead(&self) -> Snapshot {
        let mut ahead = self.delivered.clone();
        self.held.iter().for_each(|chunk| chunk.pass(&mut ahead));
        ahead
    }
}

impl<O: Outlet> Engine<O> {
    /// Reads chunks, if any are wanted: one, or those of several tables that are small.
    pub(super) fn read_chunks(&mut self) -> Result<(), Stopped> {
        self.begin_pending();
        if !self.wants_chunks() || self.lost.is_some() {
            return Ok(());
        }
        let until = self.ask(|session| session.current_scn())?;
        while self.snapshots.held.len() < self.settings.snapshot.held_chunks {
            let ahead = self.snapshots.ahead();
            let Some(version) = self.next_table(&ahead) else { break };
            if !self.read_chunk(&version, &ahead, until)? {
                break;
            }
        }
        Ok(())
    }

    fn wants_chunks(&self) -> bool {
        self.snapshots.delivered.is_running() && !self.snapshots.delivered.is_paused()
    }

    /// Returns true while a snapshot makes progress: it is not paused, failing or waiting for a DDL.
    pub(super) fn is_reading_chunks(&self) -> bool {
        self.wants_chunks() && self.snapshots.failures == 0 && self.snapshots.awaited.is_none()
    }

    /// The table whose rows a snapshot wants next.
    pub(super) fn next_table(&self, snapshot: &Snapshot) -> Option<Arc<LayoutVersion>> {
        let first = &self.settings.snapshot.first_tables;
        let rank = |version: &&Arc<LayoutVersion>| {
            let name = version.table.to_string();
            first.iter().position(|it| it.eq_ignore_ascii_case(&name)).unwrap_or(first.len())
        };
        self.captured().filter(|it| snapshot.wants(&it.table.to_string())).min_by_key(rank).cloned()
    }

    /// The tables that are captured where the stream stands, by name.
    pub(super) fn captured(&self) -> impl Iterator<Item = &Arc<LayoutVersion>> {
        self.layouts.all_current().filter(|version| self.settings.tables.captures(&version.table))
    }

    /// Says whether the table is through.
    fn read_chunk(
        &mut self,
        version: &LayoutVersion,
        ahead: &Snapshot,
        until: Scn,
    ) -> Result<bool, Stopped> {
        let table = &version.table;
        let Some(layout) = self.ask(|session| session.layout(table))? else {
            // It may have been renamed, which the stream is yet to tell.
            if self.awaits_ddl(table, until) {
                return Ok(false);
            }
            self.skip_table(table, "it is not there any more");
            return Ok(true);
        };
        if rule!("snapshot.layout", layout.columns != version.columns => false) {
            return match self.awaits_ddl(table, until) {
                true => Ok(false),
                false => Err(unexplained(table).into()),
            };
        }
        let columns = self.read_columns(version);
        if let Some(unread) = columns.iter().find(|column| Form::of(column) == Form::Unread) {
            self.unreadable(table, unread)?;
            return Ok(true);
        }
        match self.fetch(version, (&layout, columns), ahead, until) {
            Ok(chunk) => {
                let is_last = chunk.is_last;
                (self.snapshots.failures, self.snapshots.awaited) = (0, None);
                if is_last {
                    self.snapshots.rows = self.settings.snapshot.chunk_rows;
                }
                self.snapshots.held.push_back(chunk);
                Ok(is_last)
            }
            Err(error) => self.failed(table, &error).map(|()| false),
        }
    }

    /// The columns whose values records have.
    fn read_columns(&self, version: &LayoutVersion) -> Vec<ColumnLayout> {
        let has_large = self.settings.lobs.mode != LobMode::Skip;
        let is_read = |column: &&ColumnLayout| {
            (has_large || !Form::of(column).is_large())
                && !self.layouts.is_excluded(&version.table, &column.name)
        };
        version.columns.iter().filter(is_read).cloned().collect()
    }

    fn fetch(
        &mut self,
        version: &LayoutVersion,
        (layout, columns): (&TableLayout, Vec<ColumnLayout>),
        ahead: &Snapshot,
        until: Scn,
    ) -> Result<Chunk, SessionError> {
        let (table, name) = (&version.table, version.table.to_string());
        // A frontier stands in offsets, where no value of a column that is left out may.
        let mut order = order_of(layout);
        if order.iter().any(|column| !columns.contains(column)) {
            order.clear();
        }
        let names: Vec<String> = order.iter().map(|column| column.name.clone()).collect();
        let begun = ahead.frontier(&name, &names);
        let frontier = begun.unwrap_or_default();
        let condition = self.settings.snapshot.condition(&name, ahead.condition());
        let read = TableRead {
            table,
            as_of: until.previous(),
            columns: &columns,
            large_max_bytes: self.settings.lobs.max_bytes,
            rows: TableRows::Behind { order: &order, frontier, condition: condition.as_deref() },
        };
        let mut chunk = Chunk {
            table: Arc::new(table.clone()),
            version: version.number,
            until,
            columns: columns.clone(),
            order: names,
            is_first: begun.is_none(),
            is_last: true,
            rows: Vec::new(),
            bytes: 0,
        };
        let most = self.snapshots.rows;
        self.session.table_rows(&read, &mut |row| chunk.take(row, most))?;
        Ok(chunk)
    }

    /// The chunk is read again in a later turn, as of a later SCN.
    fn failed(&mut self, table: &TableName, error: &SessionError) -> Result<(), Stopped> {
        use ErrorClass::{OutOfMemory, SnapshotTooOld, TableChanged, Timeout, Transient};
        let snapshots = &mut self.snapshots;
        let is_too_long = matches!(error.class, SnapshotTooOld | Timeout | OutOfMemory);
        if is_too_long && snapshots.rows > FEWEST_ROWS {
            snapshots.rows =
                rule!("snapshot.halved", (snapshots.rows / 2).max(FEWEST_ROWS) => snapshots.rows);
            return Ok(());
        }
        snapshots.failures += 1;
        let is_spent = snapshots.failures > self.settings.snapshot.retries;
        let has_predicate = snapshots.delivered.condition().is_some();
        match error.class {
            // A predicate may fail on some rows only. Whoever may send a signal must not stop the capture by it.
            ErrorClass::Unknown if is_spent && has_predicate => {
                snapshots.failures = 0;
                self.skip_table(table, &format!("with the predicate it cannot be read: {error}"));
                Ok(())
            }
            _ if is_spent => Err(given_up(table, snapshots.rows, error).into()),
            TableChanged => Ok(self.outlet.wait(BEHIND_DDL)?),
            Transient => self.recover(error),
            _ => Ok(()),
        }
    }

    /// The dictionary has a table otherwise than the stream knows it: whether the DDL may still come.
    fn awaits_ddl(&mut self, table: &TableName, until: Scn) -> bool {
        let awaited = &mut self.snapshots.awaited;
        awaited.take_if(|(other, _)| **other != *table);
        let (_, by) = awaited.get_or_insert_with(|| (Arc::new(table.clone()), until.next()));
        self.settings.snapshot.mode != SnapshotMode::Only && self.miner.cursor().scn <= *by
    }

    /// A DDL on a table was read. One that alters it may have moved its rows.
    pub(super) fn snapshot_ddl(&mut self, table: &TableName, may_move_rows: bool) {
        self.snapshots.awaited.take_if(|(awaited, _)| **awaited == *table);
        if rule!("snapshot.moved", may_move_rows => false) && self.snapshots.delivered.is_running()
        {
            let held = &mut self.snapshots.held;
            if held.iter().any(|chunk| *chunk.table == *table && chunk.order.is_empty()) {
                held.clear();
            }
            self.change_snapshot(|snapshot| snapshot.forget_row_ids(&table.to_string()));
        }
    }

    /// Snapshots go by names: what was still to be read under the old one is read under the new one.
    pub(super) fn snapshot_rename(&mut self, from: &TableName, to: &TableName) {
        if !self.settings.tables.captures(to) {
            return;
        }
        let (from, to) = (from.to_string(), to.to_string());
        if self.snapshots.delivered.is_running() {
            self.snapshots.held.clear();
            self.change_snapshot(
                |snapshot| rule!("snapshot.renamed", snapshot.rename(&from, &to) => ()),
            );
        }
        if self.pending().0.contains(&from) {
            self.add_pending([to]);
        }
    }

    fn unreadable(&mut self, table: &TableName, column: &ColumnLayout) -> Result<(), OracleError> {
        let why =
            format!("values of column {} of type {} are not read", column.name, column.type_name);
        if self.settings.output.on_decode_error == OnDecodeError::DeadLetter {
            self.skip_table(table, &why);
            return Ok(());
        }
        Err(OracleError::new(
            Code::Decode,
            format!("there can be no snapshot of {table}: {why}"),
            format!(
                "leave {table} out with cdc.tables.exclude, or the column with cdc.columns.exclude"
            ),
        ))
    }

    /// Positions from here on have the change.
    pub(super) fn change_snapshot(&mut self, change: impl FnOnce(&mut Snapshot)) {
        change(&mut self.snapshots.delivered);
        self.progress.set_snapshot(Some(self.snapshots.delivered.write()));
    }

    /// Lets tables wait for a snapshot of their own.
    pub(super) fn add_pending(&mut self, tables: impl IntoIterator<Item = String>) {
        let mut pending = self.pending();
        pending.0.extend(tables);
        self.progress.set_snapshot_pending(pending.write());
    }

    fn pending(&self) -> Pending {
        Pending::read(self.progress.position().base.snapshot_pending.as_deref())
    }

    pub(super) fn begin_pending(&mut self) {
        let Pending(tables) = self.pending();
        if !tables.is_empty() && !self.snapshots.delivered.is_running() {
            self.progress.set_snapshot_pending(None);
            self.change_snapshot(|it| it.begin(Some(tables.into_iter().collect()), None));
        }
    }
}

fn unexplained(table: &TableName) -> OracleError {
    OracleError::new(
        Code::SchemaMismatch,
        format!(
            "{table} has other columns than the connector knows, and no DDL was read that explains it"
        ),
        "with cdc.snapshot.mode=snapshot_only no redo is read: delete the offset and begin again. Else \
         set resume_scn by highwater offsets set, which takes the layout of the dictionary",
    )
}

fn given_up(table: &TableName, rows: usize, error: &SessionError) -> OracleError {
    let mut stop = match error.class {
        ErrorClass::SnapshotTooOld => OracleError::new(
            Code::SnapshotTooOld,
            format!("undo is gone before {rows} rows are read: {error}"),
            "raise UNDO_RETENTION, then restart the task: the snapshot goes on where it stands",
        ),
        _ => crate::mining::ora::stop(error),
    };
    stop.what = format!("the snapshot of {table} cannot go on: {}", stop.what);
    stop
}
